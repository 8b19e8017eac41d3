/** Runs `login-poll.ts` with probes. Connections that are refused at the same time share one poll. */
import type { Endpoint, Endpoints } from './endpoints.ts';
import { type LoginAnswer, pollLogin } from './login-poll.ts';
import type { ProbeRound } from './probe-round.ts';

type OnVerdict = (isFinal: boolean) => void;

export class LoginCheck {
  readonly #endpoints: Endpoints;
  readonly #createRound: () => ProbeRound;
  readonly #waiting = new Set<OnVerdict>();
  #round: ProbeRound | null = null;

  constructor(endpoints: Endpoints, createRound: () => ProbeRound) {
    this.#endpoints = endpoints;
    this.#createRound = createRound;
  }

  /** Finds out whether the refusal by `node` is final. */
  start(node: Endpoint, onVerdict: OnVerdict): void {
    this.#waiting.add(onVerdict);
    if (this.#round !== null) return;
    const round = this.#createRound();
    this.#round = round;
    pollLogin<Endpoint>({
      otherNodes: () => this.#endpoints.all.filter((each) => each !== node && each.standing !== 'removed'),
      ask: (other, onAnswer) => probeLogin(round, other, onAnswer),
      onVerdict: (isFinal) => {
        const waiting = [...this.#waiting];
        this.#stop();
        for (const each of waiting) each(isFinal);
      },
    });
  }

  /** Returns whether `onVerdict` was still waiting. */
  cancel(onVerdict: OnVerdict): boolean {
    const wasWaiting = this.#waiting.delete(onVerdict);
    if (this.#waiting.size === 0) this.#stop();
    return wasWaiting;
  }

  #stop(): void {
    this.#waiting.clear();
    this.#round?.stop();
    this.#round = null;
  }
}

function probeLogin(round: ProbeRound, node: Endpoint, onAnswer: (answer: LoginAnswer) => void): void {
  let hasAccepted = false;
  const probe = round.connect(node, {
    onReady() {
      hasAccepted = true;
      onAnswer('accepts');
      probe();
    },
    onAnswer: () => onAnswer('serves'),
    onClosed({ cause }) {
      if (!hasAccepted) onAnswer(cause === 'login-refused' ? 'refuses' : 'fails');
    },
  });
}
