import { describe, expect, it } from 'vitest';
import { outsideMicrotask } from '../seeds.ts';
import { GENEROUS_EVENTS_MAX } from './compare.ts';
import { execute } from './execute.ts';
import * as library from './library.ts';
import type { Flow, Program } from './program.ts';

/** Programs that are too large to be generated, or that few seeds resemble. */

const flowOf = (flow: Partial<Flow>): Flow => ({
  ...{ name: 'a', isShared: true, kinds: ['update', 'touch'], steps: 200, burst: flow.steps ?? 200, gapMs: 0 },
  ...{ keys: 1, startMs: 0, valueBytes: 8, paddingBytesMax: 0, functionMs: 0.01 },
  ...{ aborts: null, keepMs: 0, ttlSeconds: 30 },
  ...flow,
});
const linkOf = (roundTripMs: number, bytesPerMs = Infinity) => ({ roundTripMs, bytesPerMs, handshakeMs: 0 });
const every = (everyMs: number, isRegular = true) => ({ everyMs, isRegular });

async function runWithFailures(flows: readonly Partial<Flow>[], environment: Partial<Program>) {
  const program: Program = {
    ...{ seed: 1, clients: 1, timeoutMs: 15_000, isBalanced: false, hasTls: false, isWarm: true, syncMs: 1 },
    ...{
      link: linkOf(2),
      flows: flows.map(flowOf),
      limit: null,
      writer: null,
      fault: null,
      pause: null,
      wrapper: null,
    },
    ...{ fleet: 'uniform', sharesLink: false, faultCount: 1, steadyFlows: [], carriedShare: null },
    ...environment,
  };
  const outcome = await outsideMicrotask(() => execute(program, [library], 0, GENEROUS_EVENTS_MAX));
  expect(outcome).toMatchObject({ isFinished: true, brokenPromise: null });
  return outcome;
}

async function run(flows: readonly Partial<Flow>[], environment: Partial<Program>) {
  const outcome = await runWithFailures(flows, environment);
  expect(outcome.flows.flatMap(({ failure }) => failure ?? [])).toEqual([]);
  return { bytes: outcome.bytes, ...outcome.flows.at(-1) };
}

it.each([
  [['update', 'touch'], 200, 1, 100],
  [['update', 'touch'], 200, 50, 1_000],
  [['update'], 400, 1, 100],
])('%j, %i times with a function of %i ms, wins against a write every %i ms', async (kinds, steps, functionMs, ms) => {
  const { functionRuns } = await run([{ kinds, steps, functionMs }], { writer: every(ms) });
  expect(functionRuns).toBeLessThan(4 * steps);
});

it('clients that compete with slow updates keep sharing writes', async () => {
  const { slowestMs } = await run([{ kinds: ['update'], steps: 100, functionMs: 1 }], { clients: 8 });
  expect(slowestMs).toBeLessThan(2_000);
});

it('large values on a contended key are not sent over and over', async () => {
  const { bytes } = await run([{ steps: 100, valueBytes: 6_000 }], {
    writer: every(15, false),
    link: linkOf(2, 1_000),
  });
  expect(bytes).toBeLessThan(10 * 100 * 6_000);
});

it('a steady service on a contended key recovers from an outage', async () => {
  const flow = { kinds: ['update', 'getItem'], steps: 400, burst: 1, gapMs: 20, functionMs: 1 };
  const { slowestMs } = await run([flow], { writer: every(100), fault: { kind: 'stall', atMs: 500, forMs: 2_900 } });
  expect(slowestMs).toBeLessThan(4_000);
});

// In each case, the oldest write times out during the round trip that resumes the session.
it.each([
  [600, 40],
  [400, 100],
  [500, 100],
  [600, 100],
])('steady writes that time out in a restart of %i ms succeed again, %i ms away', async (forMs, roundTripMs) => {
  const flow = { kinds: ['incr'], isShared: false, steps: 500, keys: 500, burst: 1, gapMs: 10 };
  const fault = { kind: 'kill all nodes', atMs: 200, forMs } as const;
  const { flows } = await runWithFailures([flow], { timeoutMs: 1_000, link: linkOf(roundTripMs), fault });
  expect(flows[0]?.calls.slice(250).filter(({ status }) => status !== 'done')).toHaveLength(0);
});

it.each([
  ['stall', 15_000, 15_000, 80],
  ['kill all nodes', 700, 1_000, 20],
] as const)('increments between updates succeed again after the fault "%s"', async (kind, forMs, timeoutMs, gapMs) => {
  const stepsPerTimeout = Math.ceil(timeoutMs / gapMs);
  const flow = { kinds: ['incr', 'update'], isShared: false, steps: 4 * stepsPerTimeout, burst: 1, gapMs };
  const { flows } = await runWithFailures([flow], { timeoutMs, link: linkOf(40), fault: { kind, atMs: 200, forMs } });
  expect(flows[0]?.calls.slice(-2 * stepsPerTimeout).filter(({ status }) => status !== 'done')).toHaveLength(0);
});

it('quick updates stay pipelined although most attempts lose', async () => {
  const { slowestMs } = await run([{}], { writer: every(20, false), link: linkOf(20) });
  expect(slowestMs).toBeLessThan(2_000);
});

it.each([
  [500, 500, 100],
  [200, 67, 20],
])('conflicts on %i keys do not hold up each other, or an uncontended key', async (keys, everyMs, roundTripMs) => {
  const kinds = ['update', 'getItem'];
  const flows = [
    { kinds, keys, steps: 3 * keys },
    { kinds, name: 'b', isShared: false, steps: 3 },
  ];
  const { slowestMs, bytes } = await run(flows, { writer: every(everyMs, false), link: linkOf(roundTripMs) });
  expect(slowestMs).toBeLessThan(30 * roundTripMs);
  expect(bytes).toBeLessThan(1_800 * keys);
});

it('wrong predictions do not make functions run over and over', async () => {
  const flow = { kinds: ['update', 'setLarger'], steps: 100, valueBytes: 1_000, paddingBytesMax: 1_000 };
  const { functionRuns } = await run([flow], { limit: { kind: 'item', bytes: 1_024 } });
  expect(functionRuns).toBeLessThan(300);
});

it.each([
  [7, 17, 240, 12],
  [8, 1.5, 18, 8],
])('pipelines on %i contended keys do not make each other lose', async (keys, functionMs, everyMs, roundTripMs) => {
  const flow = { kinds: ['updateJson', 'incr'], steps: 210, keys, functionMs };
  const { functionRuns } = await run([flow], { writer: every(everyMs), link: linkOf(roundTripMs) });
  expect(functionRuns).toBeLessThan(5 * flow.steps);
});

it('pipelines on two contended keys do not saturate a thin link with retries', async () => {
  const flow = { kinds: ['add', 'updateOrThrow'], steps: 330, keys: 2, valueBytes: 300, functionMs: 0.08 };
  const { slowestMs } = await run([flow], { writer: every(26), link: linkOf(6.3, 170), syncMs: 0.4 });
  expect(slowestMs).toBeLessThan(15_000);
});

it('clients that keep competing with slow updates keep up with their arrivals', async () => {
  const flow = { kinds: ['update'], steps: 800, burst: 1, gapMs: 20, functionMs: 1 };
  const { slowestMs } = await run([flow], { clients: 8, link: linkOf(4) });
  expect(slowestMs).toBeLessThan(5_000);
});

it('a growing backlog of slow updates does not delay another key more and more', async () => {
  const flows = [
    { kinds: ['staleCas', 'updateJson'], isShared: false, burst: 5, gapMs: 150, valueBytes: 2_700, functionMs: 30 },
    { kinds: ['set'], name: 'b', isShared: false, steps: 20, burst: 1, gapMs: 270, startMs: 800 },
  ];
  const { slowestMs } = await run(flows, { link: linkOf(5, 250) });
  expect(slowestMs).toBeLessThan(350);
});

it('updates that are too large are refused promptly while more keep arriving', async () => {
  const flow = { kinds: ['replace', 'get'], isShared: false, steps: 200, burst: 2, gapMs: 160, valueBytes: 2_400 };
  const { slowestMs } = await run([flow], { limit: { kind: 'item', bytes: 1_024 }, link: linkOf(200) });
  expect(slowestMs).toBeLessThan(3_000);
});

it('waiters behind a slow wrapper connect only once, although their reads find the lock free meanwhile', async () => {
  const link = { ...linkOf(1), handshakeMs: 570 };
  const { slowestMs } = await run([{ kinds: ['lead'], steps: 1 }], { clients: 31, link, wrapper: 'delays calls' });
  expect(slowestMs).toBeLessThan(2 * link.handshakeMs);
});

it("a wrapper's slow read before the write does not shorten a lock's lease", async () => {
  const flow = { kinds: ['lock'], steps: 1, ttlSeconds: 3, keepMs: 500 };
  await run([flow], { link: linkOf(800), wrapper: 'copies the client' });
});

/** One call on each of its own keys. */
const arrivals = (name: string, kind: string, steps: number, gapMs: number, flow: Partial<Flow>): Partial<Flow> => ({
  ...{ name, kinds: [kind], isShared: false, steps, keys: steps, burst: 1, gapMs, ttlSeconds: 600 },
  ...flow,
});

it('releases that are repeated on a full link do not get a later call rejected', async () => {
  const { flows } = await runWithFailures(
    [
      arrivals('a', 'hold', 42, 500, { burst: 6, valueBytes: 2_000, ttlSeconds: 3 }),
      arrivals('b', 'lock', 21, 167, { aborts: { share: 1, msMax: 140 } }),
      arrivals('c', 'incr', 2, 0, { kinds: ['list', 'currentLeader', 'incr'], keys: 1, startMs: 5_300 }),
    ],
    { timeoutMs: 700, link: linkOf(7.5, 16) },
  );
  expect(flows.at(-1)?.failure).toBeNull();
});

it('a lock is released although a full link briefly looks like an outage', async () => {
  const { flows } = await runWithFailures(
    [
      arrivals('a', 'hold', 68, 283, { burst: 4, valueBytes: 1_900, ttlSeconds: 10 }),
      arrivals('b', 'hold', 10, 480, { startMs: 824, aborts: { share: 1, msMax: 720 } }),
      arrivals('c', 'lead', 21, 229, { startMs: 544 }),
    ],
    { timeoutMs: 960, link: linkOf(2.8, 5.3) },
  );
  // A candidate would otherwise wait for the lock of its own earlier attempt to expire.
  expect(flows.at(-1)?.slowestMs).toBeLessThan(60_000);
});

it('large writes among small ones succeed again after a burst', async () => {
  const { flows } = await runWithFailures(
    [
      arrivals('a', 'incr', 700, 10, { keys: 1 }),
      arrivals('b', 'set', 700, 10, { keys: 50, valueBytes: 30_000 }),
      arrivals('c', 'set', 6_400, 0, { keys: 500, burst: 6_400, startMs: 1_000 }),
    ],
    { timeoutMs: 1_000, link: linkOf(60) },
  );
  const failed = flows.flatMap(({ calls }) => calls).filter(({ status }) => status !== 'done');
  expect(Math.max(...failed.map(({ madeAtMs }) => madeAtMs))).toBeLessThan(1_000 + 1.5 * 1_000);
});

it('a burst that leaves an idle connection in slow packets is sent once', async () => {
  const burst = arrivals('a', 'add', 60, 0, { burst: 60, startMs: 1_000 });
  const environment = { link: linkOf(1.4, 0.69), sharesLink: true };
  const [afterPause, atOnce] = [await run([burst], environment), await run([{ ...burst, startMs: 0 }], environment)];
  expect(afterPause.slowestMs).toBeLessThan(1.2 * (atOnce.slowestMs ?? 0));
});

describe('new locks', () => {
  const burstOf = (name: string, kind: string, steps: number, flow: Partial<Flow>) =>
    arrivals(name, kind, steps, 0, { burst: steps, ...flow });
  /** Each loop awaits one `set` after another. */
  const writers = (name: string, loops: number, writes: number, flow: Partial<Flow>) =>
    arrivals(name, 'set', loops * writes, 0, { loops, keys: loops, gapMs: null, ...flow });
  /** Each is renewed almost once per round trip. */
  const held = arrivals('held', 'lock', 130, 2, { ttlSeconds: 1, keepMs: 6_000 });
  const link = linkOf(200);

  it('are taken within a second or two beside 1,800 held locks and 300 looping writers', async () => {
    const flows = [
      arrivals('held', 'lock', 1_800, 25, { burst: 18, ttlSeconds: 10, keepMs: 8_000 }),
      writers('a', 300, 12, { startMs: 3_000 }),
      burstOf('b', 'lock', 10, { startMs: 4_000 }),
    ];
    expect((await run(flows, { link })).slowestMs).toBeLessThan(2_000);
  });

  it('are renewed in time while looping writers fill the window in bursts', async () => {
    await run([writers('a', 400, 5, { startMs: 720 }), { ...held, keepMs: 3_000 }], { link: linkOf(240) });
  });

  it('are taken although more writers keep starting', async () => {
    const growing = [1, 2, 3].map((i) => writers(`a${i}`, 150, 7, { startMs: 800 + 200 * i }));
    const flows = [held, writers('a', 300, 9, { startMs: 500 }), ...growing];
    await run([...flows, arrivals('b', 'tryLock', 20, 50, { startMs: 900 })], { link, timeoutMs: 4_000 });
  });

  it('are not held up by large writes, even if each is released at once', async () => {
    const flows = [writers('a', 300, 10, { valueBytes: 1_000 }), burstOf('b', 'lock', 1_000, { startMs: 300 })];
    expect((await run(flows, { link: linkOf(10, 1_000) })).slowestMs).toBeLessThan(1_200);
  });

  it.each([
    ['looping writers', writers('a', 100, 15, {})],
    ['writers that finish meanwhile', writers('a', 1_000, 2, {})],
    ['a burst of writes', burstOf('a', 'set', 1_500, { startMs: 290 })],
  ])("are kept while their holders' work waits beside %s", async (_, others) => {
    await run([others, burstOf('b', 'fencedIncrement', 1_280, { startMs: 300, ttlSeconds: 2 })], { link });
  });

  it('are kept beside looping writers although their holders wait, and their TTL is short', async () => {
    const jobs = burstOf('b', 'shortJob', 700, { startMs: 1_000, ttlSeconds: 3, keepMs: 500 });
    expect((await run([writers('a', 200, 12, {}), jobs], { link: linkOf(400) })).slowestMs).toBeLessThan(6_000);
  });

  it('fail only the writes that queue behind them if there are too many for the timeout', async () => {
    const flows = [writers('a', 10, 8, {}), burstOf('b', 'hold', 2_000, { startMs: 300, keepMs: 2_000 })];
    const outcome = await runWithFailures(flows, { link, timeoutMs: 1_200 });
    const failed = outcome.flows[0]?.calls.filter(({ status }) => status !== 'done') ?? [];
    expect(failed.filter(({ madeAtMs }) => madeAtMs > 300 + link.roundTripMs)).toEqual([]);
  });
});
