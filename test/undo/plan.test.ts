import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, describe, expect, it, vi } from 'vitest';
import { TemporaryFile } from '../../src/base/temporary-files.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { exptimeOf } from '../../src/undo/writes.ts';
import { type Command, START_MS, transactionOf } from '../kv/harness.ts';
import { RecordedHistory } from '../replay/recorded-history.ts';
import { TMPDIR_VARIABLE } from '../support/platform.ts';
import { undoIn } from './undo-in-history.ts';

const directory = mkdtempSync(join(tmpdir(), 'raftkv-undo-'));
afterAll(() => rmSync(directory, { recursive: true }));
afterEach(() => {
  vi.unstubAllEnvs();
});

const set = (key: string, value: string, exptime = 0): Command => ({ op: Op.set, key, value, exptime });
const valuesOf = ({ machine }: RecordedHistory) =>
  Object.fromEntries([...machine.entries()].map(([key, { value }]) => [key, value]));

describe('planUndo', () => {
  it('names the later change that causes a conflict, also for the other keys of a transaction', async () => {
    const history = new RecordedHistory();
    const mistake = history.write(transactionOf([set('a', 'bad'), set('b', 'bad')]));
    history.timeMs += 5;
    const later = history.write(set('c', 'unrelated'), { op: Op.append, key: 'b', value: '!' });
    const cause = { id: `${later}.1`, key: 'b', operation: 'append', timeMs: START_MS + 5, user: null };
    expect((await undoIn(history, { ids: [`${mistake}.0`] })).conflicts).toEqual([
      { key: 'a', cause },
      { key: 'b', cause },
    ]);
    expect(await undoIn(history, { ids: [`${mistake}.0`] }, { force: true })).toMatchObject({
      forced: 2,
      conflicts: [],
    });
    expect(valuesOf(history)).toEqual({ c: 'unrelated' });
  });

  it('restores a value despite a touch in a later transaction, but not despite a set that only changes the TTL', async () => {
    const history = new RecordedHistory();
    history.write(set('a', 'good'), set('b', 'good'));
    history.timeMs++;
    history.write(set('a', 'bad'), set('b', 'bad'));
    history.timeMs++;
    history.write(transactionOf([{ op: Op.touch, key: 'a', exptime: 60 }, set('b', 'bad', 60)]));
    await undoIn(history, { sinceMs: START_MS + 1, untilMs: START_MS + 1 });
    expect(valuesOf(history)).toEqual({ a: 'good', b: 'bad' });
  });

  it('skips a group that needs more commands than a transaction allows, and restores the rest', async () => {
    const history = new RecordedHistory();
    const creating = (prefix: string, length: number) =>
      transactionOf(Array.from({ length }, (_, i) => set(`${prefix}${i}`, 'x')));
    history.write(creating('fits', 1000), creating('large', 1000), transactionOf([set('large0', 'y'), set('z', 'y')]));
    const { skipped } = await undoIn(history, { sinceMs: START_MS });
    expect(skipped).toHaveLength(1001);
    expect(skipped[0]).toEqual({ key: 'large0', reason: 'tooLarge' });
    expect(history.machine.items).toBe(1001);
    await undoIn(history, { sinceMs: START_MS }, { splitTransactions: true });
    expect(history.machine.items).toBe(0);
  });

  it('skips an item that exceeds the current item size limit, and a transaction with a space in a key', async () => {
    const history = new RecordedHistory();
    history.write(set('large', 'x'.repeat(2000)));
    history.timeMs++;
    history.itemBytesMax = 1024;
    history.write({ op: Op.delete, key: 'large' }, transactionOf([set('a b', '1'), set('c', '1')]));
    expect((await undoIn(history, { sinceMs: history.timeMs })).skipped).toEqual([
      { key: 'large', reason: 'tooLarge' },
      { key: 'a b', reason: 'unsupportedKey' },
      { key: 'c', reason: 'unsupportedKey' },
    ]);
  });

  it('leaves out items that have expired while the cluster was idle', async () => {
    const history = new RecordedHistory();
    const index = history.write(set('short', 'x', 10), set('long', 'x', 100), { op: Op.flushAll });
    history.timeMs += 10_000;
    expect(await undoIn(history, { ids: [`${index}.2`] })).toMatchObject({ expired: 1 });
    expect(valuesOf(history)).toEqual({ long: 'x' });
  });

  it('reports a pending flush, and undoes it under the id of its command once it has fired', async () => {
    const history = new RecordedHistory();
    const index = history.write(set('a', '1'), { op: Op.flushAll, arg: 5n });
    expect(await undoIn(history, { prefix: 'none' })).toMatchObject({ flushAtMs: START_MS + 5000 });
    await expect(undoIn(history, { ids: [`${index}.1`] })).rejects.toMatchObject({ code: 'HISTORY_UNAVAILABLE' });
    history.write(set('b', '2'));
    history.advance(5000);
    await undoIn(history, { ids: [`${index}.1`] });
    expect(valuesOf(history)).toEqual({ a: '1', b: '2' });
  });

  it('undoes a delayed flush whose command is older than the history', async () => {
    const history = new RecordedHistory();
    history.write(set('a', '1'), { op: Op.flushAll, arg: 5n });
    await history.takeBase(directory);
    history.bases.shift();
    history.advance(5000);
    await undoIn(history, { ids: [`${history.log.length}.flush`] });
    expect(valuesOf(history)).toEqual({ a: '1' });
  });

  it('refuses a selection that starts before the history', async () => {
    const history = new RecordedHistory();
    const index = history.write(set('a', '1'));
    await history.takeBase(directory);
    history.bases.shift();
    history.advance(1000);
    for (const selection of [{ sinceMs: START_MS - 1 }, { ids: [`${index}.0`] }])
      await expect(undoIn(history, selection)).rejects.toMatchObject({ code: 'HISTORY_UNAVAILABLE' });
  });

  it.each([
    ['a touch', { op: Op.touch, key: 'session', exptime: 3600 }],
    ['a gat', { op: Op.getAndTouch, key: 'session', exptime: 3600 }],
  ])('restores the value of a session with the TTL that %s has given it since', async (_, renewal) => {
    const history = new RecordedHistory();
    const index = history.write(set('session', 'good', 2), set('session', 'bad', 2), renewal);
    history.advance(3000);
    await undoIn(history, { ids: [`${index}.1`] });
    expect(history.machine.get('session')).toMatchObject({ value: 'good', expiresAtMs: START_MS + 3_600_000 });
  });

  it('does not revive a token that its owner has let expire', async () => {
    const history = new RecordedHistory();
    const index = history.write(set('token', 'good'), set('token', 'bad'), { op: Op.touch, key: 'token', exptime: 1 });
    history.advance(2000);
    await undoIn(history, { ids: [`${index}.1`] });
    expect(valuesOf(history)).toEqual({});
  });

  it('reverts the renewal of a hold only if it is selected by id', async () => {
    const history = new RecordedHistory();
    history.write(set('hold', 'x', 3));
    history.advance(2000);
    const check = { op: Op.check, key: 'hold', arg: BigInt(history.machine.casCounter) };
    const index = history.write(transactionOf([check, { op: Op.touch, key: 'hold', exptime: 3 }]));
    history.advance(2000);
    await undoIn(history, { sinceMs: START_MS + 1 });
    expect(valuesOf(history)).toEqual({ hold: 'x' });
    await undoIn(history, { ids: [`${index}.0`] });
    expect(valuesOf(history)).toEqual({});
  });

  describe('with a renewal that several ephemeral keys share', () => {
    const HELD = ['config:held', 'workers:1', 'workers:2'];

    /** Holds the keys and overwrites `config:a`. The first renewal is the only change that keeps the keys alive. */
    function holdAndRenew(beforeRenewal: readonly Command[] = []) {
      const history = new RecordedHistory();
      history.write(set('config:a', 'good'), ...HELD.map((key) => set(key, 'held', 3)), ...beforeRenewal);
      const casValues = () => HELD.map((key) => history.machine.get(key)?.cas);
      const held = casValues();
      history.advance(2000);
      history.write(set('config:a', 'bad'));
      const pairs = HELD.flatMap((key, i) => [
        { op: Op.check, key, arg: BigInt(held[i] ?? 0) },
        { op: Op.touch, key, exptime: 3 },
      ]);
      const renewalId = `${history.write(transactionOf(pairs))}.0`;
      history.advance(2000);
      return { history, renewalId, held, casValues };
    }

    it.each([undefined, 'config:'])('reverts only the mistake (prefix: %s)', async (prefix) => {
      const { history, held, casValues } = holdAndRenew();
      expect(await undoIn(history, { prefix, sinceMs: START_MS + 1 })).toMatchObject({ changes: 1, conflicts: [] });
      expect(valuesOf(history)['config:a']).toBe('good');
      expect(casValues()).toEqual(held);
    });

    it('reverts only the TTL that it has shortened, as if each key had been touched alone', async () => {
      const { history, held, casValues } = holdAndRenew([{ op: Op.touch, key: 'workers:2', exptime: 3600 }]);
      await undoIn(history, { sinceMs: START_MS + 1 });
      expect(casValues().slice(0, 2)).toEqual(held.slice(0, 2));
      expect(history.machine.get('workers:2')?.expiresAtMs).toBe(START_MS + 3_600_000);
    });

    it('stays within the prefix, even with force', async () => {
      const { history } = holdAndRenew();
      await undoIn(history, { prefix: 'config:', sinceMs: START_MS + 1 }, { force: true });
      expect(valuesOf(history)).toEqual({ 'config:a': 'good', 'workers:1': 'held', 'workers:2': 'held' });
    });

    it('reverts it as a whole transaction if it is named', async () => {
      const { history, renewalId } = holdAndRenew();
      await undoIn(history, { prefix: 'config:', ids: [renewalId] });
      expect(valuesOf(history)).toEqual({ 'config:a': 'bad' });
    });
  });

  it.each([
    ['only shortens TTLs', { op: Op.touch, key: 'b', exptime: 10 }, 10],
    ['also removes an item', { op: Op.touch, key: 'b', exptime: -1 }, 600],
    ['also stores a value', set('b', 'bad'), 600],
  ])('reverts a transaction of conditional writes that %s', async (_, second, firstTtl) => {
    const history = new RecordedHistory();
    history.write(set('a', 'good', 60), set('b', 'good', 60));
    const check = (key: string) => ({ op: Op.check, key, arg: BigInt(history.machine.get(key)?.cas ?? 0) });
    const sinceMs = ++history.timeMs;
    history.write(transactionOf([check('a'), { op: Op.touch, key: 'a', exptime: firstTtl }, check('b'), second]));
    await undoIn(history, { prefix: 'a', sinceMs });
    for (const key of ['a', 'b'])
      expect(history.machine.get(key)).toMatchObject({ value: 'good', expiresAtMs: START_MS + 60_000 });
  });

  it('includes a repeated write in the span, so that selecting the span finds no conflict', async () => {
    const history = new RecordedHistory();
    history.write(set('a', 'bad'));
    history.timeMs += 5;
    history.write(set('a', 'bad'));
    expect((await undoIn(history, { prefix: 'a' })).span).toEqual({ firstMs: START_MS, lastMs: START_MS + 5 });
  });

  it('does not follow an undo made by 0.3.0 out of the prefix, and can split it', async () => {
    const history = new RecordedHistory();
    const items = [set('config:a', 'good'), set('orders:1', 'paid')];
    history.write(...items);
    const selection = { prefix: 'config:', sinceMs: ++history.timeMs };
    const oldUndo = transactionOf(items.map((item) => ({ ...item, op: Op.add })));
    history.write({ op: Op.flushAll }, oldUndo, set('config:a', 'bad'));
    expect((await undoIn(history, selection)).skipped).toContainEqual({ key: 'orders:1', reason: 'possibleUndo' });
    expect((await undoIn(history, { prefix: 'config:' })).groups).toEqual([]);
    await undoIn(history, selection, { splitTransactions: true });
    expect(valuesOf(history)).toEqual({ 'config:a': 'good', 'orders:1': 'paid' });
  });

  it.each([
    ['old', 'new'],
    ['old', 'new '],
    ['old ', 'new'],
  ])('restores %j keys in a store that %j keys have filled', async (old, added) => {
    const history = Object.assign(new RecordedHistory(), { itemBytesMax: 60_000, storeBytesMax: 400_000 });
    const items = (prefix: string) => Array.from({ length: 7 }, (_, i) => set(`${prefix}${i}`, 'x'.repeat(50_000)));
    history.write(...items(old));
    const before = valuesOf(history);
    history.timeMs++;
    history.write({ op: Op.flushAll }, ...items(added));
    await undoIn(history, { sinceMs: history.timeMs });
    expect(valuesOf(history)).toEqual(before);
  });
});

it('rounds expiration times up, past the range that the text protocol reads as negative', () => {
  const times = [Number.POSITIVE_INFINITY, START_MS, START_MS + 1, (2 ** 32 - 1) * 1000, 2 ** 33 * 1000];
  expect(times.map(exptimeOf)).toEqual([0, START_MS / 1000, START_MS / 1000 + 1, 2 ** 32, 2 ** 33]);
});

it('explains an unusable temporary directory', () => {
  vi.stubEnv(TMPDIR_VARIABLE, join(directory, 'missing'));
  expect(() => new TemporaryFile()).toThrow(
    expect.objectContaining({ remedy: expect.stringContaining(TMPDIR_VARIABLE) }),
  );
});
