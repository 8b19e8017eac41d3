import { setBatchSession } from '../../kv/operations/batch.ts';
import type { Item, ResultCode, ResultSink } from '../../kv/operations/operations.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { Failure } from '../failure.ts';
import type { WriteCompletion } from '../replica.ts';

const NOBODY: readonly WriteCompletion[] = [];

/** A batch of this node's clients. While it is applied, it gives each result to the completion of its command. */
export class OwnBatch implements ResultSink {
  readonly byteLength: number;
  readonly acceptedAtMs: number;
  /** One for each command; none once they were told of a failure. */
  completions: readonly WriteCompletion[];
  /** The number of commands that have their results. */
  answered = 0;
  #bytes: Buffer;
  /** A link or the log has taken `#bytes`. It keeps them, and a leader writes into them, so they must not change. */
  #isShared = false;

  constructor(bytes: Buffer, acceptedAtMs: number, completions: WriteCompletion[]) {
    this.byteLength = bytes.length;
    this.acceptedAtMs = acceptedAtMs;
    this.completions = completions;
    this.#bytes = bytes;
  }

  /** Gives the batch under these numbers to `take`, which returns false if it has no room for it. Returns the same. */
  send(sessionId: number, sequence: number, take: (bytes: Buffer) => boolean): boolean {
    if (this.#isShared) this.#bytes = Buffer.from(this.#bytes);
    setBatchSession(this.#bytes, ENTRY_HEADER_BYTES, sessionId, sequence);
    this.#isShared = take(this.#bytes);
    return this.#isShared;
  }

  result(position: number, code: ResultCode, item: Item | null, text: string): void {
    this.answered = position + 1;
    this.completions[position]?.written(code, item, text);
  }

  /** Returns their number. Nobody is told anything afterwards. */
  failUnanswered(failure: Failure): number {
    const { completions, answered } = this;
    this.completions = NOBODY;
    for (let i = answered; i < completions.length; i++) completions[i]?.writeFailed(failure);
    return Math.max(0, completions.length - answered);
  }
}
