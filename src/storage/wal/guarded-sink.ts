import { readUint64 } from '../../base/uint64.ts';
import { RECORD_ENTRY, RECORD_HARD_STATE, RECORD_LOG_RESET } from '../segments/format.ts';
import type { LogBase, RecoverySink } from './types.ts';

interface Rejection {
  readonly error: unknown;
  /** The entry that the sink refused; 0 for a hard state or a log reset, whose refusal is final. */
  readonly index: number;
}

/**
 * Passes records to a sink, and remembers what it refuses. A refused entry may still be replaced: a program that
 * doesn't know an entry can start if another one has come in its place. So it counts only at the end of the log.
 */
export class GuardedSink {
  readonly #sink: RecoverySink;
  #rejection: Rejection | null = null;

  constructor(sink: RecoverySink) {
    this.#sink = sink;
  }

  get begin(): LogBase {
    return this.#sink.begin;
  }

  /** What the sink threw; null if it took everything that is in the log. */
  get rejection(): { readonly error: unknown } | null {
    return this.#rejection;
  }

  /** @param firstIndex the first entry of the log, this record included */
  deliver(type: number, index: number, body: Buffer, firstIndex: number): void {
    if (type === RECORD_ENTRY) {
      // The log begins after the snapshot. Either an earlier entry will replace this one, or the log is damaged.
      if (firstIndex > this.begin.index + 1) return;
      // It follows a refused entry.
      if (this.#rejection !== null && index > this.#rejection.index) return;
    }
    if (type !== RECORD_HARD_STATE && this.#rejection?.index !== 0) this.#rejection = null;
    try {
      if (type === RECORD_ENTRY) this.#sink.onEntry(index, body);
      else if (type === RECORD_LOG_RESET) this.#sink.onLogReset(index, readUint64(body, 0));
      else this.#sink.onHardState(body);
    } catch (error) {
      if (this.#rejection?.index !== 0) this.#rejection = { error, index: type === RECORD_ENTRY ? index : 0 };
    }
  }
}
