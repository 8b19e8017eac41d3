import { COUNTER_VALUE_MAX } from '../../base/uint64.ts';
import type { CurrentAuthor } from '../operations/author.ts';
import { Op, type Result, type ResultCode, type SessionOp } from '../operations/operations.ts';
import { type Evictable, EvictionOrder } from './eviction-order.ts';
import { CACHED_RESULTS_MAX, type CachedResult, ResultCache } from './result-cache.ts';

/** The cluster level from which the table is large, and opening a session always succeeds. */
export const LARGE_TABLE_LEVEL = 7;
/**
 * The size of the large table, which bounds its memory: more clients than three nodes accept by default, at two
 * connections each. Do not cache the field: the simulator lowers it to cause evictions.
 */
export const largeTable = { sessionsMax: 32_768 };
/** More than one, so that the table shrinks again after many clients have exited without ending their sessions. */
const EXPIRED_SESSIONS_PER_OPEN_MAX = 4;
/** The size of the table at lower levels. At the limit, a new session evicts one idle for `EVICTABLE_IDLE_MS`. */
const SMALL_TABLE_SESSIONS_MAX = 1024;
const EVICTABLE_IDLE_MS = 5 * 60 * 1000;
/** A client session expires after this long without a write. */
const IDLE_TIMEOUT_MS = 60 * 60 * 1000;

export interface ClientSession {
  /** Unique within the cluster and never reused. */
  readonly id: number;
  /** The author who may use the session, as a byte string. Empty until a command with an author has used it. */
  owner: string;
  /** Increases each time the client resumes the session on a new connection. Only the current epoch may write. */
  epoch: number;
  /** The number of the last write that was applied or abandoned. */
  last: number;
  /** When the session was last used, in cluster time. */
  lastUsedMs: number;
  /** Ends with the result of write `last`. */
  readonly results: ResultCache;
}

type Row = ClientSession & Pick<Evictable, 'heapIndex'>;

/** The sessions as of one moment, in order of their ids, which can be read while the table keeps changing. */
export class SessionsView {
  readonly #unread: Map<number, ClientSession>;
  readonly #cursor: Iterator<ClientSession, undefined>;

  constructor(sessions: ReadonlyMap<number, ClientSession>) {
    this.#unread = new Map(sessions);
    this.#cursor = this.#unread.values();
  }

  get sessionsLeft(): number {
    return this.#unread.size;
  }

  /** The session is valid until the table changes. */
  next(): ClientSession | undefined {
    const session = this.#cursor.next().value;
    if (session !== undefined) this.#unread.delete(session.id);
    return session;
  }

  /** Must be called before `session` changes. */
  preserve(session: ClientSession): void {
    if (this.#unread.get(session.id) === session)
      this.#unread.set(session.id, { ...session, results: session.results.clone() });
  }

  close(): void {
    this.#unread.clear();
  }
}

/**
 * The client session table, which ensures that each write in a session is applied at most once, no matter how often or
 * through which nodes it is sent (dissertation §6.3). Its limits affect how the log is applied, so they must be the
 * same on all nodes.
 *
 * - The client numbers its writes from 1. Only the next write is applied; an older one has no effect and gets its
 *   cached result. A duplicate held up in a frozen node therefore cannot undo a later write, however late it arrives.
 * - Only `beginSession` creates a session. If any write could, a late duplicate would revive an expired session.
 * - Resuming on another connection is also a log entry, and starts a new epoch. From then on, writes from earlier
 *   connections, or from a clone of the application, are rejected.
 * - Session ids can be guessed, so a session belongs to the first author who opens, resumes or writes in it. To anyone
 *   else, it looks like a session that has ended.
 * - A full table evicts the longest-idle session of the user who has the most, so that a leak hurts only its owner.
 *   Eviction is safe at any time, because a late duplicate finds its session ended.
 */
export class ClientSessions {
  readonly #sessions = new Map<number, Row>();
  readonly #evictionOrder = new EvictionOrder<Row>();
  #view: SessionsView | null = null;

  get size(): number {
    return this.#sessions.size;
  }

  /**
   * Opens, resumes or closes a session. Opening and resuming return the client's new epoch, and the last write that was
   * applied or abandoned before.
   * @param next on resume, the first write that the client may still send; earlier unapplied writes are abandoned
   * @param freshId a number that has never been used before, for the new session id or epoch
   */
  execute(
    op: SessionOp,
    id: number,
    next: number,
    freshId: number,
    nowMs: number,
    author: CurrentAuthor,
    level: number,
  ): Result {
    switch (op) {
      case Op.beginSession:
        return this.#open(freshId, author.toByteString(), nowMs, level);
      case Op.resumeSession: {
        const session = this.#find(id, nowMs);
        if (session === undefined || !mayUse(session, author)) return SESSION_ENDED;
        // With a larger number, later write numbers could exceed the safe integer range.
        if (next > COUNTER_VALUE_MAX) return OUT_OF_ORDER;
        const { last } = session;
        this.#markUsed(session, nowMs);
        this.#claim(session, author);
        session.epoch = freshId;
        session.last = Math.max(last, next - 1);
        for (let abandoned = Math.min(session.last - last, CACHED_RESULTS_MAX); abandoned > 0; abandoned--)
          session.results.push(undefined, '');
        return sessionOpenedResult(id, freshId, last);
      }
      case Op.endSession: {
        const session = this.#sessions.get(id);
        if (session !== undefined && !mayUse(session, author)) return SESSION_ENDED;
        this.#remove(session);
        return { code: 'ok', text: '', detail: null };
      }
    }
  }

  /**
   * Returns null and records the write if it is the next in its session; the caller must then execute it and call
   * `cacheResult`. Otherwise returns the write's cached result or a rejection.
   */
  admitWrite(id: number, epoch: number, number: number, nowMs: number, author: CurrentAuthor): CachedResult | null {
    const session = this.#find(id, nowMs);
    if (session === undefined || !mayUse(session, author)) return SESSION_ENDED;
    if (epoch !== session.epoch) return SESSION_MOVED;
    this.#markUsed(session, nowMs);
    this.#claim(session, author);
    if (number === session.last + 1) {
      session.last = number;
      return null;
    }
    return session.results.get(session.last - number) ?? OUT_OF_ORDER;
  }

  cacheResult(id: number, code: ResultCode, text: string): void {
    this.#sessions.get(id)?.results.push(code, text);
  }

  /**
   * Called instead of `cacheResult`. Takes back the write's number, so that no later write is applied until the client
   * has resumed the session, and has either abandoned this write or repeated it successfully. The epoch ends too,
   * because the connection would take another write with this number for a retry, which is exempt from quotas.
   */
  halt(id: number, freshEpoch: number): void {
    const session = this.#sessions.get(id);
    if (session === undefined) return;
    session.last--;
    session.epoch = freshEpoch;
  }

  /** Adds a session, unless its id is taken. Returns whether it did. */
  add({ id, owner, epoch, last, lastUsedMs, results }: ClientSession): boolean {
    if (this.#sessions.has(id)) return false;
    const row = { id, owner, epoch, last, lastUsedMs, results, heapIndex: 0 };
    this.#sessions.set(id, row);
    this.#evictionOrder.add(row);
    return true;
  }

  values(): IterableIterator<ClientSession> {
    return this.#sessions.values();
  }

  /** Starts a point-in-time view, and invalidates the previous one. */
  beginView(): SessionsView {
    this.#view = new SessionsView(this.#sessions);
    return this.#view;
  }

  #open(id: number, owner: string, nowMs: number, level: number): Result {
    const isLarge = level >= LARGE_TABLE_LEVEL;
    if (isLarge) {
      for (let i = 0; i < EXPIRED_SESSIONS_PER_OPEN_MAX; i++) if (!this.#removeIdlest(nowMs, IDLE_TIMEOUT_MS)) break;
    } else if (this.size >= SMALL_TABLE_SESSIONS_MAX && !this.#removeIdlest(nowMs, EVICTABLE_IDLE_MS)) {
      return TOO_MANY_SESSIONS;
    }
    // The new session counts toward its owner's share, so that it never displaces one of a user who has no more.
    this.add({ id, owner, epoch: id, last: 0, lastUsedMs: nowMs, results: new ResultCache() });
    if (isLarge && this.size > largeTable.sessionsMax) this.#remove(this.#evictionOrder.idlestOfLargestOwner());
    return sessionOpenedResult(id, id, 0);
  }

  #find(id: number, nowMs: number): Row | undefined {
    const session = this.#sessions.get(id);
    if (session === undefined || nowMs - session.lastUsedMs < IDLE_TIMEOUT_MS) return session;
    this.#remove(session);
    return undefined;
  }

  /** Must precede any other change to the session, because it preserves the session for an open view. */
  #markUsed(session: Row, nowMs: number): void {
    this.#view?.preserve(session);
    if (session.lastUsedMs === nowMs) return;
    session.lastUsedMs = nowMs;
    this.#evictionOrder.update(session);
  }

  #claim(session: Row, author: CurrentAuthor): void {
    if (session.owner !== '' || author.isNone) return;
    this.#evictionOrder.remove(session);
    session.owner = author.toByteString();
    this.#evictionOrder.add(session);
  }

  #removeIdlest(nowMs: number, idleMsMin: number): boolean {
    const idlest = this.#evictionOrder.idlest();
    if (idlest === undefined || nowMs - idlest.lastUsedMs < idleMsMin) return false;
    this.#remove(idlest);
    return true;
  }

  #remove(session: Row | undefined): void {
    if (session === undefined) return;
    this.#sessions.delete(session.id);
    this.#evictionOrder.remove(session);
  }
}

/** The author of clients that have not logged in, on a node that has logins but does not require them. */
const ANONYMOUS = 'anonymous';

/**
 * A command without an author may use the sessions of `anonymous`: while logins are being enabled node by node, the
 * same client is `anonymous` on some nodes and has no author on the others. It may not use anyone else's, because a
 * node that has not applied the latest level entry omits the authors of all its users.
 */
function mayUse({ owner }: ClientSession, author: CurrentAuthor): boolean {
  return owner === '' || (author.isNone ? owner === ANONYMOUS : author.equals(owner));
}

function sessionOpenedResult(sessionId: number, epoch: number, last: number): Result {
  return { code: 'number', text: `${sessionId}`, detail: { kind: 'session', sessionId, epoch, last } };
}

const SESSION_ENDED: Result = { code: 'sessionEnded', text: '', detail: null };
const SESSION_MOVED: Result = { code: 'sessionMoved', text: '', detail: null };
const OUT_OF_ORDER: Result = { code: 'outOfOrder', text: '', detail: null };
const TOO_MANY_SESSIONS: Result = { code: 'tooManySessions', text: '', detail: null };
