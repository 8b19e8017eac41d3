import { setTimeout as sleep } from 'node:timers/promises';
import type { Random } from '../support/random.ts';
import type { Outcome } from './calls.ts';
import type { Finding } from './checks.ts';
import type { Deployment } from './deployment.ts';
import type { Journal } from './journal.ts';
import { eventually, NoProgressError } from './patience.ts';

/** What a client may be told during any fault. */
const FAULT_CODES = ['NOT_DONE', 'OUTCOME_UNKNOWN'];

/** What the workloads, the faults and the sampler of a run share. */
export class Soak {
  readonly deployment: Deployment;
  readonly journal: Journal;
  readonly random: Random;
  /** Aborts when the time is up. */
  readonly signal: AbortSignal;
  /** Grows at the start and at the end of each rotation, so it is odd while a password is being revoked. */
  revocationSteps = 0;
  #calls = { ok: 0, failed: 0, unknown: 0 };
  #latenciesMs: number[] = [];

  constructor(deployment: Deployment, journal: Journal, random: Random, signal: AbortSignal) {
    this.deployment = deployment;
    this.journal = journal;
    this.random = random;
    this.signal = signal;
  }

  /** Waits, but not beyond the end of the run. */
  pause(ms: number): Promise<void> {
    return sleep(ms, undefined, { signal: this.signal }).catch(() => {});
  }

  /** Counts and times a call, and reports an error that no fault explains. */
  async observe<Result>(call: Promise<Outcome<Result>>, { isTimed = true } = {}): Promise<Outcome<Result>> {
    const [startMs, steps] = [performance.now(), this.revocationSteps];
    const outcome = await call;
    this.#calls[outcome.status]++;
    if (isTimed) this.#latenciesMs.push(performance.now() - startMs);
    if (outcome.status === 'ok' || FAULT_CODES.includes(outcome.code)) return outcome;
    const metRevocation = steps % 2 === 1 || steps !== this.revocationSteps;
    if (outcome.code === 'ACCESS_REFUSED' && metRevocation) this.journal.note(`in a rotation: ${outcome.message}`);
    else this.journal.anomaly('unexpected error', `${outcome.code}: ${outcome.message}`);
    return outcome;
  }

  /** Returns the calls since the last time. */
  takeCalls() {
    const taken = { calls: this.#calls, latenciesMs: this.#latenciesMs };
    this.#calls = { ok: 0, failed: 0, unknown: 0 };
    this.#latenciesMs = [];
    return taken;
  }

  report(finding: Finding | null): void {
    if (finding !== null) this.journal.anomaly(finding.kind, finding.detail);
  }

  /** Reports a failure of `step` and continues, because the rest of a long run is still evidence. */
  async attempt(what: string, step: () => Promise<unknown>): Promise<void> {
    try {
      await step();
    } catch (error) {
      this.journal.anomaly(error instanceof NoProgressError ? 'no progress' : 'step failed', `${what}: ${error}`);
    }
  }

  /** Reads the items under a prefix as the operator. */
  read(prefix: string): Promise<Map<string, string>> {
    return eventually(`a listing of ${prefix}`, async () => {
      const values = new Map<string, string>();
      for await (const [key, { value }] of this.deployment.operator.entries(prefix)) values.set(key, value.toString());
      return values;
    });
  }

  async remove(prefix: string): Promise<void> {
    await eventually(`the removal of ${prefix}`, () => this.deployment.operator.deleteAll(prefix));
  }
}
