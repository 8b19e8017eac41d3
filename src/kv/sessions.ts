import { COUNT_MAX, readUint64, writeUint64 } from '../base/uint64.ts';
import { Op, type Result, type ResultCode, type SessionOp } from './operations/operations.ts';

/** A row of the session table. */
export interface SessionProgress {
  /** The index of the entry with which the session began. No two sessions have the same one. */
  readonly sessionId: number;
  /** The incarnation of the proposer's node that began the session. */
  readonly incarnation: number;
  /** The sequence of the last batch of the session that was applied; 0 for none. */
  readonly lastSequence: number;
}

interface SessionRow extends SessionProgress {
  lastSequence: number;
  unfinished: PartBuffer | undefined;
}

/** The parts of a command that have come. */
interface PartBuffer {
  readonly memory: Buffer;
  /** The length of the whole command. */
  readonly totalBytes: number;
  length: number;
  /** A snapshot or a digest reads the bytes that have come, so they must not change. */
  isShared: boolean;
}

/** The beginning of a command that comes in parts, as snapshots and digests have it. */
export interface UnfinishedCommand {
  readonly proposer: number;
  /** The length of the whole command. */
  readonly totalBytes: number;
  readonly bytes: Buffer;
}

/**
 * The session table makes sure that each batch takes effect at most once (dissertation §6.3; the proof is in
 * docs/why/raft.md, "Why a write takes effect once"). A batch is applied only if it is the next one of its proposer's
 * present session. A proposer resends all batches that it has not applied yet, oldest first. So no batch is lost when
 * duplicates and batches after a gap are skipped.
 */
export class Sessions {
  readonly #byProposer = new Map<number, SessionRow>();
  /** Serves the next command that comes in parts (docs/why/speed.md, "New memory costs more than a copy"). */
  #spareBuffer: Buffer | null = null;

  /**
   * Begins a session with the entry at `index`, which ends the session of any other incarnation. A second registration
   * of the same incarnation must not: batches of the session that it began may be under way.
   */
  register(proposer: number, incarnation: number, index: number): 'registered' | 'duplicate' {
    if (this.#byProposer.get(proposer)?.incarnation === incarnation) return 'duplicate';
    this.#byProposer.set(proposer, { sessionId: index, incarnation, lastSequence: 0, unfinished: undefined });
    return 'registered';
  }

  /**
   * Returns `applied` and records the batch if it is the next one of its proposer's session. Otherwise returns why the
   * batch must be skipped. `staleSession`: its session has ended. A session that has ended never returns, because each
   * new one has the index of another entry.
   */
  admit(proposer: number, sessionId: number, sequence: number): 'applied' | 'duplicate' | 'gap' | 'staleSession' {
    const progress = this.#byProposer.get(proposer);
    if (progress === undefined || sessionId !== progress.sessionId) return 'staleSession';
    if (sequence <= progress.lastSequence) return 'duplicate';
    if (sequence > progress.lastSequence + 1) return 'gap';
    progress.lastSequence = sequence;
    return 'applied';
  }

  /**
   * Adds a part to the command that `proposer` sends in parts. One that does not continue what has come in its session
   * has no effect, but the first part begins another command. Returns the command with its last part: its bytes are
   * valid until the next call.
   */
  addPart(
    proposer: number,
    totalBytes: number,
    offset: number,
    source: Buffer,
    start: number,
    end: number,
  ): Buffer | null {
    const row = this.#byProposer.get(proposer);
    if (row === undefined) return null;
    if (offset === 0) {
      this.#release(row);
      row.unfinished = { memory: this.#allocate(totalBytes), totalBytes, length: 0, isShared: false };
    }
    const { unfinished } = row;
    if (unfinished === undefined || unfinished.totalBytes !== totalBytes || unfinished.length !== offset) return null;
    unfinished.length += source.copy(unfinished.memory, offset, start, end);
    if (unfinished.length < totalBytes) return null;
    this.#release(row);
    return unfinished.memory.subarray(0, totalBytes);
  }

  #release(row: SessionRow): void {
    if (row.unfinished?.isShared === false) this.#spareBuffer = row.unfinished.memory;
    row.unfinished = undefined;
  }

  #allocate(bytes: number): Buffer {
    const spare = this.#spareBuffer;
    this.#spareBuffer = null;
    return spare !== null && spare.length >= bytes ? spare : Buffer.allocUnsafeSlow(bytes);
  }

  hasUnfinished(proposer: number): boolean {
    return this.#byProposer.get(proposer)?.unfinished !== undefined;
  }

  /** The commands of which some parts have come. Their bytes stay as they are from now on. */
  unfinished(): UnfinishedCommand[] {
    const commands: UnfinishedCommand[] = [];
    for (const [proposer, { unfinished }] of this.#byProposer) {
      if (unfinished === undefined) continue;
      unfinished.isShared = true;
      commands.push({
        proposer,
        totalBytes: unfinished.totalBytes,
        bytes: unfinished.memory.subarray(0, unfinished.length),
      });
    }
    return commands;
  }

  get(proposer: number): SessionProgress | undefined {
    return this.#byProposer.get(proposer);
  }

  get size(): number {
    return this.#byProposer.size;
  }

  /** Adds a session of a snapshot. */
  load(proposer: number, progress: SessionProgress): void {
    this.#byProposer.set(proposer, { ...progress, unfinished: undefined });
  }

  entries(): IterableIterator<[number, SessionProgress]> {
    return this.#byProposer.entries();
  }
}

/** So many sessions of clients there are at most. When they are reached, one that was idle for long makes room. */
const CLIENT_SESSIONS_MAX = 1024;
const EVICTABLE_IDLE_MS = 5 * 60 * 1000;
/** A session ends when no write has come for so long. */
const IDLE_TIMEOUT_MS = 60 * 60 * 1000;
/** The answers to so many writes of a session are remembered, so that many may be open. */
export const CACHED_RESULTS_MAX = 256;

/** What a write of a session has answered: all that its reply is made of (remembered-results.ts). */
export interface CachedResult {
  readonly code: ResultCode;
  readonly text: string;
}

/** The session of one client. */
export interface ClientSession {
  /** No other session of this history has, had or will have the same. */
  readonly id: number;
  /** Rises with each connection over which the client goes on. Only the newest may write. */
  epoch: number;
  /** The last write that was applied, or that never will be. */
  last: number;
  /** Cluster time. */
  lastUsedMs: number;
  /** The answer of write n is at n % ANSWERS_MAX. */
  readonly cachedResults: (CachedResult | undefined)[];
}

/**
 * The sessions of clients: each write of a session is applied at most once, through whichever nodes and however often
 * it comes (dissertation §6.3). All limits are part of how the log is applied, so they must be the same on all nodes.
 *
 * - The client numbers its writes from 1. One is applied only if it is the next; an older one has no effect, and gets
 *   the answer of the first time. So a copy in a node that was frozen can't undo anything, however late it comes.
 * - Only the entry that begins a session makes one. If any write
 *   could, a late copy would bring back a session that has ended.
 * - A client goes on over another connection by an entry, too. Copies from earlier connections, and from a clone of the
 *   program, are refused from then on.
 */
export class ClientSessions {
  readonly #sessions = new Map<number, ClientSession>();

  get size(): number {
    return this.#sessions.size;
  }

  /**
   * Executes an operation on a session itself, and answers with the way over which the client writes from now on, and
   * with the last write that was applied or given up before. `unique` was never used before. A client that resumes will
   * not ask again for writes before `next`, so those that were not applied never will be.
   */
  execute(op: SessionOp, id: number, next: number, freshId: number, nowMs: number): Result {
    switch (op) {
      case Op.beginSession:
        if (this.#sessions.size >= CLIENT_SESSIONS_MAX && !this.#evictIdlest(nowMs)) return TOO_MANY_SESSIONS;
        this.#sessions.set(freshId, { id: freshId, epoch: freshId, last: 0, lastUsedMs: nowMs, cachedResults: [] });
        return openedResult(freshId, freshId, 0);
      case Op.resumeSession: {
        const session = this.#find(id, nowMs);
        if (session === undefined) return SESSION_ENDED;
        // The writes behind it could not be counted any more.
        if (next > COUNT_MAX) return OUT_OF_ORDER;
        const { last, cachedResults } = session;
        session.epoch = freshId;
        session.lastUsedMs = nowMs;
        session.last = Math.max(last, next - 1);
        for (let n = Math.max(last, session.last - CACHED_RESULTS_MAX) + 1; n <= session.last; n++)
          cachedResults[n % CACHED_RESULTS_MAX] = undefined;
        return openedResult(id, freshId, last);
      }
      case Op.endSession:
        this.#sessions.delete(id);
        return { code: 'ok', text: '', detail: null };
    }
  }

  /**
   * Null if the write is the next of its session, and counts from now on: `remember` must follow. Otherwise its answer.
   */
  admitWrite(id: number, epoch: number, number: number, nowMs: number): CachedResult | null {
    const session = this.#find(id, nowMs);
    if (session === undefined) return SESSION_ENDED;
    if (epoch !== session.epoch) return SESSION_MOVED;
    session.lastUsedMs = nowMs;
    if (number === session.last + 1) {
      session.last = number;
      return null;
    }
    const isCached = number > session.last - CACHED_RESULTS_MAX && number <= session.last;
    return (isCached ? session.cachedResults[number % CACHED_RESULTS_MAX] : undefined) ?? OUT_OF_ORDER;
  }

  cacheResult(id: number, code: ResultCode, text: string): void {
    const session = this.#sessions.get(id);
    if (session !== undefined) session.cachedResults[session.last % CACHED_RESULTS_MAX] = { code, text };
  }

  /** Adds a session of a snapshot. */
  load(session: ClientSession): void {
    this.#sessions.set(session.id, session);
  }

  values(): IterableIterator<ClientSession> {
    return this.#sessions.values();
  }

  #find(id: number, nowMs: number): ClientSession | undefined {
    const session = this.#sessions.get(id);
    if (session === undefined || nowMs - session.lastUsedMs < IDLE_TIMEOUT_MS) return session;
    this.#sessions.delete(id);
    return undefined;
  }

  #evictIdlest(nowMs: number): boolean {
    let idlest: ClientSession | undefined;
    for (const session of this.#sessions.values())
      if (session.lastUsedMs < (idlest?.lastUsedMs ?? Number.POSITIVE_INFINITY)) idlest = session;
    if (idlest === undefined || nowMs - idlest.lastUsedMs < EVICTABLE_IDLE_MS) return false;
    return this.#sessions.delete(idlest.id);
  }
}

function openedResult(sessionId: number, epoch: number, last: number): Result {
  return { code: 'number', text: `${sessionId}`, detail: { kind: 'session', sessionId, epoch, last } };
}

const SESSION_ENDED: Result = { code: 'sessionEnded', text: '', detail: null };
const SESSION_MOVED: Result = { code: 'sessionMoved', text: '', detail: null };
const OUT_OF_ORDER: Result = { code: 'outOfOrder', text: '', detail: null };
const TOO_MANY_SESSIONS: Result = { code: 'tooManySessions', text: '', detail: null };

/** The place of a code is its number in snapshots, so it never changes. */
const CACHED_RESULT_CODES: readonly (ResultCode | undefined)[] = [
  undefined,
  'stored',
  'notStored',
  'exists',
  'notFound',
  'deleted',
  'touched',
  'ok',
  'number',
  'nonNumeric',
  'tooLarge',
  'outOfMemory',
  'committed',
  'notCommitted',
];
const SESSION_BYTES = 36;

/** Encodes all sessions of clients behind `headroomBytes` for a snapshot, whose format has it. */
export function encodeClientSessions(clients: ClientSessions, headroomBytes: number): Buffer {
  const parts = [Buffer.alloc(headroomBytes)];
  for (const { id, epoch, last, lastUsedMs, cachedResults } of clients.values()) {
    const first = Math.max(1, last - CACHED_RESULTS_MAX + 1);
    const head = Buffer.alloc(SESSION_BYTES);
    writeUint64(head, id, 0);
    writeUint64(head, epoch, 8);
    writeUint64(head, last, 16);
    head.writeDoubleLE(lastUsedMs, 24);
    head.writeUInt32LE(last - first + 1, 32);
    parts.push(head);
    let text = '';
    for (let n = first; n <= last; n++) {
      const cached = cachedResults[n % CACHED_RESULTS_MAX];
      const code = cached === undefined ? 0 : CACHED_RESULT_CODES.indexOf(cached.code);
      text += String.fromCharCode(code, cached?.text.length ?? 0) + (cached?.text ?? '');
    }
    parts.push(Buffer.from(text, 'latin1'));
  }
  return Buffer.concat(parts);
}

/** Reads the sessions from `at` to the end. Returns null if the bytes are none that `encodeClients` writes. */
export function decodeClientSessions(bytes: Buffer, at: number): ClientSessions | null {
  const clients = new ClientSessions();
  let position = at;
  while (position < bytes.length) {
    if (position + SESSION_BYTES > bytes.length) return null;
    const [id = 0, epoch = 0, last = 0] = [0, 8, 16].map((field) => readUint64(bytes, position + field));
    const lastUsedMs = bytes.readDoubleLE(position + 24);
    const count = bytes.readUInt32LE(position + 32);
    const isValid =
      [id, epoch, last].every(Number.isSafeInteger) && id > 0 && epoch >= id && Number.isFinite(lastUsedMs);
    if (!isValid || count !== Math.min(last, CACHED_RESULTS_MAX)) return null;
    position += SESSION_BYTES;
    const cachedResults: (CachedResult | undefined)[] = [];
    for (let n = last - count + 1; n <= last; n++) {
      const code = bytes[position] ?? CACHED_RESULT_CODES.length;
      const end = position + 2 + (bytes[position + 1] ?? 0);
      if (code >= CACHED_RESULT_CODES.length || end > bytes.length) return null;
      const resultCode = CACHED_RESULT_CODES[code];
      if (resultCode !== undefined)
        cachedResults[n % CACHED_RESULTS_MAX] = { code: resultCode, text: bytes.toString('latin1', position + 2, end) };
      position = end;
    }
    clients.load({ id, epoch, last, lastUsedMs, cachedResults });
  }
  return clients;
}
