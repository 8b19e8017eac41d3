import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { TemporaryFile } from '../../src/base/temporary-files.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { listChanges, type Selection } from '../../src/replay/changes.ts';
import type { History } from '../../src/replay/history.ts';
import { planUndo } from '../../src/undo/plan.ts';
import { START_MS } from '../kv/harness.ts';
import { RecordedHistory } from './recorded-history.ts';

const directory = mkdtempSync(join(tmpdir(), 'raftkv-changes-'));
afterAll(() => rmSync(directory, { recursive: true }));

/** Sets the keys 1 to 6, one per second. The writes of 3 and 4 are in a gap. */
async function historyWithGap(): Promise<History> {
  const recorded = new RecordedHistory();
  for (let second = 1; second <= 6; second++) {
    recorded.timeMs += 1000;
    recorded.write({ op: Op.set, key: `${second}`, value: 'x' });
    if (second === 4) await recorded.takeBase(directory);
  }
  const { clusterName, clusterId } = recorded;
  const ranges = [
    { firstIndex: 0, firstTimeMs: 0, lastIndex: 5, lastTimeMs: START_MS + 2000 },
    { firstIndex: 7, firstTimeMs: START_MS + 4000, lastIndex: 9, lastTimeMs: START_MS + 6000 },
  ];
  return { clusterName, clusterId, ranges, baseAt: (moment) => recorded.baseAt(moment) };
}

it.each<[Selection, string]>([
  [{}, '1256'],
  [{ sinceMs: START_MS + 2000, untilMs: START_MS + 5000 }, '25'],
  [{ sinceMs: START_MS + 3000 }, '56'],
  [{ untilMs: START_MS + 3000 }, '12'],
])('lists the changes on both sides of a gap for %j', async (selection, expected) => {
  const keys: string[] = [];
  await listChanges(await historyWithGap(), selection, ({ items }) => keys.push(...[...items].map(({ key }) => key)));
  expect(keys.join('')).toBe(expected);
});

it.each<[Selection, string]>([
  [{ sinceMs: START_MS + 1000 }, 'the history has a gap'],
  [{ ids: ['5.0'] }, 'the history has a gap'],
  [{ sinceMs: START_MS + 3000 }, 'outside the restorable range'],
])('does not plan an undo across a gap, which could hide conflicts, for %j', async (selection, message) => {
  const values = new TemporaryFile();
  const planning = planUndo(await historyWithGap(), selection, { force: false, itemBytesMax: 1024, nowMs: 0, values });
  await expect(planning.finally(() => values.close())).rejects.toThrow(message);
});
