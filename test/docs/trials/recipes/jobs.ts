/** The trials of examples/jobs.js. */
import { expect } from 'vitest';
import { type RaftkvClient, runOnce, type TransactionContext } from '../../../../src/library/main.ts';
import { example, type Handler } from '../../jobs.ts';
import { LARGE_ID, type Table, USER_TEXT } from '../trial.ts';
import { MANY, NAMES, outlastHolder, runUntil, times, valuesOf } from './support.ts';

const { enqueue, deadJobs, revive, work } = example;

const QUEUES = NAMES.map(String);
const FAIL_AT_ONCE = { attemptsMax: 1, onError: () => {} };

const add = (store: RaftkvClient, queue: string, data: unknown, delayMs = 0) =>
  store.transact(async (transaction) => enqueue(transaction, queue, data, { delayMs }));
const count: Handler = ({ sum }) => sum('runs', 1);

async function deadOf(store: RaftkvClient, queue: string) {
  const jobs = [];
  for await (const job of deadJobs(store, queue)) jobs.push(job);
  return jobs;
}

/** Works until no job of any queue is waiting. */
function drain(store: RaftkvClient, queue: string, handler: Handler, options = {}) {
  const waiting = async () => [...(await store.list('jobs:')).keys()].filter((key) => key.includes(':todo:'));
  return runUntil((signal) => work(store, queue, { ...options, signal }, handler), waiting, []);
}

async function addDead(store: RaftkvClient, queue: string, data: unknown) {
  await add(store, queue, data);
  await drain(store, queue, () => Promise.reject(new Error('the job fails')), FAIL_AT_ONCE);
  const [job] = await deadOf(store, queue);
  return job ?? expect.unreachable(`${queue} has no dead job`);
}

/** Copies one dead job, because running each to its end would take long. */
async function addManyDead(store: RaftkvClient) {
  const { key } = await addDead(store, 'mail', 1);
  const value = (await store.get(key)) ?? '';
  await Promise.all(times(MANY - 1, (i) => store.set(`${key}-${i}`, value)));
}

export const JOBS: Table = {
  'examples/jobs.js enqueue': {
    async repeats({ store, repeat }) {
      const request = (transaction: TransactionContext) => enqueue(transaction, 'mail', 1);
      const ids = await repeat((client) => runOnce(client, { scope: 'ada', id: 'key', ttlSeconds: 60 }, request));
      expect(new Set(ids).size).toBe(1);
      expect(await valuesOf(store, 'jobs:')).toHaveLength(1);
    },
    expires: 'A job has no TTL.',
    async grows({ store }) {
      const addAll = (jobCount: number) =>
        store.transact(async (transaction) => times(jobCount, (i) => enqueue(transaction, 'mail', i)));
      await expect(addAll(MANY)).rejects.toMatchObject({ reason: 'TOO_LARGE' });
      await addAll(900);
      expect(await valuesOf(store, 'jobs:')).toHaveLength(900);
    },
    async inputs({ store }) {
      for (const delayMs of [Number.MAX_SAFE_INTEGER, 1e15, Infinity, Number.NaN])
        await expect(add(store, 'mail', 1, delayMs)).rejects.toThrow(RangeError);
      const values = [LARGE_ID, USER_TEXT, '', -1, -1];
      for (const data of values) await add(store, USER_TEXT, data, -1);
      const seen: unknown[] = [];
      await drain(store, USER_TEXT, (_, { data }) => seen.push(data));
      expect(seen.sort()).toEqual(values.sort());
    },
  },
  'examples/jobs.js deadJobs': {
    repeats: 'It only reads, so a repetition changes nothing.',
    expires: 'A dead job has no TTL.',
    async grows({ store }) {
      await addManyDead(store);
      expect(await deadOf(store, 'mail')).toHaveLength(MANY);
    },
    async inputs({ store }) {
      for (const queue of QUEUES) await addDead(store, queue, queue);
      for (const queue of QUEUES) expect(await deadOf(store, queue)).toMatchObject([{ json: JSON.stringify(queue) }]);
    },
  },
  'examples/jobs.js revive': {
    async repeats({ store, repeat }) {
      const job = await addDead(store, 'mail', 1);
      await repeat((client) => revive(client, 'mail', job));
      await drain(store, 'mail', count);
      await revive(store, 'mail', job);
      expect(await valuesOf(store, 'jobs:')).toEqual([]);
      expect(await store.get('runs')).toBe('1');
    },
    expires: 'A dead job has no TTL.',
    async grows({ store }) {
      await addManyDead(store);
      for await (const job of deadJobs(store, 'mail')) await revive(store, 'mail', job);
      expect(await valuesOf(store, 'jobs:mail:todo:')).toHaveLength(MANY);
    },
    async inputs({ store }) {
      await store.set('victim', 'intact');
      await expect(revive(store, 'mail', { key: 'victim' })).rejects.toThrow(RangeError);
      expect(await store.get('victim')).toBe('intact');
      for (const queue of ['$&', '$$', USER_TEXT]) {
        await revive(store, queue, await addDead(store, queue, 1));
        await drain(store, queue, count);
      }
      expect(await store.get('runs')).toBe('3');
    },
  },
  'examples/jobs.js work': {
    async repeats({ store, repeat, pass }) {
      await Promise.all(times(20, (i) => add(store, 'mail', i)));
      await repeat((client) =>
        drain(client, 'mail', count, { retryDelayMs: 1, onError: () => {} }).catch(outlastHolder(pass)),
      );
      expect(await store.get('runs')).toBe('20');
    },
    async expires({ store, pass }) {
      await add(store, 'mail', 1);
      const outlastLock: Handler = (transaction, job) => {
        if (job.attempt === 1) pass(11);
        transaction.sum(`runs:${job.attempt}`, 1);
      };
      await drain(store, 'mail', outlastLock, { retryDelayMs: 1 });
      expect([...(await store.list('runs:')).keys()]).toEqual(['runs:2']);
    },
    async grows({ store }) {
      await Promise.all(times(MANY, (i) => add(store, 'mail', i)));
      await runUntil(
        (signal) => work(store, 'mail', { signal }, count),
        () => store.get('runs'),
        `${MANY}`,
      );
      expect(await valuesOf(store, 'jobs:')).toEqual([]);
    },
    async inputs({ store }) {
      const signal = AbortSignal.abort();
      for (const attemptsMax of [0, -1, 1000, Infinity, undefined])
        await expect(work(store, 'mail', { attemptsMax, signal }, count)).rejects.toThrow(RangeError);
      for (const queue of QUEUES) {
        await add(store, queue, 1);
        await drain(store, queue, count);
      }
      expect(await store.get('runs')).toBe(`${QUEUES.length}`);
    },
  },
};
