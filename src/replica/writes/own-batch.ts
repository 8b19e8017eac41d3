import { setBatchSession } from '../../kv/operations/batch.ts';
import type { Item, ResultCode, ResultSink } from '../../kv/operations/operations.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { Failure, WriteCompletion } from '../types.ts';

const NOBODY: readonly WriteCompletion[] = [];

/**
 * A batch of this node's clients. While it is applied, it gives each result to the completion of its command.
 *
 * The receiver of its bytes keeps them, in a link or in the log, and a leader writes the time and the header of the
 * entry into them. So the bytes are copied before they are sent a second time or changed.
 */
export class OwnBatch implements ResultSink {
  /** Changes only when the batch goes to another session. */
  sequence: number;
  readonly byteLength: number;
  readonly acceptedAtMs: number;
  /** One for each command; none once they were told of a failure. */
  completions: readonly WriteCompletion[];
  /** The number of commands that have their results. */
  answered = 0;
  /** A leader may have it under its present session and sequence. */
  mayTakeEffect = false;
  #bytes: Buffer;
  /** `#bytes` were sent. */
  #isTaken = false;

  constructor(sequence: number, bytes: Buffer, acceptedAtMs: number, completions: WriteCompletion[]) {
    this.sequence = sequence;
    this.byteLength = bytes.length;
    this.acceptedAtMs = acceptedAtMs;
    this.completions = completions;
    this.#bytes = bytes;
  }

  /** Gives the bytes to `take`, which returns false if it has no room for them. Returns the same. */
  send(take: (bytes: Buffer) => boolean): boolean {
    if (!take(this.#free())) return false;
    this.#isTaken = true;
    this.mayTakeEffect = true;
    return true;
  }

  moveTo(sessionId: number, sequence: number): void {
    setBatchSession(this.#free(), ENTRY_HEADER_BYTES, sessionId, sequence);
    this.sequence = sequence;
    this.mayTakeEffect = false;
  }

  result(position: number, code: ResultCode, item: Item | null, text: string): void {
    this.answered = position + 1;
    this.completions[position]?.written(code, item, text);
  }

  /** Tells all commands that have no result yet. Returns their number. */
  fail(failure: Failure): number {
    const { completions, answered } = this;
    this.completions = NOBODY;
    for (let i = answered; i < completions.length; i++) completions[i]?.writeFailed(failure);
    return Math.max(0, completions.length - answered);
  }

  /** Returns the bytes in memory that nobody else has. */
  #free(): Buffer {
    if (this.#isTaken) this.#bytes = Buffer.from(this.#bytes);
    this.#isTaken = false;
    return this.#bytes;
  }
}
