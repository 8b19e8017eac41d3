import { describe, expect, it } from 'vitest';
import { createConnectedNetwork, createNetwork, ScriptedNode } from './fake-network.ts';

type Network = ReturnType<typeof createNetwork>;

const LARGE_BYTES = 100_000;

async function createSlowNetwork() {
  const { nodes, sender, events, run, step, timeOf } = await createConnectedNetwork();
  const write = (bytes: number) => sender.send(['t'], Buffer.from(`touch ${'x'.repeat(bytes)}`), 'once');
  const holdWrites = (isHeld: boolean) => {
    for (const node of nodes) node.slowRequests = isHeld ? /touch/ : null;
  };
  const countFailovers = () => events.filter((event) => event.startsWith('failover')).length;

  /** Makes a write that the nodes answer after `ms`, and returns how often the client fails over meanwhile. */
  async function failoversDuring(bytes: number, ms: number): Promise<number> {
    const before = countFailovers();
    holdWrites(true);
    const result = write(bytes);
    await run(ms);
    holdWrites(false);
    await timeOf(result);
    return countFailovers() - before;
  }
  return { nodes, sender, run, step, timeOf, write, holdWrites, countFailovers, failoversDuring };
}

it('leaves each node after the node timeout while none responds', async () => {
  const { failoversDuring } = await createSlowNetwork();
  expect(await failoversDuring(LARGE_BYTES, 7_000)).toBe(2);
});

it('waits longer for the next node if the first was only slow, but not forever', async () => {
  const { nodes, run, write, holdWrites, countFailovers } = await createSlowNetwork();
  holdWrites(true);
  write(LARGE_BYTES).catch(() => {});
  await run(4_000);
  nodes[0].replyTo = () => 'SERVER_ERROR session moved: nothing was changed';
  await run(7_000);
  expect(countFailovers()).toBe(1);
  await run(2_000);
  expect(countFailovers()).toBe(2);
});

it('stays with its node if large writes have been getting slower', async () => {
  const { failoversDuring } = await createSlowNetwork();
  for (const ms of [2_000, 3_500, 5_000]) expect(await failoversDuring(LARGE_BYTES, ms)).toBe(0);
});

it.each([
  ['once if it takes as long as the last one', 800, 1],
  ['again if it takes much longer than the last one', 2_500, 2],
])('after a pause, sends a write %s', async (_, ms, attempts) => {
  const { nodes, run, failoversDuring } = await createSlowNetwork();
  await failoversDuring(4_000, 800);
  await run(10_000);
  const countAttempts = () => nodes[0].requests.filter((request) => request.includes('touch')).length;
  const before = countAttempts();
  await failoversDuring(4_000, ms);
  expect(countAttempts() - before).toBe(attempts);
});

it.each([1_500, 2_500, 4_000])('stops resending after each pause if writes keep taking %i ms', async (ms) => {
  const { nodes, run, timeOf, write } = await createSlowNetwork();
  for (const node of nodes) node.msPerByte = ms / 4_000;
  const countAttempts = () => nodes.flatMap(({ requests }) => requests).filter((each) => each.includes('touch')).length;
  const writeTwice = async () => {
    for (let i = 0; i < 2; i++) await run(15_000).then(() => timeOf(write(4_000)));
  };
  await writeTwice();
  const before = countAttempts();
  await writeTwice();
  expect(countAttempts() - before).toBe(2);
});

it.each([
  { stallMs: 2_000, stalledWrites: 1, quickWrites: 0, bytes: 2_000 },
  { stallMs: 6_000, stalledWrites: 1, quickWrites: 0, bytes: 2_000 },
  { stallMs: 6_000, stalledWrites: 3, quickWrites: 0, bytes: 2_000 },
  { stallMs: 6_000, stalledWrites: 1, quickWrites: 100, bytes: 8_000 },
])('replaces a dropped connection in about a second after %o', async (row) => {
  const { nodes, run, timeOf, write, failoversDuring } = await createSlowNetwork();
  for (const node of nodes) node.roundTripMs = 30;
  for (let i = 1; i < row.stalledWrites; i++) void write(2_000);
  await failoversDuring(2_000, row.stallMs);
  await timeOf(Promise.all(Array.from({ length: row.quickWrites }, () => write(10))));
  await run(15_000);
  for (const node of nodes) for (const socket of node.sockets) socket.write = () => {};
  expect(await timeOf(write(row.bytes))).toBeLessThan(1_250);
});

it('gives a small write no more time after a slow large one', async () => {
  const { failoversDuring } = await createSlowNetwork();
  await failoversDuring(LARGE_BYTES, 2_500);
  expect(await failoversDuring(10, 3_500)).toBe(1);
});

it.each([
  ['stays with its node behind a large write that is slow as usual', LARGE_BYTES, 4_500, 0],
  ['leaves its node behind a large write that is much slower than usual', LARGE_BYTES, 6_500, 1],
  ['gets no more time behind a small write', 10, 3_500, 1],
])('an unanswered read %s', async (_, bytes, ms, failovers) => {
  const { nodes, sender, run, write, countFailovers, failoversDuring } = await createSlowNetwork();
  await failoversDuring(LARGE_BYTES, 2_500);
  // On a full link, the probes wait too.
  for (const node of nodes) node.slowRequests = /touch|get /;
  sender.send(['r'], Buffer.from('get r\r\n'), 'read').catch(() => {});
  await run(1_000);
  write(bytes).catch(() => {});
  await run(ms - 1_000);
  expect(countFailovers()).toBe(failovers);
});

it('resends an unanswered read ahead of the large write that it has waited for', async () => {
  const { nodes, sender, run, write, failoversDuring } = await createSlowNetwork();
  await failoversDuring(LARGE_BYTES, 2_500);
  for (const node of nodes) node.slowRequests = /touch|get /;
  write(LARGE_BYTES).catch(() => {});
  await run(2_000);
  sender.send(['r'], Buffer.from('get r\r\n'), 'read').catch(() => {});
  await run(4_500);
  const resent = nodes.slice(1).flatMap((node) => node.requests.flatMap((text) => /get r|touch/.exec(text) ?? []));
  expect(resent).toEqual(['get r', 'touch']);
});

describe.each([
  ['reads', false],
  ['reads and writes', true],
])('when a node behind a balancer freezes during a large write, after a stall and a minute of %s', (_, hasWrites) => {
  async function readAfterStall(timeoutMs: number, stall: (network: Network, node: ScriptedNode) => Promise<void>) {
    const node = new ScriptedNode();
    const network = createNetwork([node], { timeoutMs });
    const { sender, run, timeOf, get, touch } = network;
    await timeOf(Promise.all([get(), touch()]));
    const smallWrites = Promise.all(Array.from({ length: 200 }, touch));
    await stall(network, node);
    await timeOf(smallWrites);
    for (let i = 0; i < 60; i++) {
      await run(1_000);
      await timeOf(Promise.all([get(), hasWrites && touch()]));
    }
    // The balancer passes the probe to the frozen node too, and other new connections to a healthy one.
    node.slowRequests = /raftkv:probe/;
    for (const socket of node.sockets) socket.write = () => {};
    sender.send(['t'], Buffer.from(`touch ${'x'.repeat(500_000)}`), 'once').catch(() => {});
    return timeOf(get());
  }

  it('a read waits one node timeout if the application was blocked', async () => {
    expect(await readAfterStall(15_000, ({ step }) => step(5_000))).toBeLessThan(3_500);
  });

  it('a read succeeds within a short timeout if there was an outage', async () => {
    const outage = async ({ run }: Network, node: ScriptedNode) => {
      node.state = 'no-leader';
      await run(1_900);
      node.state = 'up';
    };
    expect(await readAfterStall(5_000, outage)).toBeLessThan(3_500);
  });
});

it('does not blame the link for a slow small write', async () => {
  const { failoversDuring } = await createSlowNetwork();
  await failoversDuring(10, 2_500);
  expect(await failoversDuring(LARGE_BYTES, 3_500)).toBe(1);
});

it('forgets an outage once a large write is quick again', async () => {
  const { failoversDuring } = await createSlowNetwork();
  await failoversDuring(LARGE_BYTES, 2_500);
  await failoversDuring(LARGE_BYTES, 0);
  expect(await failoversDuring(LARGE_BYTES, 3_500)).toBe(1);
});

it('still leaves a silent node before the call times out after the process was suspended', async () => {
  const { step, write, failoversDuring } = await createSlowNetwork();
  const result = write(LARGE_BYTES);
  await step(600_000);
  await result;
  expect(await failoversDuring(LARGE_BYTES, 13_000)).toBe(1);
});
