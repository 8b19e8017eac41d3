import { describe, expect, it } from 'vitest';
import { watchStream } from '../../../src/client/nodes/watch-stream.ts';
import { Random } from '../../support/random.ts';
import { createNetwork, ScriptedNode } from './fake-network.ts';

const MINUTE_MS = 60_000;

/** A client that starts with the first node, and alternates a write and a read. */
function startClient(...roundTrips: number[]) {
  const nodes = roundTrips.map((roundTripMs) => Object.assign(new ScriptedNode(), { roundTripMs }));
  const network = createNetwork(nodes);
  const nowMs = network.time.clock.monotonicMs;
  const callMs = () => network.timeOf(network.incr().then(network.get));
  return {
    ...network,
    nodes,
    nowMs,
    callMs,
    moves: () => network.events.filter((event) => event.startsWith('failover')),
    dials: () => nodes.reduce((sum, { dials }) => sum + dials, 0),
    setRoundTrips(roundTripOf: (index: number) => number) {
      for (const [index, node] of nodes.entries()) node.roundTripMs = roundTripOf(index);
    },
    async work(ms: number, beforeCall: () => unknown = () => {}) {
      for (const endMs = nowMs() + ms; nowMs() < endMs; await callMs()) await beforeCall();
    },
  };
}

describe('a client with a slow node', () => {
  it.each([50, 100, 300])('leaves a node that takes %i ms from the start', async (roundTripMs) => {
    const { work, callMs, moves, nodes } = startClient(roundTripMs, 0, 0);
    await work(8_000);
    expect([await callMs(), moves().length, nodes[0]?.sockets.size]).toEqual([20, 1, 0]);
  });

  it('finds the fast node among slow and dead ones', async () => {
    const { work, moves, nodes } = startClient(100, 0, 100, 0);
    Object.assign(nodes[3] ?? {}, { state: 'down' });
    await work(15_000);
    expect(moves()).toEqual(['failover node:0 node:1']);
  });

  it('leaves soon after the others have replaced their slow leader', async () => {
    const { work, moves, setRoundTrips } = startClient(100, 100, 100);
    await work(6_000);
    setRoundTrips((index) => (index === 0 ? 100 : 0));
    await work(9_000);
    expect(moves()).toHaveLength(1);
  });

  it('leaves promptly after a long time on an evenly slow network', async () => {
    const { work, moves, setRoundTrips } = startClient(30, 30, 30);
    await work(4 * MINUTE_MS);
    setRoundTrips((index) => (index === 0 ? 200 : 30));
    await work(8_000);
    expect(moves()).toHaveLength(1);
  });

  it('leaves if it only waits for a subscription', async () => {
    const { streams, timeOf, moves } = startClient(100, 0, 0);
    const subscribing = streams.follow('a');
    await timeOf(subscribing);
    for (let i = 0; i < 60; i++) await timeOf((await subscribing).current());
    expect(moves()).toHaveLength(1);
  });

  it('sends a write without a session once, reports no error, and keeps a watch', async () => {
    const { nodes, pool, events, incr, run, moves } = startClient(100, 0, 0);
    for (const node of nodes) node.hasSessions = false;
    void watchStream(pool, Buffer.from('watch\r\n'), () => {}, []);
    for (let i = 0; i < 200; i++, await run(30)) void incr();
    const writes = nodes.flatMap(({ requests }) => requests).filter((request) => request.includes('incr'));
    expect([writes.length, moves().length, nodes[0]?.sockets.size]).toEqual([200, 1, 1]);
    expect(events.join()).not.toContain('error');
  });

  it('does not resend a read between two writes of its key, which could then see the later one', async () => {
    const { nodes, sender, incr, timeOf, moves } = startClient(100, 0, 0);
    const read = () => sender.send(['n'], Buffer.from('get n\r\n'), 'read');
    for (let i = 0; i < 80; i++) await timeOf(Promise.all([incr(), read(), incr()]));
    const reads = nodes.flatMap(({ requests }) => requests).filter((request) => request.includes('get n'));
    expect([reads.length, moves().length]).toEqual([80, 1]);
  });

  it('closes its probes when it is closed during a comparison', async () => {
    const { nodes, sender, work, timeOf } = startClient(100, 0);
    await work(1_500);
    expect(nodes[1]?.sockets.size).toBe(1);
    await timeOf(sender.close());
    expect(nodes.map(({ sockets }) => sockets.size)).toEqual([0, 0]);
  });
});

describe('a client with no reason to move', () => {
  it('opens no connection while responses are fast, even if the application keeps pausing', async () => {
    const { work, dials, get, step } = startClient(0, 0, 0);
    for (let i = 0; i < 30; i++) await work(1_000).then(() => Promise.all([get(), step(2_000)]));
    expect(dials()).toBe(2);
  });

  it('settles at one extra connection a minute if all nodes are slow, and at none when idle', async () => {
    const { work, run, dials, moves } = startClient(100, 100, 100);
    await work(3 * MINUTE_MS);
    const early = dials();
    await work(3 * MINUTE_MS);
    expect(early).toBeLessThan(15);
    await run(2 * MINUTE_MS);
    expect([dials() - early, moves()]).toEqual([3, []]);
  });

  it('moves only once if its own load slows down whichever node it uses', async () => {
    const { work, moves, setRoundTrips } = startClient(100, 0, 0);
    const current = () => Number(moves().at(-1)?.at(-1) ?? 0);
    await work(5 * MINUTE_MS, () => setRoundTrips((index) => (index === current() ? 100 : 0)));
    expect(moves()).toHaveLength(1);
  });

  it('does not return to a node whose fault comes and goes', async () => {
    const { work, moves, setRoundTrips, nowMs } = startClient(0, 0, 0);
    await work(2 * MINUTE_MS, () => setRoundTrips((index) => (index === 0 && nowMs() % 8_000 < 4_000 ? 100 : 0)));
    expect(moves()).toHaveLength(1);
  });
});

it('spreads clients over the other nodes during a rolling restart', async () => {
  const random = new Random(1);
  const counts = { 'connect node:0': 0, 'connect node:1': 0 };
  for (let client = 0; client < 120; client++) {
    const nodes = [new ScriptedNode(), new ScriptedNode(), new ScriptedNode()];
    const { get, timeOf, run, events } = createNetwork(nodes, { random: () => random.between(0, 1) });
    await timeOf(get());
    for (const node of nodes) {
      node.state = 'down';
      await timeOf(get());
      node.state = 'up';
      await run(200);
    }
    counts[events.findLast((event) => event.startsWith('connect')) as keyof typeof counts]++;
  }
  expect(Math.min(...Object.values(counts))).toBeGreaterThan(30);
});
