/** Lists one level of the tree that a separator makes of the keys. A *folder* is a key prefix that ends in it. */
import { ASCENDING } from './direction.ts';
import { type KeySelection, type ListingWriter, writeSelectedItems } from './mirror-cursor.ts';
import type { Store } from './store.ts';

export interface FolderWriter extends ListingWriter {
  folder(prefix: Buffer): void;
}

/** Like `writeSelectedItems`, but writes a folder for its first unexpired item, and then seeks past its other keys. */
export function writeItemsAndFolders(
  store: Store,
  selection: KeySelection & { readonly separator?: Buffer },
  from: Buffer,
  timeMs: number,
  writer: FolderWriter,
): Buffer | null {
  const { separator, direction = ASCENDING } = selection;
  if (separator === undefined) return writeSelectedItems(store, selection, from, timeMs, writer);
  let folder: Buffer | undefined;
  const untilFolder: ListingWriter = {
    get isFull() {
      return writer.isFull || folder !== undefined;
    },
    onExpiredItemSkipped: () => writer.onExpiredItemSkipped(),
    item(item) {
      const key = item.segment.bytes.subarray(item.keyOffset, item.valueOffset);
      const at = key.indexOf(separator, selection.key.length);
      if (at === -1) writer.item(item);
      else folder = Buffer.from(key.subarray(0, at + separator.length));
    },
  };
  for (let start: Buffer | null = from; start !== null; folder = undefined) {
    const next = writeSelectedItems(store, selection, start, timeMs, untilFolder);
    if (folder === undefined) return next;
    writer.folder(folder);
    start = direction.keyAfterAllWith(folder);
  }
  return null;
}
