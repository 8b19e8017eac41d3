import { formatItem, type PortableItem } from '../../files/export-format.ts';
import { LineSorter, type SortedRecord } from '../../files/line-sorter.ts';

/** The text of a record that stands for a deleted item. */
const DELETED_ITEM_TEXT = '';

/** Where a source puts the items that it reads. */
export interface ItemSink {
  /** Only keys that start with this latin1 string are exported. */
  readonly prefix: string;
  readonly items: ExportedItems;
  readonly onProgress: () => void;
}

/** Collects the items of an export in any order, in bounded memory. The last change to a key wins. */
export class ExportedItems {
  readonly #sorter = new LineSorter();
  /** The number of items received, including those that were replaced later. Read-only for callers. */
  receivedCount = 0;

  set(item: PortableItem): void {
    this.receivedCount++;
    this.#sorter.add(item.key, Buffer.from(formatItem(item)).toString('latin1'));
  }

  delete(key: string): void {
    this.#sorter.add(key, DELETED_ITEM_TEXT);
  }

  /** Discards all items, and releases the temporary files. */
  clear(): void {
    this.receivedCount = 0;
    this.#sorter.clear();
  }

  /** Yields the lines in key order, as latin1 strings without line breaks. */
  *lines(): Generator<string, void> {
    let last: SortedRecord = { key: '', text: DELETED_ITEM_TEXT };
    for (const record of this.#sorter.read()) {
      if (record.key !== last.key && last.text !== DELETED_ITEM_TEXT) yield last.text;
      last = record;
    }
    if (last.text !== DELETED_ITEM_TEXT) yield last.text;
  }
}
