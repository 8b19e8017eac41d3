import { readUint64 } from '../../base/uint64.ts';
import { RECORD_ENTRY, RECORD_HARD_STATE, RECORD_LOG_RESET } from '../segments/format.ts';
import type { LogBase, RecoverySink } from './types.ts';

/** Defers errors that a recovery sink throws until the whole WAL has been replayed. */

interface DeferredSinkError {
  readonly error: unknown;
  /** The index of the rejected entry, or 0 for a hard state or log reset, whose rejection is permanent. */
  readonly index: number;
}

/**
 * Forwards WAL records to a sink and remembers any error that it throws. A rejected entry may be overwritten later in
 * the WAL, and a binary that cannot decode it should then still start. A rejection therefore counts only if it still
 * stands at the end of the log.
 */
export class ErrorDeferringSink {
  readonly #sink: RecoverySink;
  #deferredError: DeferredSinkError | null = null;

  constructor(sink: RecoverySink) {
    this.#sink = sink;
  }

  get snapshotBase(): LogBase {
    return this.#sink.snapshotBase;
  }

  /** The error that the sink threw, or null if it accepted everything that is still in the log. */
  get deferredError(): { readonly error: unknown } | null {
    return this.#deferredError;
  }

  /** @param firstIndex the log's first index after applying this record */
  deliver(type: number, index: number, body: Buffer, firstIndex: number): void {
    if (type === RECORD_ENTRY) {
      // There is a gap between the snapshot and the log. Either a later record with a lower index will overwrite this
      // entry, or the log is corrupt.
      if (firstIndex > this.snapshotBase.index + 1) return;
      // Skip entries that follow a rejected entry.
      if (this.#deferredError !== null && index > this.#deferredError.index) return;
    }
    if (type !== RECORD_HARD_STATE && this.#deferredError?.index !== 0) this.#deferredError = null;
    try {
      if (type === RECORD_ENTRY) this.#sink.onEntry(index, body);
      else if (type === RECORD_LOG_RESET) this.#sink.onLogReset(index, readUint64(body, 0));
      else this.#sink.onHardState(body);
    } catch (error) {
      if (this.#deferredError?.index !== 0) this.#deferredError = { error, index: type === RECORD_ENTRY ? index : 0 };
    }
  }
}
