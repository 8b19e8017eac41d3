import { expect, it } from 'vitest';
import type { Core } from '../../../src/raft/state/core.ts';
import { Expiry } from '../../../src/replica/time/expiry.ts';
import { Cluster, ELECTION_MS, FRAME_KIND } from '../cluster.ts';
import { contextOf, loopOf } from '../support.ts';

it('no node returns an expired item, even without writes', async () => {
  const cluster = await Cluster.start();
  for (const id of [...cluster.ids, ...cluster.ids]) {
    const write = cluster.set(id, 'a', 'x', 2);
    while (write.outcomes.length === 0) await cluster.run(1);
    await cluster.run(1990);
    const early = cluster.read(id, 'a');
    while (early.outcomes.length === 0) await cluster.run(0.1);
    // The item's TTL started before its write was acknowledged.
    await cluster.run(10);
    const late = cluster.read(id, 'a');
    while (late.outcomes.length === 0) await cluster.run(0.1);
    expect([write, early, late].map(({ outcomes }) => outcomes[0])).toEqual(['stored', 'x', 'none']);
  }
});

it('a busy node returns no expired item even if its timer is late', async () => {
  for (const nodes of [1, 3]) {
    const cluster = await Cluster.start({ nodes });
    for (const id of cluster.ids) {
      cluster.set(id, 'a', 'x', 1);
      await cluster.run(900);
      cluster.clock.nowMs += 200;
      const read = cluster.read(id, 'a');
      await cluster.waitUntilIdle();
      expect([id, read.outcomes]).toEqual([id, ['none']]);
    }
  }
});

it.each([
  ['the time', FRAME_KIND.heartbeatReply],
  ['what is committed', FRAME_KIND.appendReply],
])('a new leader that does not know %s yet returns no item that expired while there was no leader', async (_, late) => {
  const cluster = await Cluster.start();
  cluster.set(1, 'a', 'x', 5);
  await cluster.run(10);
  for (const id of cluster.ids) cluster.kill(id);
  await cluster.run(60_000);
  cluster.network.admits = (_from, _to, bytes) => bytes[0] !== late;
  for (const id of cluster.ids) await cluster.restart(id);
  const reads = cluster.ids.map((id) => cluster.read(id, 'a'));
  while (cluster.leader() === 0) await cluster.run(10);
  await cluster.run(100);
  cluster.network.admits = () => true;
  await cluster.run(ELECTION_MS);
  expect(reads.map(({ outcomes }) => outcomes)).toEqual(reads.map(() => ['none']));
});

it('a leader returns no item that expires during a leadership transfer', async () => {
  const cluster = await Cluster.start();
  cluster.set(1, 'a', 'x', 1);
  await cluster.run(950);
  cluster.network.admits = (_from, _to, bytes) => bytes[0] !== FRAME_KIND.timeoutNow;
  const handingOver = cluster.replica(1).transferLeadership();
  await cluster.run(100);
  const reads = cluster.ids.map((id) => cluster.read(id, 'a'));
  await cluster.run(ELECTION_MS);
  await handingOver;
  expect(reads.map(({ outcomes }) => outcomes)).toEqual(reads.map(() => ['none']));
});

it('a leader uses the clocks of the majority during a transfer, even if its own is slow', () => {
  const context = contextOf({
    clock: { wallMs: () => 1000 },
    stateMachine: { nextEventMs: () => 5000, appliedIndex: 0 },
  });
  const loop = loopOf({ leading: { transfer: {} } } as Core);
  const outcomeAt = (timeMs: number | null) => new Expiry(context, loop, { advance: () => timeMs }).expireDueItems();
  expect([4999, 5000, null].map(outcomeAt)).toEqual(['done', 'blocked', 'done']);
});

it('a stopped node leaves no timer behind for an item that is about to expire', async () => {
  const cluster = await Cluster.start({ nodes: 1 });
  cluster.set(1, 'a', 'x', 1);
  await cluster.run(100);
  await cluster.stop(1);
  expect(cluster.clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
});

it('reads are served while all disks are full, however many items are due', { tags: 'long' }, async () => {
  const cluster = await Cluster.start();
  cluster.set(1, 'lasting', 'x');
  for (let i = 0; i < 400; i++) {
    cluster.set(1, `due${i}`, 'x', 6);
    await cluster.run(12);
  }
  for (const id of cluster.ids) cluster.node(id).disk.capacityBytes = 0;
  const items = () => cluster.replica(2).status().items;
  for (let i = 0; i < 25; i++) {
    await cluster.run(300);
    const read = cluster.read(2, 'lasting');
    await cluster.run(50);
    expect(read.outcomes).toEqual(['x']);
  }
  expect(items()).toBeGreaterThan(1);
  for (const id of cluster.ids) cluster.node(id).disk.capacityBytes = Number.POSITIVE_INFINITY;
  await cluster.run(5000);
  expect(items()).toBe(1);
});

it('has a deadline at the next expiration, at least 10 ms after its last entry, and none after stepping down', () => {
  let nowMs = 100;
  let eventMs = 5300;
  const stateMachine = { nextEventMs: () => eventMs, appliedIndex: 0 };
  const core = { log: { lastIndex: 0 }, leading: { transfer: null } } as Core;
  const loop = loopOf(core, { onStep: () => (stateMachine.appliedIndex = ++core.log.lastIndex) });
  const context = contextOf({ clock: { monotonicMs: () => nowMs }, stateMachine });
  const expiry = new Expiry(context, loop, { advance: () => 5000 + nowMs });
  const at = (ms: number) => {
    nowMs = ms;
    expiry.onTimer();
    return [core.log.lastIndex, expiry.deadlineMs()];
  };
  // Node.js timers can fire up to a millisecond early.
  expect([100, 299.5, 300].map(at)).toEqual([
    [0, 300],
    [0, 300],
    [1, Number.POSITIVE_INFINITY],
  ]);
  eventMs = 5301;
  expect(at(302)).toEqual([1, 310]);
  core.leading = null;
  expect(at(310)).toEqual([1, Number.POSITIVE_INFINITY]);
});
