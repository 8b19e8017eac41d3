import type { WantSnapshot } from '../../raft/state/types.ts';
import type { Parts } from '../parts.ts';
import { encodeBulk, type SnapshotPieceMessage } from './bulk-wire.ts';

const MB = 1_000_000;

/**
 * Asks the leader for the pieces of one snapshot file, a few ahead of those that are written, and hands them out in
 * order.
 *
 * No time limit can tell a lost piece from a slow line, and to ask for a piece twice makes a slow line slower. So when
 * nothing has come for an election timeout, the follower asks for zero bytes. Answers keep their order: a piece that is
 * missing when that answer comes was lost, and is asked for again.
 */
export class SnapshotTransfer {
  readonly wanted: WantSnapshot;
  /** `opening`: waits for `begin`. `complete`: all pieces have come. Any phase may lead to `over`. */
  phase: 'opening' | 'fetching' | 'complete' | 'over' = 'opening';
  readonly #parts: Parts;
  /** Offsets in the file: `#writtenTo ≤ #receivedTo ≤ #askedTo`. */
  #writtenTo = 0;
  #receivedTo = 0;
  #askedTo = 0;
  /** The length of the whole file; null until the first piece tells it. */
  #fileBytes: number | null = null;
  /** The pieces that have come, and were not given to the writer yet. */
  readonly #pieces: Buffer[] = [];
  #wakeWriter = (): void => {};
  /** When something last came or was written, or the leader was asked whether it is there. */
  #movedAtMs = 0;

  constructor(parts: Parts, wanted: WantSnapshot) {
    this.#parts = parts;
    this.wanted = wanted;
  }

  /** How much has come, in words; empty unless the transfer is under way. */
  get progress(): string {
    if (this.phase === 'opening' || this.phase === 'over') return '';
    const [received, all] = [this.#receivedTo, this.#fileBytes ?? 0].map((bytes) => (bytes / MB).toFixed(1));
    return `it has received ${received} of ${all} MB of a snapshot`;
  }

  /** Asks for the file from `offset` on. An earlier transfer has brought what is before that. */
  begin(offset: number): void {
    this.phase = 'fetching';
    this.#writtenTo = offset;
    this.#receivedTo = offset;
    this.askAgain();
  }

  end(): void {
    this.phase = 'over';
    this.#pieces.length = 0;
    this.#wakeWriter();
  }

  /** Resolves with the next piece to write, or with undefined if no more will come. */
  async nextPiece(): Promise<Buffer | undefined> {
    if (this.phase === 'fetching' && this.#pieces.length === 0) {
      await new Promise<void>((resolve) => {
        this.#wakeWriter = resolve;
      });
    }
    return this.#pieces.shift();
  }

  /** The piece that `nextPiece` has given is written. */
  written(bytes: number): void {
    this.#writtenTo += bytes;
    this.#askAhead();
  }

  receive({ offset, bytes, byteLength }: SnapshotPieceMessage): void {
    const { clock, limits } = this.#parts;
    // Even a piece that came before shows that answers are on their way. Asking again would only bring more of them.
    this.#movedAtMs = clock.monotonicMs();
    if (bytes.length === 0) {
      if (offset > this.#receivedTo) this.askAgain();
      return;
    }
    // A piece from another place in the file answers a question that was asked before a link was lost.
    if (offset !== this.#receivedTo) return;
    // A sender that does not wait for questions could fill the memory.
    if (bytes.length > limits.transferPieceBytes || this.#pieces.length >= limits.transferPiecesMax) return;
    this.#pieces.push(bytes);
    this.#fileBytes = byteLength;
    this.#receivedTo += bytes.length;
    this.#askedTo = Math.max(this.#askedTo, this.#receivedTo);
    if (this.#receivedTo >= byteLength) this.phase = 'complete';
    this.#wakeWriter();
  }

  /** The questions that have no answer yet are lost. */
  askAgain(): void {
    this.#askedTo = this.#receivedTo;
    this.#askAhead();
  }

  #askAhead(): void {
    const { clock, limits } = this.#parts;
    this.#movedAtMs = clock.monotonicMs();
    // Until the first piece tells how long the file is, one is enough.
    const fileEnd = this.#fileBytes ?? this.#writtenTo + 1;
    const end = Math.min(fileEnd, this.#writtenTo + limits.transferPiecesMax * limits.transferPieceBytes);
    while (this.phase === 'fetching' && this.#askedTo < end) {
      this.#ask(this.#askedTo, limits.transferPieceBytes);
      this.#askedTo += limits.transferPieceBytes;
    }
  }

  /**
   * Asks for zero bytes if nothing has moved. That also shows the leader that this follower is still there: a slow
   * line, a slow disk and the verification of a large file can all take longer than a leader waits for a silent one.
   */
  timePassed(nowMs: number): void {
    if (this.phase === 'opening' || this.phase === 'over') return;
    if (nowMs - this.#movedAtMs < this.#parts.timing.electionTimeoutMs) return;
    this.#movedAtMs = nowMs;
    this.#ask(Math.min(this.#askedTo, this.#fileBytes ?? this.#askedTo), 0);
  }

  #ask(offset: number, length: number): void {
    const { from, index, term } = this.wanted;
    this.#parts.transport.sendBulk(from, encodeBulk({ kind: 'read', index, term, offset, length }));
  }
}
