/** An application can tell from an error or a trace alone why a call has failed. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import type { CallTrace } from '../../src/client/api.ts';
import { createClient } from '../../src/client/client.ts';
import { currentLeader, lock } from '../../src/coordination/main.ts';
import { serveStore } from '../support/client-port.ts';
import { credentialsOf, loginsOf, passwordOf, permissionsOf } from '../support/users.ts';
import { createNetwork, ScriptedNode } from './nodes/fake-network.ts';
import { newStore } from './support.ts';

/** Returns a function that finds the latest trace of an operation. */
function recordTraces() {
  const traces: CallTrace[] = [];
  const record = (trace: unknown) => traces.push(trace as CallTrace);
  subscribe('tracing:raftkv:call:start', record);
  onTestFinished(() => void unsubscribe('tracing:raftkv:call:start', record));
  return (name: string) => nextIteration().then(() => traces.findLast(({ operation }) => operation === name));
}

/** A client of three scripted nodes, on a manual clock. It starts with the first. */
function newScriptedClient(options = {}) {
  const nodes = [new ScriptedNode(), new ScriptedNode(), new ScriptedNode()] as const;
  const { settings, timeOf, run } = createNetwork([new ScriptedNode(), ...nodes]);
  const addresses = ['node:1', 'node:2', 'node:3'];
  const store = createClient({ nodes: addresses, ...options }, settings.clock, () => 0, { dial: settings.dial });
  const setStates = (...states: ScriptedNode['state'][]) => {
    for (const [index, node] of nodes.entries()) node.state = states[index] ?? node.state;
  };
  async function outcomesOf(calls: Promise<unknown>[]) {
    const outcomes = Promise.all(calls.map((call) => call.catch((error: unknown) => error)));
    await timeOf(outcomes);
    return outcomes;
  }
  return { store, nodes, setStates, outcomesOf, run };
}

describe('the error and the trace identify', () => {
  it.each([
    ['a stopped cluster', ['down', 'down', 'down'], 'UNREACHABLE'],
    ['a cluster behind a partition', ['frozen', 'frozen', 'frozen'], 'UNREACHABLE'],
    ['a lost majority', ['down', 'no-leader', 'down'], 'NO_QUORUM'],
    ["a majority lost around the client's node", ['no-leader', 'down', 'down'], 'NO_QUORUM'],
  ] as const)('%s, also for calls that are queued', async (_, states, reason) => {
    const traceOf = recordTraces();
    const { store, setStates, outcomesOf } = newScriptedClient();
    await outcomesOf([store.get('a'), store.touch('a')]);
    setStates(...states);
    const calls = [store.update('a', String), store.get('a'), store.touch('b'), store.list(''), store.follow('')];
    const message = expect.stringMatching(/node:1.*node:2.*node:3/);
    const errors = await outcomesOf(calls);
    expect(errors).toMatchObject(calls.map(() => ({ reason, message })));
    expect(errors[0]).toMatchObject({ code: 'NOT_DONE', remedy: expect.stringContaining('raftkv status') });
    expect(await traceOf('get')).toMatchObject({ error: { code: 'NOT_DONE', reason } });
  });

  it.each([
    [['down', 'down', 'down'], 'UNREACHABLE', /no node is reachable/],
    [['frozen', 'frozen', 'frozen'], 'UNREACHABLE', /no node is reachable/],
    [['no-leader', 'down', 'down'], 'NO_QUORUM', /majority.*node:2: connect ECONNREFUSED/],
  ] as const)('nodes that are %j within a second, also to an aborted call', async (states, reason, pattern) => {
    const { store, setStates, outcomesOf, run } = newScriptedClient({ timeoutMs: 1_000 });
    await outcomesOf([store.get('a')]);
    setStates(...states);
    const controller = new AbortController();
    const calls = [store.get('a'), store.get('b', controller)];
    await run(900);
    controller.abort();
    const message = expect.stringMatching(pattern);
    expect(await outcomesOf(calls)).toMatchObject([
      { reason, message },
      { reason: 'ABORTED', message },
    ]);
  });

  it('no cause rather than a wrong one, if the timeout is too short to tell', async () => {
    const { store, setStates, outcomesOf, run } = newScriptedClient({ timeoutMs: 300 });
    await outcomesOf([store.get('a')]).then(() => run(100));
    setStates('frozen');
    const errors = await outcomesOf([store.update('a', String), store.touch('a')]);
    expect(errors.map((error) => `${Object(error).code} ${Object(error).reason}`)).toEqual(
      Array(2).fill('NOT_DONE undefined'),
    );
  });

  it('a backlog', async () => {
    const traceOf = recordTraces();
    const { store, nodes, outcomesOf } = newScriptedClient({ timeoutMs: 500 });
    await outcomesOf([store.touch('a')]);
    nodes[0].roundTripMs = 200;
    const outcomes = await outcomesOf(Array.from({ length: 800 }, (_, i) => store.touch(`k${i}`)));
    expect(new Set(outcomes.map((outcome) => Object(outcome).reason ?? outcome))).toEqual(new Set([true, 'BACKLOG']));
    expect(await traceOf('touch')).toMatchObject({ attempts: 0, error: { code: 'NOT_DONE', reason: 'BACKLOG' } });
  });

  it('a contended key', async () => {
    const traceOf = recordTraces();
    const { store: rival, port } = await newStore();
    const [node, timeoutMs] = [`127.0.0.1:${port}`, 1e6];
    let skippedMs = 0;
    const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + skippedMs };
    const store = createClient({ nodes: [node], timeoutMs, nodeTimeoutMs: Infinity }, clock, () => 0);
    onTestFinished(() => store.close());
    const losing = store.transact(async ({ get, set }) => {
      set('calm', `${await get('calm')}${await get('hot')}`);
      await rival.incr('hot');
      skippedMs += timeoutMs;
    });
    const error = { code: 'NOT_DONE', reason: 'CONTENTION' };
    await expect(losing).rejects.toMatchObject({ ...error, message: expect.stringContaining('"hot"') });
    expect(await traceOf('transact')).toMatchObject({ error, node, attempts: 2, contendedKey: 'hot' });
  });

  it('a held lock, whose holder can be looked up', async () => {
    const traceOf = recordTraces();
    const { store, newClient } = await newStore();
    const held = await lock(store, 'room', { ttlSeconds: 600, value: 'ada' });
    expect(await traceOf('lock')).toEqual({ operation: 'lock', key: 'room', keyPrefix: '', attempts: 1 });
    const waiting = lock(newClient(), 'room', { ttlSeconds: 600, value: 'bob' });
    await expect.poll(() => traceOf('lock'), { timeout: 60_000 }).toMatchObject({ contendedKey: 'room' });
    expect(await currentLeader(store, 'room')).toBe('ada');
    await Promise.all([held.release(), waiting]);
    expect(await currentLeader(store, 'room')).toBe('bob');
  });

  it('a held lock or a conflict, to an aborted wait', async () => {
    const traceOf = recordTraces();
    const { store, newClient } = await newStore();
    await lock(store, 'room', { ttlSeconds: 600 });
    const [waiter, controller] = [newClient(), new AbortController()];
    const { signal } = controller;
    // The waiter gives up as soon as its first write has failed, before it has joined the queue.
    waiter.getItem = () => new Promise(() => controller.abort('late'));
    const contention = { contendedKey: 'room', error: { reason: 'CONTENTION' } };
    await expect(lock(waiter, 'room', { ttlSeconds: 600, signal })).rejects.toBe('late');
    expect(await traceOf('lock')).toMatchObject(contention);

    const second = new AbortController();
    const losing = store.transact(
      async ({ get, set }) => {
        if ((await get('room')) === 'changed') second.abort('late');
        set('room', 'mine');
        await waiter.set('room', 'changed');
      },
      { signal: second.signal },
    );
    await expect(losing).rejects.toBe('late');
    expect(await traceOf('transact')).toMatchObject(contention);
  });

  it.each([
    [['down', 'down', 'down'], 500, 'UNREACHABLE'],
    [['no-leader', 'down', 'down'], 900, 'NO_QUORUM'],
    [['frozen', 'frozen', 'frozen'], 10, 'ABORTED'],
  ] as const)('nodes that are %j, to a wait that is aborted after %d ms', async (states, ms, reason) => {
    const traceOf = recordTraces();
    const { store, setStates, outcomesOf, run } = newScriptedClient();
    await outcomesOf([store.get('a')]);
    setStates(...states);
    const controller = new AbortController();
    const { signal } = controller;
    const locks = [1, 2].map(() => lock(store, 'room', { ttlSeconds: 600, signal }));
    const outcomes = Promise.allSettled([...locks, store.transact(({ get }) => get('a'), { signal })]);
    await run(ms);
    controller.abort('late');
    expect(await outcomes).toMatchObject(Array(3).fill({ reason: 'late' }));
    expect(await traceOf('lock')).toMatchObject({ contendedKey: undefined, error: { reason } });
    expect(await traceOf('transact')).toMatchObject({ error: { reason } });
  });

  it('a full quota', async () => {
    const traceOf = recordTraces();
    const users = { ada: { write: [''] } };
    const credentials = credentialsOf(users);
    credentials.replace(loginsOf(users), permissionsOf(users, true, { '': 1 }));
    const node = `127.0.0.1:${(await serveStore({}, undefined, { credentials })).port}`;
    const store = createClient({ nodes: [node], user: 'ada', password: passwordOf('ada') }, systemClock, () => 0);
    onTestFinished(() => store.close());
    await expect(store.update('a', String)).rejects.toMatchObject({ code: 'QUOTA_EXCEEDED' });
    expect(await traceOf('update')).toMatchObject({ node, error: { code: 'QUOTA_EXCEEDED' } });
  });
});

it('a trace shows that a write has failed over', async () => {
  const traceOf = recordTraces();
  const { store, setStates, outcomesOf } = newScriptedClient();
  await outcomesOf([store.touch('a')]);
  expect(await traceOf('touch')).toMatchObject({ node: 'node:1', attempts: 1 });
  setStates('frozen', 'down');
  await outcomesOf([store.touch('a')]);
  expect(await traceOf('touch')).toMatchObject({ node: 'node:3', attempts: 2 });
});

it.each([
  { discovery: true, wasConnected: true },
  { discovery: false, wasConnected: true },
  { discovery: true, wasConnected: false },
])('a client that stops calling emits `connect` after each outage, with %o', async ({ discovery, wasConnected }) => {
  const { store, setStates, outcomesOf, run } = newScriptedClient({ discovery, timeoutMs: 500 });
  let isReady = false;
  store.on('error', () => (isReady = false));
  store.on('connect', () => (isReady = true));
  if (wasConnected) await outcomesOf([store.get('a')]);
  for (let outage = 0; outage < 2; outage++) {
    setStates('down', 'down', 'down');
    await Promise.all([store.get('a').catch(() => {}), run(2000)]);
    expect(isReady).toBe(false);
    setStates('down', 'up', 'up');
    await run(5000);
    expect(isReady).toBe(true);
  }
});
