import type { StateMachine } from '../../src/kv/state-machine.ts';
import type { Plan } from './plan.ts';
import { userOf } from './users.ts';
import type { World } from './world.ts';

/** A session's owner, and the logical timestamp and cluster time from which it has been the owner at the latest. */
interface Ownership {
  readonly user: string;
  readonly sinceTimestamp: number;
  readonly sinceMs: number;
}

/** A request that opens, resumes or writes in a session. */
export interface SessionAttempt {
  readonly user: string;
  readonly call: number;
  /** Whether the node had reached the level for authors when the request was sent, and so must record its author. */
  readonly needsAuthor: boolean;
  /** The node's cluster time when the request was sent. */
  readonly sentAtMs: number;
}

/** A session expires after an hour without use. */
const SESSION_LIFETIME_MS = 3_600_000;

/** Returns a key that tells the checks who writes it, and whether the write must have an author. */
export function signedKey(clientId: number, needsAuthor: boolean): string {
  return `${needsAuthor ? 'signed' : 'own'}-${clientId}-session`;
}

/**
 * Checks that a command's author is the user who sent it, and that a session serves its owner and nobody else. Requests
 * that were sent before their node reached the level for authors may go either way.
 */
export class AuthorChecks {
  /** How many requests in another user's session were rejected. */
  intrusionsRejected = 0;
  /** All sessions that `SessionClient`s have opened, oldest first. */
  readonly sessions: string[] = [];
  readonly #world: World;
  readonly #hasLogins: boolean;
  readonly #evictsSessions: boolean;
  readonly #owners = new Map<string, Ownership>();

  constructor(world: World, { hasLogins, sessionsMax }: Plan) {
    this.#world = world;
    this.#hasLogins = hasLogins;
    this.#evictsSessions = sessionsMax !== null;
  }

  observe(machine: StateMachine): void {
    machine.beforeCommand = (command, payload) => this.#checkAuthor(command.key(payload), command.author.name);
  }

  /** The keys that only one client writes contain its id. */
  #checkAuthor(key: string, author: string | null): void {
    const [, kind, clientId] = /^[nsx]?(own|signed)-(\d+)-/.exec(key) ?? [];
    if (this.#hasLogins && (kind === undefined || (kind === 'own' && author === null))) return;
    const expected = this.#hasLogins ? userOf(Number(clientId)) : null;
    if (author !== expected)
      this.#world.fail('command authorship', `a command for ${key} has author ${author} instead of ${expected}`);
  }

  accepted(session: string, { user, call, needsAuthor, sentAtMs }: SessionAttempt): void {
    const owner = this.#owners.get(session);
    if (owner === undefined) {
      if (needsAuthor)
        this.#owners.set(session, { user, sinceTimestamp: this.#world.nextTimestamp(), sinceMs: sentAtMs });
    } else if (owner.user !== user && (needsAuthor || call > owner.sinceTimestamp)) {
      this.#fail(`${user} has used session ${session}, which belongs to ${owner.user}`);
    }
  }

  /** @param nowMs the cluster time at the node that has replied `session ended` */
  rejected(session: string, { user, call }: SessionAttempt, nowMs: number): void {
    if (this.#evictsSessions) return;
    const owner = this.#owners.get(session);
    if (owner === undefined || call < owner.sinceTimestamp || nowMs - owner.sinceMs >= SESSION_LIFETIME_MS) return;
    if (owner.user === user) this.#fail(`session ${session} was reported as ended to its owner ${user}`);
    else this.intrusionsRejected++;
  }

  #fail(message: string): void {
    this.#world.fail('session ownership', message);
  }
}
