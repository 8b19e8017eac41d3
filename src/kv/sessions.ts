/**
 * Deduplication at two levels. Proposer sessions make each write batch take effect at most once, even if a node resends
 * it. Client sessions (client-sessions/table.ts) do the same for each write that a client retries.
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
 * The proposer session table, which ensures that each batch takes effect at most once (dissertation §6.3). A batch is
 * applied only if it is the next in its proposer's current session. A proposer resends every batch that it has not seen
 * applied, oldest first, so skipping duplicates and batches after a gap loses nothing.
 *
 * Session ids from a clock or an on-disk counter could repeat after a rollback, and writes would be dropped as
 * duplicates. The random number alone would not show which of two processes is newer.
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
