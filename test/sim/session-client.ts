import { AUTHOR_LEVEL } from '../../src/kv/operations/operations.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import type { Random } from '../support/random.ts';
import { type AuthorChecks, type SessionAttempt, signedKey } from './author-checks.ts';
import type { SimNode } from './node.ts';
import type { Plan } from './plan.ts';
import { ReplyReader } from './replies.ts';
import type { NodeSocket } from './socket.ts';
import { userOf } from './users.ts';
import type { World } from './world.ts';

/** How many connections a client makes during the fault phase, if they do not fail. */
const VISITS = 30;

interface Visit {
  readonly socket: NodeSocket;
  readonly machine: StateMachine;
  /** Empty until a new session has been opened. */
  session: string;
  /** The number of the last write in the session. */
  last: number;
  attempt: SessionAttempt | null;
}

/**
 * A user who visits one node after another. On each visit it opens a session or resumes one, no matter whose, and
 * writes in it a few times. `AuthorChecks` checks the replies.
 */
export class SessionClient {
  readonly #id: number;
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #checks: AuthorChecks;
  #visit: Visit | null = null;
  #isFinishing = false;

  constructor(id: number, world: World, plan: Plan, random: Random, nodes: readonly SimNode[], checks: AuthorChecks) {
    this.#id = id;
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#nodes = nodes;
    this.#checks = checks;
  }

  begin(): void {
    this.#world.after(this.#random.between(0, (2 * this.#plan.faultPhaseMs) / VISITS), () => this.#connect());
  }

  /** Starts no more visits. */
  finish(): void {
    this.#isFinishing = true;
  }

  end(): void {
    this.finish();
    this.#disconnect(this.#visit);
  }

  #connect(): void {
    if (this.#isFinishing) return;
    const node = this.#random.pick(this.#nodes);
    const machine = node.running?.replica.stateMachine;
    const reader = new ReplyReader();
    const onBytes = (bytes: Buffer) => {
      reader.append(bytes);
      const reply = reader.next();
      if (reply !== null && visit !== null && visit === this.#visit) this.#handleReply(visit, reply.line);
    };
    const socket = node.connect({ onBytes, onClosed: () => this.#disconnect(visit) }, this.#id);
    const known = this.#checks.sessions;
    const session = known.length > 0 && this.#random.chance(0.85) ? this.#random.pick(known) : '';
    const visit: Visit | null = socket && machine ? { socket, machine, session, last: 0, attempt: null } : null;
    this.#visit = visit;
    if (visit === null) {
      this.begin();
      return;
    }
    this.#send(visit, () => (session === '' ? 'session' : `session ${session} 1`));
    this.#world.after(this.#plan.clientTimeoutMs, () => this.#disconnect(visit));
  }

  #send(visit: Visit, requestOf: (needsAuthor: boolean) => string): void {
    const { level, timeMs } = visit.machine;
    const needsAuthor = level >= AUTHOR_LEVEL;
    visit.attempt = { user: userOf(this.#id), call: this.#world.nextTimestamp(), needsAuthor, sentAtMs: timeMs };
    const request = requestOf(needsAuthor);
    this.#world.trace(() => `s${this.#id}: ${JSON.stringify(request)} at level ${level}`);
    visit.socket.send(Buffer.from(`${request}\r\n`));
  }

  #handleReply(visit: Visit, line: string): void {
    const { attempt, machine } = visit;
    if (attempt === null) return;
    this.#world.trace(() => `s${this.#id}: ${line}`);
    const [, opened, last] = /^OK (\S+) (\d+)$/.exec(line) ?? [];
    if (opened !== undefined) {
      if (visit.session === '') this.#checks.sessions.push(opened);
      visit.session = opened;
      visit.last = Number(last);
    }
    const isAccepted = opened !== undefined || line === 'STORED';
    if (isAccepted) this.#checks.accepted(visit.session, attempt);
    else if (line.startsWith('SERVER_ERROR session ended'))
      this.#checks.rejected(visit.session, attempt, machine.timeMs);
    if (!isAccepted || this.#random.chance(0.4)) this.#disconnect(visit);
    else this.#send(visit, (needsAuthor) => `${++visit.last} set ${signedKey(this.#id, needsAuthor)} 0 0 5\r\nvalue`);
  }

  #disconnect(visit: Visit | null): void {
    if (visit === null || visit !== this.#visit) return;
    this.#visit = null;
    visit.socket.abort();
    this.begin();
  }
}
