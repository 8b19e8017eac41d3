import { Op } from '../../src/kv/operations/operations.ts';
import type { Selection } from '../../src/replay/changes.ts';
import { type Plan, planUndo } from '../../src/undo/plan.ts';
import { SpillFile } from '../../src/undo/spill-file.ts';
import type { Write } from '../../src/undo/writes.ts';
import { type Command, transactionOf } from '../kv/harness.ts';
import type { RecordedHistory } from '../replay/recorded-history.ts';

/** Plans an undo, and appends each group of its conditional writes to the history as a transaction. */
export async function undoIn(history: RecordedHistory, selection: Selection, force = false): Promise<Plan> {
  const values = new SpillFile();
  try {
    const { itemBytesMax, timeMs: nowMs } = history;
    const plan = await planUndo(history, selection, { force, values, itemBytesMax, nowMs });
    for (const group of plan.groups) history.write(transactionOf(group.flatMap((write) => commandsOf(write, values))));
    return plan;
  } finally {
    values.close();
  }
}

function commandsOf({ key, cas, action }: Write, values: SpillFile): Command[] {
  const check = { op: Op.check, key, arg: BigInt(cas ?? 0) };
  if (action === 'keep') return [check];
  if (action === 'delete') return [check, { op: Op.delete, key }];
  const { valueOffset, valueBytes, flags, exptime } = action;
  const value = values.read(valueOffset, valueBytes);
  return [{ op: cas === null ? Op.add : Op.cas, key, value, flags, exptime, arg: check.arg }];
}
