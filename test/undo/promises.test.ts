import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Op } from '../../src/kv/operations/operations.ts';
import type { ItemState } from '../../src/replay/change-tracer.ts';
import type { Selection } from '../../src/replay/changes.ts';
import { transactionOf } from '../kv/harness.ts';
import { Random } from '../support/random.ts';
import { SWEEP_STRIDE } from '../support/sweep.ts';
import { changedKeys, ObservedCluster, type Step, show, writesOf } from './observed-cluster.ts';
import { KEYS, LOCK_KEY, randomActivity, randomPrefix, randomRound, randomSelection } from './random-activity.ts';

/** The promises of docs/guides/undo.md, judged by what clients sent and could read. Nothing here predicts a plan. */

/** The quick sample is smaller than the usual tenth, because each history takes several replays. */
const HISTORIES = SWEEP_STRIDE === 1 ? 2000 : 100;
const SWEEP_TIMEOUT_MS = 900_000;
let directory: string;
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), 'raftkv-undo-'));
});
afterAll(() => rmSync(directory, { recursive: true }));

/** @param check returns whether the undo wrote anything, because doing nothing would keep most promises */
function property(name: string, check: (cluster: ObservedCluster) => Promise<boolean>): void {
  it(name, { tags: 'long', timeout: SWEEP_TIMEOUT_MS }, async () => {
    let effective = 0;
    for (let seed = 1; seed <= HISTORIES; seed++) {
      const hasWritten = await check(new ObservedCluster(new Random(seed))).catch((cause: unknown) => {
        throw new Error(`seed ${seed}: ${cause}`, { cause });
      });
      if (hasWritten) effective++;
    }
    expect(effective).toBeGreaterThan(HISTORIES / 5);
  });
}

/** Returns how the step wrote the key from its client's point of view, or null if it did not. */
function effectOn(key: string, step: Step): 'write' | 'touch' | null {
  if (step.op === Op.flushAll) return 'write';
  const op = writesOf(step).find((write) => write.key === key)?.op;
  if (op === undefined) return null;
  const [before, after] = [step.before.get(key), step.after.get(key)];
  const isAcknowledged = ['stored', 'deleted', 'touched', 'number', 'value', 'committed'].includes(step.code);
  const isAlreadyGone = (op === Op.delete || op === Op.metaDelete) && step.code === 'notFound';
  if (isDeepStrictEqual(before, after) && (step.purpose === 'read' || !(isAcknowledged || isAlreadyGone))) return null;
  return before && after && (op === Op.touch || op === Op.getAndTouch || op === Op.metaGet) ? 'touch' : 'write';
}

function isSelected(key: string, step: Step, { ids, user, sinceMs = 0, untilMs = step.timeMs }: Selection): boolean {
  if (ids !== undefined) return ids.includes(step.id);
  const isConditionalTouch =
    step.op === Op.transaction && writesOf(step).length === 1 && effectOn(key, step) === 'touch';
  const isRenewal =
    isConditionalTouch && Number(step.after.get(key)?.expiresAtMs) >= Number(step.before.get(key)?.expiresAtMs);
  return !isRenewal && step.timeMs >= sinceMs && step.timeMs <= untilMs && (user === undefined || user === step.author);
}

/** Returns the item that the unselected writes left, and whether one of them followed a selected write. */
function withoutSelection(key: string, steps: readonly Step[], selection: Selection, nowMs: number) {
  let item: ItemState | undefined = steps[0]?.before.get(key);
  let [hasSelected, isContested] = [false, false];
  for (const step of steps) {
    const [effect, after] = [effectOn(key, step), step.after.get(key)];
    if (effect === null) continue;
    if (isSelected(key, step, selection)) hasSelected = true;
    else {
      item = effect === 'touch' && item && after ? { ...item, expiresAtMs: after.expiresAtMs } : after;
      isContested ||= hasSelected;
    }
  }
  return { wanted: show(item && item.expiresAtMs > nowMs ? item : undefined), isContested };
}

/** Returns the keys, and all that the application's transactions connect to them. */
function tiedTo(keys: readonly string[], steps: readonly Step[]): string[] {
  const transactions = steps
    .filter(({ code, purpose }) => code === 'committed' && purpose !== 'undo')
    .map((step) => writesOf(step).map(({ key }) => key));
  const tied = new Set(keys);
  for (const key of tied) for (const other of transactions.filter((each) => each.includes(key)).flat()) tied.add(other);
  return [...tied];
}

const keysOf = ({ prefix = '' }: Selection) => KEYS.filter((key) => key.startsWith(prefix));

property('keeps the effect of every unselected write, and reverts or reports the selected ones', async (cluster) => {
  await randomActivity(cluster, directory);
  const [selection, steps, before] = [randomSelection(cluster), [...cluster.steps], cluster.store];
  const { conflicts, skipped, groups } = await cluster.undo(selection);
  for (const key of steps.length === 0 ? [] : keysOf(selection)) {
    const { wanted, isContested } = withoutSelection(key, steps, selection, cluster.history.timeMs);
    const mayRemain = isContested || [...conflicts, ...skipped].some((left) => left.key === key);
    expect(mayRemain ? [wanted, show(before.get(key))] : [wanted], key).toContain(show(cluster.store.get(key)));
  }
  return groups.length > 0;
});

property('keeps a write or touch that arrives between the plan and its writes', async (cluster) => {
  await randomActivity(cluster, directory);
  const { random } = cluster;
  const keys = KEYS.filter((key) => cluster.store.has(key) && random.chance(0.5));
  const meanwhile = () => {
    for (const key of keys)
      cluster.send({ ...random.pick([{ op: Op.touch }, { op: Op.set, value: '1' }]), key, exptime: 500 });
  };
  const { groups } = await cluster.undo(randomSelection(cluster), { meanwhile, force: random.chance(0.5) });
  for (const key of keys) expect(cluster.store.get(key)?.expiresAtMs, key).toBe(cluster.history.timeMs + 500_000);
  return groups.length > 0;
});

const ACCOUNTS = ['a:alice', 'b:bob', 'a:carol', 'b:dave', 'b:erin', 'a:frank'];

property('preserves the total of all accounts, whichever transfers it undoes', async (cluster) => {
  const { random } = cluster;
  const balanceOf = (key: string) => Number(cluster.store.get(key)?.value);
  const credit = (key: string, amount: number) => ({
    op: random.pick([Op.cas, Op.set]),
    key,
    value: `${balanceOf(key) + amount}`,
    arg: cluster.casOf(key),
  });
  for (const key of ACCOUNTS) cluster.send({ op: Op.set, key, value: '0' });
  let [total, hasWritten] = [0, false];
  for (let rounds = 12; rounds > 0; rounds--) {
    await randomRound(cluster, directory, false);
    const [from, to] = [random.pick(ACCOUNTS), random.pick(ACCOUNTS)];
    if (from === to) {
      cluster.send(credit(to, 10));
      total += 10;
    } else cluster.send({ ...transactionOf([credit(from, -10), credit(to, 10)]), purpose: 'transfer' });
    // The undo of a transfer is a transfer too.
    const transfers = cluster.steps.filter(({ purpose }) => purpose === 'transfer' || purpose === 'undo');
    const ids = transfers.slice(-random.below(5)).flatMap(({ id }) => (random.chance(0.7) ? [id] : []));
    if (ids.length === 0 || random.chance(0.6)) continue;
    const { groups } = await cluster.undo({ ids, prefix: random.chance(0.3) ? randomPrefix(random) : undefined });
    hasWritten ||= groups.length > 0;
    expect(ACCOUNTS.reduce((sum, key) => sum + balanceOf(key), 0)).toBe(total);
  }
  return hasWritten;
});

property("ties keys together only through an application's transactions", async (cluster) => {
  await randomActivity(cluster, directory);
  const selection = { ...randomSelection(cluster), prefix: randomPrefix(cluster.random) };
  const [steps, before] = [[...cluster.steps], cluster.store];
  const { conflicts, skipped, groups } = await cluster.undo(selection, { force: cluster.random.chance(0.3) });
  const affected = [...changedKeys(before, cluster.store), ...[...conflicts, ...skipped].map(({ key }) => key)];
  for (const key of affected) expect([LOCK_KEY, ...tiedTo(keysOf(selection), steps)]).toContain(key);
  for (const { key, cause } of conflicts) {
    expect(tiedTo([key], steps)).toContain(cause.key);
    expect(
      steps.some((step) => step.id === cause.id && effectOn(cause.key, step) !== null),
      cause.id,
    ).toBe(true);
  }
  return groups.length > 0;
});

/** Around the sizes at which one or two commands per key fill a transaction. */
const LARGE_SIZES = [500, 501, 998, 999, 1000, 1001, 2100];

/** Stores many items and then loses them, in a flush or in one transaction. Returns the selection of that mistake. */
function loseManyItems({ history, random }: ObservedCluster): Selection {
  const keys = Array.from({ length: random.pick(LARGE_SIZES) }, (_, i) => `many:${i}`);
  history.machine.beforeCommand = null;
  history.write(...keys.map((key) => ({ op: Op.set, key, value: '1' })));
  const deletes = transactionOf(keys.slice(0, 1000).map((key) => ({ op: Op.delete, key })));
  return { ids: [`${history.write(random.pick([deletes, { op: Op.flushAll }]))}.0`] };
}

property('returns to the state before an undo by undoing it, at any size', async (cluster) => {
  const { random } = cluster;
  await randomActivity(cluster, directory);
  const selection = random.chance(0.04) ? loseManyItems(cluster) : randomSelection(cluster);
  const before = cluster.store;
  const first = await cluster.undo(selection, { force: random.chance(0.3) });
  const after = cluster.store;
  const second = await cluster.undo({ user: first.user });
  expect(changedKeys(before, cluster.store)).toEqual([]);
  await cluster.undo({ user: second.user });
  expect(changedKeys(after, cluster.store)).toEqual([]);
  return first.groups.length > 0;
});

property('never writes a lock, and writes nothing when it runs again on the same changes', async (cluster) => {
  await randomActivity(cluster, directory);
  const selection = { ...randomSelection(cluster), lastIndex: cluster.history.log.length };
  const [lock, force] = [cluster.store.get(LOCK_KEY), cluster.random.chance(0.3)];
  const { groups } = await cluster.undo(selection, { force });
  expect(cluster.store.get(LOCK_KEY)).toEqual(lock);
  expect((await cluster.undo(selection, { force })).groups).toEqual([]);
  return groups.length > 0;
});
