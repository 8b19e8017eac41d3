import { describe, expect, it } from 'vitest';
import type { Message, NodeId } from '../../src/raft/state/types.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import type { SimulatedDisk } from '../../src/scenario/simulated-disk.ts';
import {
  configurationOfSize,
  coreOf,
  crash,
  ELECTION_TIMEOUT_TICKS,
  elect,
  HEARTBEAT_INTERVAL_TICKS,
  restart,
  smallCluster,
  stabilize,
  tick,
} from './small-cluster.ts';

const ADDRESS = { host: 'new.example', clientPort: 1, peerPort: 2, adminPort: 3 };

function run(cluster: CoreCluster, ids: readonly NodeId[], ticks = 6 * ELECTION_TIMEOUT_TICKS): void {
  for (let i = 0; i < ticks; i++) {
    for (const id of ids) tick(cluster, id);
    stabilize(cluster);
  }
}

/** Like `stabilize`, but also drops matching responses to messages that were just delivered. */
function stabilizeWithout(cluster: CoreCluster, isLost: (message: Message) => boolean): void {
  for (let moved = true; moved; ) {
    moved = [...cluster.nodes.keys()].some((id) => cluster.flushDisk(id));
    cluster.wire = cluster.wire.filter((message) => !isLost(message));
    if (cluster.wire.length === 0) continue;
    moved = true;
    cluster.deliver(0);
  }
}

const directoryIdOf = (cluster: CoreCluster, id: NodeId) =>
  cluster.node(1).core?.configurations.current.details.find((detail) => detail.id === id)?.directoryId;

/** Three voters, of which node 3 has recovered with a new disk. Also returns its old disk. */
function healed(): { cluster: CoreCluster; old: SimulatedDisk } {
  const cluster = smallCluster(configurationOfSize(3));
  elect(cluster, 1);
  cluster.propose(1, 'first');
  stabilize(cluster);
  crash(cluster, 3);
  cluster.wipe(3);
  restart(cluster, 3);
  run(cluster, [1, 2, 3]);
  const { disk } = cluster.node(3);
  expect(cluster.node(1).core?.configurations.current.voters).toEqual([1, 2, 3]);
  expect(directoryIdOf(cluster, 3)).toBe(disk.directoryId);
  const [old] = disk.lostDisks;
  if (old === undefined) throw new Error('no disk was lost');
  return { cluster, old };
}

describe('an old disk that is restored after a newer directory has superseded it', () => {
  it('does not help elect a node that lacks entries the newer directory helped commit', () => {
    const { cluster, old } = healed();
    cluster.propose(1, 'second');
    stabilize(cluster, ({ from, to }) => from === 2 || to === 2);
    expect(cluster.node(1).core?.log.commitIndex).toBe(cluster.node(1).core?.log.lastIndex);
    crash(cluster, 1);
    crash(cluster, 3);
    cluster.restoreDisk(3, old);
    restart(cluster, 3);
    run(cluster, [2, 3]);
    expect(cluster.leader()).toBeUndefined();
    restart(cluster, 1);
    run(cluster, [1, 2, 3]);
    expect(cluster.leader()).toBeDefined();
    expect(directoryIdOf(cluster, 3)).toBe(0);
  });

  it('catches up under the same leader, which discards its progress for the newer directory', () => {
    const { cluster, old } = healed();
    crash(cluster, 3);
    cluster.restoreDisk(3, old);
    restart(cluster, 3);
    run(cluster, [1, 2, 3]);
    expect(cluster.node(3).core?.log.lastIndex).toBe(cluster.node(1).core?.log.lastIndex);
    expect(directoryIdOf(cluster, 3)).toBe(0);
    expect(cluster.node(1).core?.configurations.current.voters).toEqual([1, 2, 3]);
  });

  it('does not commit its own entries on a heartbeat that was meant for the newer directory', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 3);
    const abandonedIndex = coreOf(cluster, 3).log.lastIndex + 1;
    cluster.propose(3, 'abandoned');
    stabilize(cluster, ({ from }) => from === 3);
    crash(cluster, 3);
    cluster.wipe(3);
    elect(cluster, 1);
    restart(cluster, 3);
    run(cluster, [1, 2, 3]);
    expect(coreOf(cluster, 3).log.commitIndex).toBeGreaterThan(abandonedIndex);
    cluster.crash(3);
    const [old] = cluster.node(3).disk.lostDisks;
    if (old === undefined) throw new Error('no disk was lost');
    cluster.restoreDisk(3, old);
    cluster.start(3);
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    stabilizeWithout(cluster, ({ kind, to }) => to === 3 && kind !== 'heartbeat');
    const { leader, log } = coreOf(cluster, 3);
    expect({ leader, lastIndex: log.lastIndex }).toEqual({ leader: 1, lastIndex: abandonedIndex });
    expect(log.commitIndex).toBeLessThan(abandonedIndex);
  });

  it('does not confirm reads for a leader that the newer directory helped replace', () => {
    const { cluster, old } = healed();
    for (const peer of [2, 3]) cluster.partitions.add(`1->${peer}`).add(`${peer}->1`);
    tick(cluster, 3, ELECTION_TIMEOUT_TICKS);
    tick(cluster, 2, ELECTION_TIMEOUT_TICKS);
    stabilize(cluster);
    expect(cluster.leader()?.id).toBe(2);
    cluster.propose(2, 'newer');
    stabilize(cluster);
    cluster.crash(3);
    cluster.restoreDisk(3, old);
    cluster.partitions.clear();
    for (const peer of [1, 3]) cluster.partitions.add(`2->${peer}`).add(`${peer}->2`);
    cluster.start(3);
    // Hold back the entries that would tell the old directory that it was superseded.
    const isLost = ({ kind }: Message) => kind === 'append';
    const reads = [cluster.read(1)];
    // Node 2 does not respond, so let the leader reach node 3.
    tick(cluster, 1, 2);
    stabilizeWithout(cluster, isLost);
    expect(cluster.node(3).core?.leader).toBe(1);
    reads.push(cluster.read(3));
    stabilizeWithout(cluster, isLost);
    expect(reads.map((read, i) => cluster.node(2 * i + 1).readResults.get(read))).toEqual([undefined, undefined]);
  });
});

describe('a directory listed in a committed configuration', () => {
  it('counts only after persisting its status, so that a crash cannot leave the cluster leaderless', () => {
    const cluster = smallCluster(configurationOfSize(1), { nonMemberIds: [2] });
    elect(cluster, 1);
    cluster.start(2);
    cluster.change(1, { op: 'add', id: 2, address: ADDRESS, joins: true, replaces: 0 });
    cluster.advanceRecovery = () => false;
    restart(cluster, 2);
    run(cluster, [1, 2]);
    expect(cluster.node(2).recoveryWrite).toBe('pending');
    expect(cluster.node(2).core?.eligibility.lifecycle).toBe('recovering');
    expect(cluster.node(1).core?.configurations.current).toMatchObject({ voters: [1], learners: [2] });
    for (const id of [1, 2]) crash(cluster, id);
    Reflect.deleteProperty(cluster, 'advanceRecovery');
    for (const id of [1, 2]) restart(cluster, id);
    run(cluster, [1, 2]);
    expect(cluster.leader()?.configurations.current).toMatchObject({ voters: [1, 2], votersOutgoing: [] });
    expect(cluster.node(2).disk.lifecycle).toBe('normal');
  });

  it('reports recovery once per incarnation, and never from an applied input, whose effects are ignored', () => {
    let reports = 0;
    const cluster = smallCluster(configurationOfSize(3), {
      observe: (_core, _before, { recovered }) => {
        if (recovered) reports++;
      },
    });
    elect(cluster, 1);
    cluster.crash(3);
    cluster.wipe(3);
    cluster.advanceRecovery = () => false;
    restart(cluster, 3);
    run(cluster, [1, 2, 3]);
    expect(reports).toBe(1);
    const { raft } = cluster.node(3);
    if (raft === null) throw new Error('node 3 is down');
    raft.core.eligibility.recoveryReported = false;
    expect(raft.step({ kind: 'applied', index: raft.core.log.commitIndex }).recovered).toBe(false);
    expect(raft.step({ kind: 'tick' }).recovered).toBe(true);
  });
});
