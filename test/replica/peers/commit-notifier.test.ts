import { describe, expect, it } from 'vitest';
import { addressOf, Cluster, FRAME_KIND, TIMING } from '../cluster.ts';

/** Starts a cluster led by node 1, and records which followers are sent `commit` messages from then on. */
async function start(): Promise<{ cluster: Cluster; told: number[] }> {
  const cluster = await Cluster.start();
  const told: number[] = [];
  cluster.network.admits = (_, to, bytes) => {
    if (bytes[0] === FRAME_KIND.commit) told.push(to);
    return true;
  };
  return { cluster, told };
}

describe('commit notices', () => {
  it('are sent immediately only to the follower whose clients are waiting for the write', async () => {
    const { cluster, told } = await start();
    const writes = [cluster.set(1, 'a', 'x')];
    await cluster.waitUntilIdle();
    expect(told).toEqual([]);
    writes.push(cluster.set(3, 'b', 'y'));
    await cluster.waitUntilIdle();
    expect(told).toEqual([3]);
    expect(writes.flatMap(({ outcomes }) => outcomes)).toEqual(['stored', 'stored']);
  });

  it('reach a reading follower before its ReadIndex response', async () => {
    const { cluster, told } = await start();
    cluster.set(1, 'a', 'x');
    await cluster.waitUntilIdle();
    expect(cluster.value(2, 'a')).toBeUndefined();
    const read = cluster.read(2, 'a');
    await cluster.waitUntilIdle();
    expect(read.outcomes).toEqual(['x']);
    expect(told).toEqual([2]);
    cluster.read(2, 'a');
    await cluster.waitUntilIdle();
    expect(told).toEqual([2]);
  });

  it('are sent immediately to a follower with subscribers, without extra messages', async () => {
    const { cluster, told } = await start();
    const write = async (value: string) => {
      cluster.set(1, 'a', value);
      await cluster.waitUntilIdle();
      return cluster.ids.map((id) => cluster.value(id, 'a'));
    };
    for (const id of [1, 2]) cluster.replica(id).view.onApplied = () => {};
    await cluster.run(TIMING.heartbeatIntervalMs);
    const kinds: number[] = [];
    const { admits } = cluster.network;
    cluster.network.admits = (from, to, bytes) => {
      kinds.push(bytes[0] ?? 0);
      return admits(from, to, bytes);
    };
    expect([await write('x'), await write('y')]).toEqual([
      ['x', 'x', undefined],
      ['y', 'y', 'x'],
    ]);
    expect(told).toEqual([2, 2]);
    expect(new Set(kinds)).toEqual(new Set([FRAME_KIND.append, FRAME_KIND.appendReply, FRAME_KIND.commit]));
    for (const id of [1, 2]) cluster.replica(id).view.onApplied = null;
    await cluster.run(TIMING.heartbeatIntervalMs);
    await write('z');
    expect(told).toEqual([2, 2]);
  });

  it('reach the other followers with the next heartbeat', async () => {
    const { cluster, told } = await start();
    cluster.set(1, 'a', 'x');
    await cluster.run(TIMING.heartbeatIntervalMs);
    expect(cluster.ids.map((id) => cluster.value(id, 'a'))).toEqual(['x', 'x', 'x']);
    expect(told).toEqual([]);
  });

  it('for a membership change are sent to all followers immediately', async () => {
    const { cluster, told } = await start();
    const change = cluster.replica(1).changeMembers({ op: 'update', id: 3, address: addressOf(9) });
    await cluster.waitUntilIdle();
    await change;
    expect(new Set(told)).toEqual(new Set([2, 3]));
  });
});
