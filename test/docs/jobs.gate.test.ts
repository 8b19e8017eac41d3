import { tracingChannel } from 'node:diagnostics_channel';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { createDeferred } from '../../src/base/abort.ts';
import type { RaftkvClient } from '../../src/library/main.ts';
import { type Cluster, createCluster, showLogOfFailure, until } from '../support/cluster.ts';
import { countKeys, example, type Handler, PASSWORD, startWithQuota } from './jobs.ts';

/** Runs examples/jobs.js with the built library. Each test has its own queue. */

const { connect } = await import(new URL('../../dist/library.js', import.meta.url).href);
const { enqueue, work, deadJobs, revive } = example;

const HOUR_MS = 3_600_000;

let cluster: Cluster;
let store: RaftkvClient;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startWithQuota('jobs:full:', 3000, { nodes: 1, inProcess: true });
  store = connect({ nodes: cluster.addresses });
});
afterAll(async () => {
  await store?.close();
  await cluster?.stop();
});

function startWorker(queue: string, options: object, handler: Handler, connectOptions = {}) {
  const client: RaftkvClient = connect({ nodes: cluster.addresses, ...connectOptions });
  const stopping = new AbortController();
  const onError = vi.fn();
  const working = work(client, queue, { retryDelayMs: 1, onError, signal: stopping.signal, ...options }, handler);
  onTestFinished(async () => {
    await client.close();
    await working;
  });
  const stop = () => {
    stopping.abort();
    return working;
  };
  return { client, onError, stop };
}

const add = (queue: string, data: unknown = null, delayMs = 0) =>
  store.transact(async (transaction) => enqueue(transaction, queue, data, { delayMs }));
const untilCount = (prefix: string, count: number) =>
  until(`${count} keys under ${prefix}`, async () => (await countKeys(store, prefix)) === count || undefined);
const untilDrained = (queue: string) => untilCount(`jobs:${queue}:todo:`, 0);
const slotsOf = async (queue: string) =>
  [...(await store.list(`job-locks:${queue}:`)).keys()].filter((key) => key.endsWith(':job'));
const untilSlots = (queue: string, count: number) => expect.poll(() => slotsOf(queue)).toHaveLength(count);

/** A point in a handler that reports when it is reached, and waits until it is opened. */
function createGate() {
  const events = { reach: () => {}, open: () => {} };
  const reached = new Promise<void>((resolve) => Object.assign(events, { reach: resolve }));
  const opened = new Promise<void>((resolve) => Object.assign(events, { open: resolve }));
  const pass = () => {
    events.reach();
    return opened;
  };
  return { reached, pass, open: events.open };
}

it('runs jobs through a wrapper that has no closeSignal, and whose renewals rewrite the locks', async () => {
  const renewed = new Set<string>();
  const cas: RaftkvClient['cas'] = (key, value, unique, options) =>
    store.cas(key, value, unique, { ttlSeconds: options?.ttlSeconds }).finally(() => renewed.add(key));
  const stopping = new AbortController();
  const wrapper = { ...store, cas, closeSignal: undefined as never };
  const working = work(wrapper, 'wrapped', { ttlSeconds: 4, signal: stopping.signal }, (transaction) =>
    transaction.sum('wrapped:done', 1),
  );
  onTestFinished(() => {
    stopping.abort();
    return working;
  });
  await until('a renewal of each lock', async () => renewed.size >= 8 || undefined);
  for (let i = 0; i < 10; i++) await add('wrapped');
  await untilDrained('wrapped');
  expect(await store.get('wrapped:done')).toBe('10');
});

it('runs a job only if its transaction commits, and not before its delay', async () => {
  const runs: { data: unknown; atMs: number }[] = [];
  startWorker('basic', {}, (_, { data }) => runs.push({ data, atMs: Date.now() }));
  const abandoned = store.transact(async (transaction) => {
    enqueue(transaction, 'basic', 'abandoned');
    throw new Error('sold out');
  });
  await expect(abandoned).rejects.toThrow('sold out');
  const startMs = Date.now();
  await add('basic', { name: '名' }, 300);
  await untilDrained('basic');
  expect(runs.map(({ data }) => data)).toEqual([{ name: '名' }]);
  expect(runs[0]?.atMs).toBeGreaterThanOrEqual(startMs + 300);
});

it('retries after growing delays, and commits only the writes of the attempt that succeeds', async () => {
  await add('retry');
  const startMs = Date.now();
  const { onError } = startWorker('retry', { retryDelayMs: 100 }, (transaction, { attempt }) => {
    transaction.sum('retry:attempts', attempt);
    if (attempt < 3) throw new Error('not yet');
  });
  await untilDrained('retry');
  expect(Date.now() - startMs).toBeGreaterThanOrEqual(100 + 200);
  expect(await store.get('retry:attempts')).toBe('3');
  expect(onError.mock.calls.map(([, job]) => job.attempt)).toEqual([1, 2]);
});

it('retries a job that hangs, and frees its slot', async () => {
  await add('hang');
  const options = { concurrency: 1, timeoutMs: 500 };
  const { onError } = startWorker('hang', options, (_, { attempt }) => attempt > 1 || createGate().pass());
  await untilCount('jobs:hang:', 0);
  expect(onError.mock.calls[0]?.[0]).toMatchObject({ name: 'TimeoutError' });
});

it('gives up a job that crashes every worker', async () => {
  await add('poison', 'pill');
  const options = { attemptsMax: 2, ttlSeconds: 2 };
  for (let crashes = 0; crashes < options.attemptsMax; crashes++) {
    const gate = createGate();
    const { client } = startWorker('poison', options, gate.pass);
    await gate.reached;
    await client.close();
    // Saves waiting for them to expire.
    await store.deleteAll('job-locks:poison:');
  }
  const handler = vi.fn();
  startWorker('poison', options, handler);
  await untilDrained('poison');
  expect(handler).not.toHaveBeenCalled();
  expect(await countKeys(store, 'jobs:poison:dead:')).toBe(1);
});

it('gives up an item that is not a job', async () => {
  await store.set('jobs:edited:todo:0:1', 'a typing mistake');
  startWorker('edited', { attemptsMax: 2 }, () => {});
  await untilCount('jobs:edited:dead:', 1);
  await expect(add('edited', null, Number.NaN)).rejects.toThrow('delayMs must be a finite number');
});

it('does not let a worker complete a job after it has lost the lock', async () => {
  await add('fence');
  const gate = createGate();
  const worker = startWorker('fence', {}, async (transaction) => {
    transaction.set('fence:result', 'stale');
    await gate.pass();
  });
  await gate.reached;
  const stopped = worker.stop();
  await store.deleteAll('job-locks:fence:');
  gate.open();
  await stopped;
  expect(await store.get('fence:result')).toBeNull();
  startWorker('fence', {}, (transaction) => transaction.set('fence:result', 'new'));
  await untilDrained('fence');
  expect(await store.get('fence:result')).toBe('new');
});

it('attempts, retries, gives up, revives and completes jobs at a full quota', async () => {
  for (let i = 0; i < 5; i++) await add('full', i);
  // Fills the quota to the last byte.
  for (let filler = '', bytes = 2048; bytes >= 1; bytes /= 2) {
    const larger = filler + 'x'.repeat(bytes);
    filler = await store.set('jobs:full:filler', larger).then(
      () => larger,
      () => filler,
    );
  }
  await expect(add('full')).rejects.toMatchObject({ code: 'QUOTA_EXCEEDED' });
  let isBroken = true;
  const { onError } = startWorker('full', { attemptsMax: 11, retryDelayMs: 0 }, (transaction) => {
    if (isBroken) throw new Error('broken');
    transaction.sum('full:done', 1);
  });
  await untilCount('jobs:full:dead:', 5);
  expect(onError.mock.calls.map(([error]) => error.message)).toEqual(Array(5 * 11).fill('broken'));
  isBroken = false;
  const revived = [];
  for await (const job of deadJobs(store, 'full')) {
    await Promise.all([revive(store, 'full', job), revive(store, 'full', job)]);
    revived.push(JSON.parse(job.json));
  }
  await untilDrained('full');
  expect(revived.sort()).toEqual([0, 1, 2, 3, 4]);
  expect(await store.get('full:done')).toBe('5');
});

it('runs a job that commits after a newer one has finished', async () => {
  const handler = vi.fn();
  startWorker('late', {}, handler);
  const gate = createGate();
  const late = store.transact(async (transaction) => {
    enqueue(transaction, 'late', 'old');
    await gate.pass();
  });
  await Promise.all(Array.from({ length: 50 }, () => add('late', 'new')));
  await untilDrained('late');
  gate.open();
  await late;
  await untilDrained('late');
  expect(handler).toHaveBeenCalledTimes(51);
});

it('runs 12 long jobs at once on 12 workers with a concurrency of 1', async () => {
  const gate = createGate();
  const handlers = Array.from({ length: 12 }, () => vi.fn(gate.pass));
  for (const handler of handlers) startWorker('farm', { concurrency: 1, timeoutMs: HOUR_MS }, handler);
  for (const _ of handlers) await add('farm');
  await expect.poll(() => handlers.map(({ mock }) => mock.calls.length)).toEqual(Array(12).fill(1));
  gate.open();
  await untilDrained('farm');
});

it('starts jobs roughly in order on two workers, one at a time on each', async () => {
  const started: number[] = [];
  const running: { worker: number; finish(): void }[] = [];
  let overlaps = 0;
  for (const worker of [0, 1])
    startWorker('order', { concurrency: 1, timeoutMs: HOUR_MS }, async (_, { data }) => {
      if (running.some((job) => job.worker === worker)) overlaps++;
      started.push(Number(data));
      await new Promise<void>((finish) => running.push({ worker, finish }));
    });
  for (let i = 0; i < 8; i++) await add('order', i).then(() => sleep(10));
  for (let finished = 0; finished < 8; finished++) {
    await expect.poll(() => started.length).toBeGreaterThanOrEqual(Math.min(finished + 2, 8));
    running.shift()?.finish();
  }
  await untilDrained('order');
  // The first two start side by side.
  expect([...started.slice(0, 2).sort(), ...started.slice(2)]).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
  expect(overlaps).toBe(0);
});

it('gives the job of a crashed worker to another, and deletes its slots', async () => {
  await add('crash');
  const gate = createGate();
  const { client } = startWorker('crash', { ttlSeconds: 2 }, gate.pass);
  await gate.reached;
  await client.close();
  const handler = vi.fn();
  startWorker('crash', { concurrency: 1 }, handler);
  await untilDrained('crash');
  expect(handler.mock.calls).toMatchObject([[{}, { attempt: 2 }]]);
  await untilSlots('crash', 1);
});

it('keeps running jobs in its other slots after a busy slot has lost its lock', async () => {
  await add('lost', 'long');
  const gate = createGate();
  const options = { concurrency: 2, timeoutMs: HOUR_MS, retryDelayMs: HOUR_MS };
  startWorker('lost', options, (_, { data }) => data === 'long' && gate.pass());
  await gate.reached;
  await store.deleteAll('job-locks:lost:');
  await add('lost', 'short');
  await untilCount('jobs:lost:', 1);
  gate.open();
});

it.each([
  ['deleted', (slot: string) => store.delete(slot)],
  ['overwritten', (slot: string) => store.set(slot, 'a typing mistake')],
])('restores a slot that someone has %s', async (queue, damage) => {
  startWorker(queue, { concurrency: 1 }, () => {});
  await untilSlots(queue, 1);
  for (const slot of await slotsOf(queue)) await damage(slot);
  await add(queue);
  await untilDrained(queue);
});

function grantToOps(write: string[], read: string[] = []) {
  const file = join(cluster.folder, 'permissions.json');
  const permissions = JSON.parse(readFileSync(file, 'utf8'));
  Object.assign(permissions.users.ops, { write, read });
  writeFileSync(`${file}.new`, JSON.stringify(permissions));
  renameSync(`${file}.new`, file);
}

it('rejects at the start if it may only read the jobs', async () => {
  const client: RaftkvClient = connect({ nodes: cluster.addresses, user: 'ops', password: PASSWORD });
  const mayWrite = () =>
    client.delete('jobs:reader:').then(
      () => true,
      () => false,
    );
  onTestFinished(async () => {
    grantToOps(['']);
    await expect.poll(mayWrite).toBe(true);
    await client.close();
  });
  grantToOps(['job-locks:'], ['jobs:']);
  await expect.poll(mayWrite).toBe(false);
  await expect(work(client, 'reader', {}, () => {})).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
});

it('withdraws a slot whose claim has failed, so that its job goes to another worker', async () => {
  const stopping = new AbortController();
  const deleted: string[] = [];
  const failing: RaftkvClient = {
    ...store,
    transact: () => Promise.reject(new Error('broken')),
    delete: (key, ...rest) => store.delete(key, ...rest).finally(() => deleted.push(key)),
  };
  const working = work(failing, 'broken', { concurrency: 1, onError() {}, signal: stopping.signal }, () => {});
  onTestFinished(() => Promise.all([stopping.abort(), working]).then(() => {}));
  await untilSlots('broken', 1);
  const [slot] = await slotsOf('broken');
  await add('broken');
  await expect.poll(() => deleted).toContain(slot);
  startWorker('broken', { concurrency: 1 }, () => {});
  await untilDrained('broken');
});

it('needs no more space for a busy slot than for a free one', async () => {
  const sizes: unknown[] = [];
  const recordSize = async () => {
    for (const slot of await slotsOf('größe')) sizes.push((await store.getItem(slot))?.value.length);
  };
  startWorker('größe', { concurrency: 1 }, recordSize);
  await untilSlots('größe', 1);
  await recordSize();
  await add('größe');
  await untilDrained('größe');
  expect(sizes).toEqual([sizes[0], sizes[0]]);
});

it('stops claiming a job that is no longer due because the clock has gone back', async () => {
  const release = createDeferred();
  const handler = vi.fn(() => release.promise);
  const { client } = startWorker('clock', { concurrency: 1, ttlSeconds: 600 }, handler);
  await add('clock');
  await expect.poll(() => handler.mock.calls.length).toBe(1);
  // This job becomes due, and waits for the slot.
  await add('clock', null, 1);
  await sleep(10);
  await (await client.follow('jobs:clock:')).current();
  const { now } = Date;
  vi.spyOn(Date, 'now').mockImplementation(() => now() - HOUR_MS);
  release.resolve();
  await untilCount('jobs:clock:', 1);
  const [slot = ''] = await slotsOf('clock');
  await until('a second without a write of the slot', async () => {
    const before = await store.getItem(slot);
    await sleep(1000);
    return before?.unique === (await store.getItem(slot))?.unique || undefined;
  });
  expect(handler).toHaveBeenCalledOnce();
});

it.each([{ delay: 5000 }, 5000])('enqueues nothing with the options %j', async (options) => {
  const adding = store.transact((transaction) => enqueue(transaction, 'options', null, options as never));
  await expect(adding).rejects.toThrow('delayMs');
});

it('runs the jobs that a worker may not read on another, and on that worker once its grant is back', async () => {
  onTestFinished(() => grantToOps(['']));
  const login = { user: 'ops', password: PASSWORD };
  const { client } = startWorker('denied', { ttlSeconds: 600 }, () => {}, login);
  await untilSlots('denied', 8);
  const mirror = await client.follow('jobs:denied:');
  grantToOps(['job-locks:']);
  await expect.poll(() => mirror.status).toBe('denied');
  await expect(work(client, 'denied', {}, () => {})).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });

  const other = startWorker('denied', { concurrency: 1 }, () => {});
  for (let i = 0; i < 10; i++) await add('denied');
  await untilDrained('denied');
  await other.stop();

  await add('denied');
  grantToOps(['jobs:']);
  await expect.poll(() => mirror.status).toBe('connected');
  await expect(work(client, 'denied', {}, () => {})).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
  grantToOps(['jobs:', 'job-locks:']);
  await untilDrained('denied');
});

it('waits for a cluster that is down at the start, until its signal aborts', async () => {
  const late = await createCluster({ nodes: 1, inProcess: true });
  onTestFinished(() => late.stop());
  const handler = vi.fn();
  const start = () => startWorker('down', {}, handler, { nodes: late.addresses, timeoutMs: 1000 });
  const [patient, impatient] = [start(), start()];
  await expect.poll(() => patient.onError.mock.calls[0]).toMatchObject([{ code: 'NOT_DONE' }]);
  await impatient.stop();
  await late.start(1);
  const producer: RaftkvClient = connect({ nodes: late.addresses });
  onTestFinished(() => producer.close());
  await producer.transact(async (transaction) => enqueue(transaction, 'down', null));
  await expect.poll(() => countKeys(producer, 'jobs:')).toBe(0);
  expect(handler).toHaveBeenCalled();
});

it('does not poll while no job is due', async () => {
  await add('idle', null, HOUR_MS);
  startWorker('idle', { ttlSeconds: 600 }, () => {});
  await untilSlots('idle', 8);
  let calls = 0;
  const { start } = tracingChannel('raftkv:call');
  const count = () => calls++;
  start.subscribe(count);
  onTestFinished(() => void start.unsubscribe(count));
  await until('a second without calls', async () => {
    calls = 0;
    await sleep(1000);
    return calls === 0 || undefined;
  });
  await add('idle');
  await untilCount('jobs:idle:', 1);
  expect(calls).toBeGreaterThan(0);
});

it('does not look at the delayed jobs again for each job that it runs', async () => {
  const delayed = 400;
  await store.transact(async (transaction) => {
    for (let i = 0; i < delayed; i++) enqueue(transaction, 'backlog', 'a later job', { delayMs: 24 * HOUR_MS });
  });
  const decodings = vi.spyOn(Buffer.prototype, 'toString');
  onTestFinished(() => decodings.mockRestore());
  const decodedCount = (data: string) =>
    decodings.mock.results.filter(({ value }) => new RegExp(`^\\d+ \\d+ "${data}"$`).test(value)).length;
  startWorker('backlog', {}, () => {});
  await until('the worker to load the delayed jobs', async () => decodedCount('a later job') >= delayed || undefined);
  decodings.mockClear();

  for (let i = 0; i < 20; i++) await add('backlog', 'a due job');
  await untilCount('jobs:backlog:', delayed);
  expect(decodedCount('a due job')).toBeGreaterThanOrEqual(20);
  // Their timers may have fired meanwhile, once.
  expect(decodedCount('a later job')).toBeLessThanOrEqual(delayed);
});

it('runs as many jobs at once as `concurrency` says, and finishes them when it stops', async () => {
  for (let i = 0; i < 25; i++) await store.set(`jobs:wide:todo:3:${i}`, '000 000000000000000 null');
  const gate = createGate();
  const handler = vi.fn(gate.pass);
  const worker = startWorker('wide', { concurrency: 20 }, handler);
  await until('20 running jobs', async () => handler.mock.calls.length >= 20 || undefined);
  const stopped = worker.stop();
  gate.open();
  await stopped;
  expect(handler).toHaveBeenCalledTimes(20);
  expect(await countKeys(store, 'jobs:wide:')).toBe(5);
});

it('does not start a job again while it runs, although its retry is due', async () => {
  await store.set('jobs:overdue:todo:0:slow', '000 000000000000000 "slow"');
  const gate = createGate();
  const handler = vi.fn<Handler>((_, { data }) => data === 'slow' && gate.pass());
  for (const concurrency of [1, 2]) startWorker('overdue', { concurrency, retryDelayMs: 0 }, handler);
  await gate.reached;
  await store.set('jobs:overdue:todo:0:quick', '000 000000000000000 "quick"');
  await untilCount('jobs:overdue:', 1);
  gate.open();
  await untilDrained('overdue');
  expect(handler.mock.calls.map(([, { data }]) => data)).toEqual(['slow', 'quick']);
});

it('runs a job whose attempt could not be recorded at first', async () => {
  await add('outage');
  let isDown = true;
  const transact: RaftkvClient['transact'] = (...args) =>
    isDown ? Promise.reject(new Error('down')) : store.transact(...args);
  const stopping = new AbortController();
  const onError = vi.fn(() => {
    isDown = false;
  });
  const working = work({ ...store, transact }, 'outage', { onError, signal: stopping.signal }, () => {});
  onTestFinished(() => {
    stopping.abort();
    return working;
  });
  await untilDrained('outage');
  expect(onError.mock.calls).toEqual([[new Error('down')]]);
});

it('runs the jobs after one whose attempt can never be recorded', async () => {
  await store.set('jobs:stuck:todo:0:1', '');
  await add('stuck');
  const transact: RaftkvClient['transact'] = (run) =>
    store.transact((transaction) => {
      const get = (key: string) => (key.endsWith(':todo:0:1') ? Promise.reject(new Error('no')) : transaction.get(key));
      return run({ ...transaction, get });
    });
  const stopping = new AbortController();
  const options = { concurrency: 1, onError: () => {}, signal: stopping.signal };
  const working = work({ ...store, transact }, 'stuck', options, () => {});
  onTestFinished(() => {
    stopping.abort();
    return working;
  });
  await untilCount('jobs:stuck:', 1);
});

it.each(['concurrency', 'attemptsMax', 'retryDelayMs', 'timeoutMs', 'ttlSeconds', 'onError'])(
  'refuses a bad `%s` at the start',
  async (name) => {
    for (const value of [-1, 1.5, '2', undefined, null, Number.NaN, Infinity, 2 ** 53]) {
      const working = work(store, 'refused', { [name]: value, signal: AbortSignal.abort() }, () => {});
      await expect(working).rejects.toThrow(`${name} must be`);
    }
  },
);

it.each([
  [{ concurrency: 0 }, 'concurrency must be a whole number from 1 to 1000, not 0'],
  [{ timeoutMs: 2 ** 31 }, 'timeoutMs must be'],
  [{ jobsPerPartition: 2 }, 'jobsPerPartition is not an option. Use concurrency'],
])('refuses %j at the start', async (options, message) => {
  await expect(work(store, 'refused', { ...options, signal: AbortSignal.abort() }, () => {})).rejects.toThrow(message);
});

it('runs each job that the examples of 3.0.0 and 4.0.0 have stored, once', async () => {
  const ids = Array.from({ length: 8 }, (_, partition) => `1790000000000-job-${partition}`);
  for (const [partition, id] of ids.entries()) {
    // New jobs, and jobs whose retry is due.
    const state = partition % 2 === 0 ? '000 000000000000000' : '002 000000000001000';
    await store.set(`jobs:stored:todo:${partition}:${id}`, `${state} {"order":${partition}}`);
  }
  const runs: string[] = [];
  for (const concurrency of [1, 10]) startWorker('stored', { concurrency }, (_, { id }) => runs.push(id));
  await untilCount('jobs:stored:', 0);
  expect(runs.sort()).toEqual(ids);
});

it('finishes the running job when it stops, and leaves no lock behind', async () => {
  await add('stop');
  const gate = createGate();
  const worker = startWorker('stop', { ttlSeconds: 600 }, gate.pass);
  await gate.reached;
  const stopped = worker.stop();
  // The busy slot and its lock.
  await untilCount('job-locks:stop:', 2);
  await add('stop');
  gate.open();
  await stopped;
  expect(await countKeys(store, 'jobs:stop:')).toBe(1);
  await untilCount('job-locks:stop:', 0);
  expect(worker.onError).not.toHaveBeenCalled();
});

it("passes a job's 64-bit id to its handler", async () => {
  const data = { id: 1234567890123456789n };
  const handler = vi.fn();
  await add('large-ids', data);
  startWorker('large-ids', {}, handler);
  await untilDrained('large-ids');
  expect(handler.mock.calls).toMatchObject([[{}, { data }]]);
});
