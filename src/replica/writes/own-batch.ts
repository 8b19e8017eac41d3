import { setBatchSession } from '../../kv/operations/batch.ts';
import type { Item, ResultCode, ResultSink } from '../../kv/operations/operations.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { Failure, WriteCompletion } from '../replica.ts';

const NOBODY: readonly WriteCompletion[] = [];

/** A batch of this node's clients. While it is applied, it gives each result to the completion of its command. */
export class OwnBatch implements ResultSink {
  readonly byteLength: number;
  readonly acceptedAtMs: number;
  /** One for each command; none once they were told of a failure. */
  completions: readonly WriteCompletion[];
  /** The number of commands that have their results. */
  answered = 0;
  /** A link or the log has taken the bytes. It keeps them, and a leader writes into them, so they must not change. */
  isShared = false;
  #bytes: Buffer;

  constructor(bytes: Buffer, acceptedAtMs: number, completions: WriteCompletion[]) {
    this.byteLength = bytes.length;
    this.acceptedAtMs = acceptedAtMs;
    this.completions = completions;
    this.#bytes = bytes;
  }

  /** Returns the batch under these numbers, in memory that nobody else has. */
  bytesAs(sessionId: number, sequence: number): Buffer {
    if (this.isShared) this.#bytes = Buffer.from(this.#bytes);
    this.isShared = false;
    setBatchSession(this.#bytes, ENTRY_HEADER_BYTES, sessionId, sequence);
    return this.#bytes;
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
}
