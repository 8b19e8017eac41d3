import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { Op } from '../../src/kv/operations/operations.ts';
import { replay } from '../../src/replay/replay.ts';
import { START_MS } from '../kv/harness.ts';
import { RecordedHistory } from './recorded-history.ts';

const directory = mkdtempSync(join(tmpdir(), 'raftkv-replay-'));
afterAll(() => rmSync(directory, { recursive: true }));

/** Sets `k` to 1, 2, … 6 in entries 4 to 9, one second apart, with a base after the third write. */
async function counting(): Promise<{ history: RecordedHistory; digests: Map<number, string> }> {
  const history = new RecordedHistory();
  const digests = new Map<number, string>();
  for (let value = 1; value <= 6; value++) {
    history.timeMs += 1000;
    digests.set(history.write({ op: Op.set, key: 'k', value: `${value}` }), history.machine.hash());
    if (value === 3) await history.takeBase(directory);
  }
  return { history, digests };
}

describe('replay', () => {
  it('reproduces the state digest at every index', async () => {
    const { history, digests } = await counting();
    for (const [index, digest] of digests) expect((await replay(history, { index })).stateMachine.hash()).toBe(digest);
  });

  it.each([
    [999, undefined],
    [1000, '1'],
    [2999, '2'],
    [3000, '3'],
    [4500, '4'],
    [6000, '6'],
  ])('includes exactly the entries stamped up to %i ms', async (ms, value) => {
    const { history } = await counting();
    expect((await replay(history, { timeMs: START_MS + ms })).stateMachine.get('k')?.value).toBe(value);
  });

  it('rejects a moment outside the restorable range, and reports the range', async () => {
    const { history } = await counting();
    history.bases.shift();
    for (const moment of [{ index: 5 }, { index: 10 }, { timeMs: START_MS + 2999 }, { timeMs: START_MS + 6001 }]) {
      await expect(replay(history, moment)).rejects.toMatchObject({
        message: expect.stringContaining('outside the restorable range'),
        remedy: expect.stringContaining('(entries 6 to 9)'),
      });
    }
  });

  it('rejects a log with a missing, altered or truncated entry', async () => {
    const missing = (await counting()).history;
    missing.log.splice(7, 1);
    await expect(replay(missing, { index: 9 })).rejects.toThrow('entry 9 follows entry 7');

    const altered = (await counting()).history;
    const entry = altered.log[7];
    if (entry) altered.log[7] = { ...entry, bytes: Buffer.concat([entry.bytes.subarray(0, -1), Buffer.from('x')]) };
    await expect(replay(altered, { index: 9 })).rejects.toThrow('entry 9 does not match the digest of entry 8');

    const truncated = (await counting()).history;
    truncated.log.pop();
    await expect(replay(truncated, { timeMs: truncated.timeMs })).rejects.toThrow('the log ends at entry 8');
  });

  it('rejects a base or a log from another cluster id', async () => {
    const { history } = await counting();
    history.clusterId = 'f'.repeat(32);
    await expect(replay(history, { index: 9 })).rejects.toMatchObject({ code: 'WRONG_CLUSTER' });
    await expect(replay(history, { index: 4 })).rejects.toMatchObject({ code: 'WRONG_CLUSTER' });
  });
});
