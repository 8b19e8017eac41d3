import type { RequestRecords } from '../../kv/request-records.ts';
import type { Traffic } from '../diagnostics/busiest-clients.ts';
import { isUndecided } from '../requests/request-copy.ts';
import type { ArrivalEpochs } from './arrival-epochs.ts';
import type { RequestReader } from './request-reader.ts';

/** Dates the request at the front of an HTTP connection's input, by its first byte. */
export class ArrivalBound {
  readonly #epochs: ArrivalEpochs;
  readonly #reader: RequestReader;
  readonly #traffic: Traffic;
  #renewal: { readonly offset: number; readonly epoch: number } | null = null;

  constructor(epochs: ArrivalEpochs, reader: RequestReader, traffic: Traffic) {
    this.#epochs = epochs;
    this.#reader = reader;
    this.#traffic = traffic;
  }

  get epoch(): number {
    const offset = this.#firstByteOffset;
    return this.#renewal?.offset === offset ? this.#renewal.epoch : this.#epochs.at(offset);
  }

  /**
   * Keeps a request from becoming late while its body arrives, or a large value could never pass a slow link. As in a
   * lock's queue, a copy that is not late and has no record may count as having just arrived.
   */
  renew(records: RequestRecords): void {
    const { input, protocol } = this.#reader;
    const hasHead = input.scannedBytes > 0;
    if (input.buffer === null || !hasHead || this.epoch !== records.epoch - 1) return;
    const id = protocol.parser.peekRequestId(input.buffer, input.start, input.end);
    if (id !== null && isUndecided(id, records))
      this.#renewal = { offset: this.#firstByteOffset, epoch: records.epoch };
  }

  get #firstByteOffset(): number {
    const { input, protocol } = this.#reader;
    const paddingBytes = input.buffer === null ? 0 : protocol.parser.paddingBytes(input.buffer, input.start, input.end);
    return this.#traffic.receivedBytes - input.length + paddingBytes;
  }
}
