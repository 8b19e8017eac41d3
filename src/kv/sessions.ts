import { COUNTER_VALUE_MAX, readUint64, writeUint64 } from '../base/uint64.ts';
import type { CurrentAuthor } from './operations/author.ts';
import { AUTHOR_BYTES_MAX } from './operations/batch.ts';
import { AUTHOR_LEVEL, Op, type Result, type ResultCode, type SessionOp } from './operations/operations.ts';

/**
 * Deduplication at two levels. Proposer sessions make each write batch take effect at most once, even if a node resends
 * it. Client sessions do the same for each write, even if a client retries it through another node.
 */

/** One row of the proposer session table. */
export interface SessionProgress {
  /** The log index of the entry that registered the session, which makes the id unique. */
  readonly sessionId: number;
  /** The incarnation of the node that registered the session. */
  readonly incarnation: number;
  /** The sequence number of the last batch applied in this session; 0 if there is none. */
  readonly lastSequence: number;
}

interface SessionRow extends SessionProgress {
  lastSequence: number;
  unfinished: PartBuffer | undefined;
}

/** The parts of a large command that have been applied so far. */
interface PartBuffer {
  readonly memory: Buffer;
  /** The length of the complete command. */
  readonly totalBytes: number;
  length: number;
  /** Whether a snapshot or digest may be reading the buffer, in which case it must not be reused. */
  isShared: boolean;
}

/** The received prefix of a command that is split into parts, as stored in snapshots and digests. */
export interface UnfinishedCommand {
  readonly proposer: number;
  /** The length of the complete command. */
  readonly totalBytes: number;
  readonly bytes: Buffer;
}

/**
 * The proposer session table, which ensures that each batch takes effect at most once (dissertation §6.3; the proof is
 * in docs/internals/design/raft.md, "Exactly-once writes"). A batch is applied only if it is the next in its proposer's
 * current session. A proposer resends every batch that it has not seen applied, oldest first, so skipping duplicates
 * and batches after a gap loses nothing.
 */
export class ProposerSessions {
  readonly #sessionsByProposer = new Map<number, SessionRow>();
  /** Reused for the next multi-part command (docs/internals/design/performance.md, "Buffer reuse"). */
  #spareBuffer: Buffer | null = null;

  /**
   * Starts a session at log entry `index`, replacing the session of any other incarnation of the node. A repeated
   * registration by the same incarnation is ignored, because batches of its session may still be in flight.
   */
  register(proposer: number, incarnation: number, index: number): 'registered' | 'duplicate' {
    if (this.#sessionsByProposer.get(proposer)?.incarnation === incarnation) return 'duplicate';
    this.#sessionsByProposer.set(proposer, { sessionId: index, incarnation, lastSequence: 0, unfinished: undefined });
    return 'registered';
  }

  /**
   * Records the batch and returns `applied` if it is the next in its proposer's session. Otherwise returns the reason
   * to skip it. `staleSession` means that the session has been replaced; it can never become current again, because
   * every new session has a different log index as its id.
   */
  admit(proposer: number, sessionId: number, sequence: number): 'applied' | 'duplicate' | 'gap' | 'staleSession' {
    const progress = this.#sessionsByProposer.get(proposer);
    if (progress === undefined || sessionId !== progress.sessionId) return 'staleSession';
    if (sequence <= progress.lastSequence) return 'duplicate';
    if (sequence > progress.lastSequence + 1) return 'gap';
    progress.lastSequence = sequence;
    return 'applied';
  }

  /**
   * Adds a part to the large command that `proposer` is sending. A part at offset 0 starts a new command; any other
   * part is ignored unless it directly follows the parts received in this session. After the final part, returns the
   * complete command, whose bytes are valid until the next call.
   */
  addPart(
    proposer: number,
    totalBytes: number,
    offset: number,
    source: Buffer,
    start: number,
    end: number,
  ): Buffer | null {
    const row = this.#sessionsByProposer.get(proposer);
    if (row === undefined) return null;
    if (offset === 0) {
      this.#releasePartBuffer(row);
      row.unfinished = { memory: this.#allocatePartBuffer(totalBytes), totalBytes, length: 0, isShared: false };
    }
    const { unfinished } = row;
    if (unfinished === undefined || unfinished.totalBytes !== totalBytes || unfinished.length !== offset) return null;
    unfinished.length += source.copy(unfinished.memory, offset, start, end);
    if (unfinished.length < totalBytes) return null;
    this.#releasePartBuffer(row);
    return unfinished.memory.subarray(0, totalBytes);
  }

  #releasePartBuffer(row: SessionRow): void {
    if (row.unfinished?.isShared === false) this.#spareBuffer = row.unfinished.memory;
    row.unfinished = undefined;
  }

  #allocatePartBuffer(bytes: number): Buffer {
    const spare = this.#spareBuffer;
    this.#spareBuffer = null;
    return spare !== null && spare.length >= bytes ? spare : Buffer.allocUnsafeSlow(bytes);
  }

  hasUnfinishedCommand(proposer: number): boolean {
    return this.#sessionsByProposer.get(proposer)?.unfinished !== undefined;
  }

  /** Returns the partially received commands. Their buffers are marked as shared and never reused. */
  unfinished(): UnfinishedCommand[] {
    const commands: UnfinishedCommand[] = [];
    for (const [proposer, { unfinished }] of this.#sessionsByProposer) {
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
    return this.#sessionsByProposer.get(proposer);
  }

  get size(): number {
    return this.#sessionsByProposer.size;
  }

  /** Restores a session from a snapshot. */
  load(proposer: number, progress: SessionProgress): void {
    this.#sessionsByProposer.set(proposer, { ...progress, unfinished: undefined });
  }

  entries(): IterableIterator<[number, SessionProgress]> {
    return this.#sessionsByProposer.entries();
  }
}

/** The maximum number of client sessions. At the limit, a new session evicts one idle for `EVICTABLE_IDLE_MS`. */
const CLIENT_SESSIONS_MAX = 1024;
const EVICTABLE_IDLE_MS = 5 * 60 * 1000;
/** A client session expires after this long without a write. */
const IDLE_TIMEOUT_MS = 60 * 60 * 1000;
/** The number of recent results cached per session, which limits how many writes a client may have in flight. */
export const CACHED_RESULTS_MAX = 256;

/** The cached result of a write in a client session: enough to repeat its reply (cached-results.ts). */
export interface CachedResult {
  readonly code: ResultCode;
  readonly text: string;
}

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
  /** A ring buffer: the result of write n is at index n % CACHED_RESULTS_MAX. */
  readonly cachedResults: (CachedResult | undefined)[];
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
 */
export class ClientSessions {
  readonly #sessions = new Map<number, ClientSession>();

  get size(): number {
    return this.#sessions.size;
  }

  /**
   * Opens, resumes or closes a session. Opening and resuming return the client's new epoch, and the last write that was
   * applied or abandoned before.
   * @param next on resume, the first write that the client may still send; earlier unapplied writes are abandoned
   * @param freshId a number that has never been used before, for the new session id or epoch
   */
  execute(op: SessionOp, id: number, next: number, freshId: number, nowMs: number, author: CurrentAuthor): Result {
    switch (op) {
      case Op.beginSession:
        if (this.#sessions.size >= CLIENT_SESSIONS_MAX && !this.#evictIdlest(nowMs)) return TOO_MANY_SESSIONS;
        this.#sessions.set(freshId, {
          id: freshId,
          owner: author.toByteString(),
          epoch: freshId,
          last: 0,
          lastUsedMs: nowMs,
          cachedResults: [],
        });
        return sessionOpenedResult(freshId, freshId, 0);
      case Op.resumeSession: {
        const session = this.#find(id, nowMs);
        if (session === undefined || !mayUse(session, author)) return SESSION_ENDED;
        // With a larger number, later write numbers could exceed the safe integer range.
        if (next > COUNTER_VALUE_MAX) return OUT_OF_ORDER;
        const { last, cachedResults } = session;
        session.owner ||= author.toByteString();
        session.epoch = freshId;
        session.lastUsedMs = nowMs;
        session.last = Math.max(last, next - 1);
        for (let n = Math.max(last, session.last - CACHED_RESULTS_MAX) + 1; n <= session.last; n++)
          cachedResults[n % CACHED_RESULTS_MAX] = undefined;
        return sessionOpenedResult(id, freshId, last);
      }
      case Op.endSession: {
        const session = this.#sessions.get(id);
        if (session !== undefined && !mayUse(session, author)) return SESSION_ENDED;
        this.#sessions.delete(id);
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
    session.owner ||= author.toByteString();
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

  /** Restores a session from a snapshot. */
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

/** Snapshots store a result code as its index in this array, so the order must never change. */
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
const ENCODED_SESSION_BYTES = 36;
const AUTHOR_LENGTH_BYTES = 2;

/** Encodes an author's byte string for a snapshot at cluster level `level`. Below `AUTHOR_LEVEL`, it takes no space. */
export function encodeAuthor(author: string, level: number): Buffer {
  if (level < AUTHOR_LEVEL) return Buffer.alloc(0);
  const bytes = Buffer.alloc(AUTHOR_LENGTH_BYTES + author.length);
  bytes.write(author, bytes.writeUInt16LE(author.length), 'latin1');
  return bytes;
}

/** Decodes what `encodeAuthor` wrote at offset `at`. Returns null if it is malformed. */
export function decodeAuthor(bytes: Buffer, at: number, level: number): { author: string; end: number } | null {
  if (level < AUTHOR_LEVEL) return { author: '', end: at };
  const start = at + AUTHOR_LENGTH_BYTES;
  if (start > bytes.length) return null;
  const end = start + bytes.readUInt16LE(at);
  if (end > bytes.length || end - start > AUTHOR_BYTES_MAX) return null;
  return { author: bytes.toString('latin1', start, end), end };
}

/** Encodes all client sessions for a snapshot at cluster level `level`. For the format, see snapshot-iterator.ts. */
export function encodeClientSessions(clients: ClientSessions, level: number): Buffer {
  const parts: Buffer[] = [];
  for (const { id, owner, epoch, last, lastUsedMs, cachedResults } of clients.values()) {
    const first = Math.max(1, last - CACHED_RESULTS_MAX + 1);
    const head = Buffer.alloc(ENCODED_SESSION_BYTES);
    writeUint64(head, id, 0);
    writeUint64(head, epoch, 8);
    writeUint64(head, last, 16);
    head.writeDoubleLE(lastUsedMs, 24);
    head.writeUInt32LE(last - first + 1, 32);
    parts.push(head, encodeAuthor(owner, level));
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

/** Decodes the client sessions from offset `at` to the end of `bytes`. Returns null if they are malformed. */
export function decodeClientSessions(bytes: Buffer, at: number, level: number): ClientSessions | null {
  const clients = new ClientSessions();
  let position = at;
  while (position < bytes.length) {
    if (position + ENCODED_SESSION_BYTES > bytes.length) return null;
    const [id = 0, epoch = 0, last = 0] = [0, 8, 16].map((field) => readUint64(bytes, position + field));
    const lastUsedMs = bytes.readDoubleLE(position + 24);
    const count = bytes.readUInt32LE(position + 32);
    const isValid =
      [id, epoch, last].every(Number.isSafeInteger) && id > 0 && epoch >= id && Number.isFinite(lastUsedMs);
    if (!isValid || count !== Math.min(last, CACHED_RESULTS_MAX)) return null;
    const owner = decodeAuthor(bytes, position + ENCODED_SESSION_BYTES, level);
    if (owner === null) return null;
    position = owner.end;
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
    clients.load({ id, owner: owner.author, epoch, last, lastUsedMs, cachedResults });
  }
  return clients;
}
