/** The trials of the recipes in docs/guides/locks.md. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, vi } from 'vitest';
import { keyPart, type RaftkvClient, runEveryPeriod, type TransactionContext } from '../../../../src/library/main.ts';
import { freezeWallClock } from '../../../support/frozen-wall-clock.ts';
import { example } from '../../jobs.ts';
import { runScheduler } from '../shown.ts';
import { LARGE_ID, ROOT, type Table } from '../trial.ts';
import {
  captureErrors,
  captureWarnings,
  fill,
  MANY,
  NAMES,
  outlastHolder,
  runUntil,
  times,
  valuesOf,
} from './support.ts';

type Holder = Pick<RaftkvClient, 'transact'>;

const DAY_MS = 86_400_000;
const RESERVATION = 'reservation:staging';
const LOCK_LOST = { code: 'LOCK_LOST' };
const GUIDE = readFileSync(join(ROOT, 'docs/guides/locks.md'), 'utf8');

/** Runs the part of the guide that matches `pattern`, and then `rest`. */
function runFromGuide(pattern: RegExp, scope: object, rest = '') {
  const [code] = pattern.exec(GUIDE) ?? expect.unreachable(`the guide has no ${pattern}`);
  return new Function(...Object.keys(scope), `return (async () => { ${code}\n${rest} })()`)(...Object.values(scope));
}

const cancel = (store: RaftkvClient, owner: string) =>
  runFromGuide(/^async function cancel[\s\S]*?^}/m, { store, key: RESERVATION, owner }, 'return cancel(owner)');

const count = (holder: Holder) => holder.transact(({ incr }) => incr('runs'));

/** Counts correctly only under a lock. */
const countUnsafely = async (store: RaftkvClient) => store.set('runs', `${Number(await store.get('runs')) + 1}`);

/** Leads for this many jobs. */
function schedule(store: RaftkvClient, job: (leadership: Holder) => Promise<unknown>, jobCount = 1) {
  const stop = new AbortController();
  let left = jobCount;
  return runScheduler(store, (leadership: Holder) => job(leadership).then(() => --left || stop.abort()), stop.signal);
}

/** Stops the clock, and leaves this many daily runs of `name` due. */
function missDays(store: RaftkvClient, name: string | number | bigint, days: number) {
  if (!vi.isMockFunction(Date.now)) freezeWallClock();
  return store.set(`cron:${keyPart(name)}`, `${Date.now() - days * DAY_MS}`);
}

const report = (transaction: TransactionContext, date: Date) => transaction.incr(`report:${date.getTime()}`);
const reportDaily = (store: RaftkvClient, signal: AbortSignal, job = report) =>
  runEveryPeriod(store, 'report', { periodMs: DAY_MS, signal, onError() {} }, job);

/** Runs the guide's program for invoices, until one night's jobs have finished. */
async function invoice(store: RaftkvClient, buildInvoice: (customer: unknown) => unknown = (customer) => customer) {
  const program = /^async function invoicePage[\s\S]*?^]\);/m;
  const isFinished = async () =>
    Number(await store.get('cron:invoices')) > Date.now() - DAY_MS && (await store.list('jobs:')).size === 0;
  await runUntil(
    (signal) => runFromGuide(program, { ...example, runEveryPeriod, store, signal, buildInvoice }),
    isFinished,
    true,
  );
}

export const LOCKS: Table = {
  'docs/guides/locks.md#leader-election': {
    repeats: 'It serves no request. recipes.gate.test.ts starts it on two clients at once.',
    async expires({ store, newClient, pass }) {
      await schedule(store, async (leadership) => {
        pass(11);
        await schedule(newClient(), count);
        await expect(count(leadership)).rejects.toMatchObject(LOCK_LOST);
      });
      expect(await store.get('runs')).toBe('1');
    },
    async grows({ store, newClient }) {
      await Promise.all(times(20, () => schedule(newClient(), () => countUnsafely(store), 5)));
      expect(await store.get('runs')).toBe('100');
    },
    inputs: 'It takes only a function and a signal.',
  },
  'raftkv runEveryPeriod': {
    async repeats({ store, repeat }) {
      await missDays(store, 'report', 1);
      const read = () => valuesOf(store, 'report:');
      await repeat((client) => runUntil((signal) => reportDaily(client, signal), read, ['1']));
      expect(await read()).toEqual(['1']);
    },
    async expires({ store, newClient, pass }) {
      await missDays(store, 'report', 1);
      const read = () => valuesOf(store, 'report:');
      let wasOvertaken = false;
      const overtaken: typeof report = async (transaction, date) => {
        pass(11);
        await runUntil((signal) => reportDaily(newClient(), signal), read, ['1']);
        wasOvertaken = true;
        return report(transaction, date);
      };
      await runUntil(
        (signal) => reportDaily(store, signal, overtaken),
        () => wasOvertaken,
        true,
      );
      expect(await read()).toEqual(['1']);
    },
    async grows({ store }) {
      await missDays(store, 'report', 100);
      await runUntil(
        (signal) => reportDaily(store, signal),
        () => valuesOf(store, 'report:'),
        Array(100).fill('1'),
      );
    },
    async inputs({ store }) {
      for (const periodMs of [-1, 0, 3_600_000 / 7, LARGE_ID, Infinity, undefined])
        await expect(runEveryPeriod(store, 'report', { periodMs: periodMs as number }, report)).rejects.toMatchObject({
          code: 'REQUEST_INVALID',
        });
      for (const name of NAMES) await missDays(store, name, 1);
      const job = ({ sum }: TransactionContext) => sum('runs', 1);
      const runAll = (signal: AbortSignal) =>
        Promise.all([...NAMES, ...NAMES].map((name) => runEveryPeriod(store, name, { periodMs: DAY_MS, signal }, job)));
      await runUntil(runAll, () => store.get('runs'), `${NAMES.length}`);
      expect(await store.get('runs')).toBe(`${NAMES.length}`);
    },
  },
  'docs/guides/locks.md invoicePage': {
    async repeats({ store, repeat, pass }) {
      await Promise.all([fill(store, 'customer:', 250), missDays(store, 'invoices', 1)]);
      captureErrors();
      captureWarnings();
      await repeat((client) => invoice(client).catch(outlastHolder(pass)));
      expect(await valuesOf(store, 'invoice:')).toHaveLength(250);
    },
    expires: 'It relies only on the locks of work and runEveryPeriod, whose trials let them expire.',
    async grows({ store }) {
      await Promise.all([fill(store, 'customer:'), missDays(store, 'invoices', 1)]);
      const buildInvoice = vi.fn((customer) => customer);
      await invoice(store, buildInvoice);
      expect((await valuesOf(store, 'invoice:')).sort()).toEqual(times(MANY, String).sort());
      expect(buildInvoice).toHaveBeenCalledTimes(MANY);
    },
    async inputs({ store }) {
      await missDays(store, 'invoices', 1);
      for (const id of NAMES) await store.setJson(`customer:${keyPart(id)}`, { id });
      await invoice(store);
      expect(await valuesOf(store, 'invoice:')).toEqual(await valuesOf(store, 'customer:'));
    },
  },
  'docs/guides/locks.md cancel': {
    async repeats({ store, repeat }) {
      await store.set(RESERVATION, 'ada');
      const results = await repeat((client) => cancel(client, 'ada'));
      expect(results.filter(Boolean)).toHaveLength(results.length - 1);
      expect(await store.get(RESERVATION)).toBeNull();
    },
    async expires({ store, pass }) {
      await store.set(RESERVATION, 'ada', { ttlSeconds: 10 });
      const getItem = async (key: string) => {
        const item = await store.getItem(key);
        pass(11);
        await store.add(RESERVATION, 'grace');
        return item;
      };
      expect(await cancel({ ...store, getItem }, 'ada')).toBe(false);
      expect(await store.get(RESERVATION)).toBe('grace');
    },
    grows: 'It reads and deletes one name.',
    async inputs({ store }) {
      for (const owner of NAMES.map(String)) {
        await store.set(RESERVATION, owner);
        expect([await cancel(store, `${owner} `), await cancel(store, owner)]).toEqual([false, true]);
      }
    },
  },
};
