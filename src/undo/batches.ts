import { Op } from '../kv/operations/operations.ts';
import type { Change } from '../replay/change-tracer.ts';
import { type Group, needsBase64, TransactionSize, type Write } from './writes.ts';

/**
 * Packs independent groups into one transaction, a batch, in a way that a later undo can take apart again. Otherwise it
 * would take the batch for an application's transaction, and tie unrelated keys together.
 *
 * A batch starts with a marker: two `check`s that repeat the condition of its first command. Keys ascend within a
 * group, and the groups descend by their first keys, so a group ends wherever the next key is smaller:
 *
 *   check x, check x, | cas x | add c, cas y | cas a, check d
 *
 * Archives keep these transactions, so the layout must not change (docs/internals/formats.md).
 */

const MARKER_COMMANDS = 2;
const CONDITIONAL_OPS: readonly Op[] = [Op.check, Op.add, Op.cas, Op.casKeepTtl];

/** Yields batches that fit into a transaction. Keys that need base64 come last, in batches of their own. */
export function* packBatches(groups: readonly Group[], itemBytesMax: number): Generator<Group[]> {
  for (const isBase64 of [false, true]) {
    let batch: Group[] = [];
    let size = new TransactionSize(itemBytesMax, MARKER_COMMANDS);
    for (const group of groups) {
      if (group.some(needsBase64) !== isBase64) continue;
      // A group that leaves no space for the marker is sent alone, and so needs none.
      if (!size.add(group) && batch.length > 0) {
        yield batch;
        batch = [];
        size = new TransactionSize(itemBytesMax, MARKER_COMMANDS);
        size.add(group);
      }
      batch.push(group);
    }
    if (batch.length > 0) yield batch;
  }
}

/** Returns the commands of a batch, in the order to send them. */
export function layOut(batch: readonly Group[]): Write[] {
  const ascending = (a?: Write, b?: Write) => ((a?.key ?? '') < (b?.key ?? '') ? -1 : 1);
  const writes = batch
    .map((group) => group.toSorted(ascending))
    .sort((a, b) => ascending(b[0], a[0]))
    .flat();
  const [first] = writes;
  if (first === undefined || batch.length === 1) return writes;
  return [...Array<Write>(MARKER_COMMANDS).fill({ ...first, action: 'keep' }), ...writes];
}

/** Returns the keys of each group of a batch, or null for any other transaction. */
export function groupsOfBatch(commands: Change['commands']): string[][] | null {
  const first = commands[MARKER_COMMANDS];
  const isMarked = commands.slice(0, MARKER_COMMANDS).every(({ op, key }) => op === Op.check && key === first?.key);
  if (!isMarked || !commands.every(({ op }) => CONDITIONAL_OPS.includes(op))) return null;
  const groups: string[][] = [];
  let previous: string | null = null;
  for (const { key } of commands.slice(MARKER_COMMANDS)) {
    if (previous === null || key < previous) groups.push([key]);
    else groups.at(-1)?.push(key);
    previous = key;
  }
  return groups;
}

/** Whether the undo of version 0.3.0, which had no marker, could have sent this transaction. So can an application. */
export function mayBeUnmarkedBatch(commands: Change['commands']): boolean {
  return commands.every(({ op, key }, i) =>
    op === Op.delete ? commands[i - 1]?.key === key : op === Op.check || op === Op.add || op === Op.cas,
  );
}
