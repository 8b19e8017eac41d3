import { beforeEach, describe, expect, it } from 'vitest';
import { baseLevel } from '../../../src/base/versions.ts';
import type { ReadCompletion, ReplicaStatus } from '../../../src/replica/replica.ts';
import { notReadyWhileLeaving, recoveryReadiness, watchReadiness } from '../../../src/server/admin/readiness.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';

describe('readiness', () => {
  let reads: ReadCompletion[];
  let status: ReplicaStatus;
  let clock: ReturnType<typeof createManualClock>;
  let served: number;
  beforeEach(() => {
    reads = [];
    status = { ...new FakeReplica().status(), nodeId: 2, leader: 1, voters: [1, 2, 3] };
    clock = createManualClock();
    served = 0;
  });
  const watch = (changes: Partial<ReplicaStatus> = {}) => {
    status = { ...status, ...changes };
    const replica = { read: (completion: ReadCompletion) => void reads.push(completion), status: () => status };
    return watchReadiness(replica, clock.clock, () => served++);
  };

  it('becomes ready after the first read that the cluster confirms', () => {
    const readiness = watch();
    expect(readiness.current().ready).toBe(false);
    reads[0]?.onReadReady();
    expect(readiness.current()).toEqual({ ready: true, reason: '' });
    expect([reads.length, served]).toEqual([1, 1]);
  });

  it('neither serves nor is ready below the base level, and does both once the level has risen', () => {
    const readiness = watch({ level: 4, healthProblem: 'run: raftkv upgrade finish', healthProblemCode: 'lowLevel' });
    reads[0]?.onReadReady();
    expect({ ...readiness.current(), served }).toEqual({
      ready: false,
      reason: status.healthProblem,
      reasonCode: 'lowLevel',
      served: 0,
    });
    status = { ...status, level: baseLevel(), healthProblem: '' };
    clock.advance(50);
    reads[1]?.onReadReady();
    expect({ ...readiness.current(), served }).toEqual({ ready: true, reason: '', served: 1 });
  });

  it('serves reads below the base level while the disks are full', () => {
    const readiness = watch({ level: 4, refusesWrites: true });
    reads[0]?.onReadReady();
    expect(readiness.current().ready).toBe(true);
  });

  it('retries a read that timed out', () => {
    const readiness = watch();
    reads[0]?.onReadFailed('timeout');
    expect(readiness.current().ready).toBe(false);
    reads[1]?.onReadReady();
    expect(readiness.current().ready).toBe(true);
  });

  it('does not retry when the node is stopping', () => {
    watch();
    reads[0]?.onReadFailed('stopping');
    expect(reads).toHaveLength(1);
  });

  it('is not ready while no leader is known, and is ready again once there is one', () => {
    const readiness = watch();
    reads[0]?.onReadReady();
    status = { ...status, leader: 0 };
    expect(readiness.current()).toEqual({ ready: false, reason: 'no leader', reasonCode: 'noLeader' });
    status = { ...status, leader: 1 };
    expect(readiness.current().ready).toBe(true);
  });

  it('is confirmed with a quorum on every call', async () => {
    const readiness = watch();
    expect(await readiness.confirm()).toMatchObject({ ready: false });
    reads.splice(0)[0]?.onReadReady();
    const confirmation = readiness.confirm();
    reads.splice(0)[0]?.onReadReady();
    expect(await confirmation).toEqual({ ready: true, reason: '' });
    const later = readiness.confirm();
    reads.splice(0)[0]?.onReadFailed('timeout');
    expect(await later).toMatchObject({ ready: false, reason: expect.stringContaining('no majority has confirmed') });
  });

  it('is not ready after a process pause until the node has caught up', async () => {
    const readiness = watch({ appliedIndex: 70, commitIndex: 90, lastLogIndex: 80 });
    reads.splice(0)[0]?.onReadReady();
    const confirmation = readiness.confirm();
    clock.advance(60_000);
    expect(await confirmation).toEqual({
      ready: false,
      reason: 'catching up: it has applied 70 of 90 log entries',
      reasonCode: 'catchingUp',
    });
    // The result of the read that started before the pause proves nothing.
    reads.splice(0)[0]?.onReadReady();
    const afterPause = readiness.confirm();
    reads.splice(0)[0]?.onReadReady();
    expect(await afterPause).toEqual({ ready: true, reason: '' });
  });

  it('is not ready until a future voter can vote, and reports snapshot progress', () => {
    const readiness = watch({ catchingUp: 'it has received 3.5 of 30.1 MB of a snapshot' });
    reads[0]?.onReadReady();
    expect(readiness.current().reason).toBe('catching up: it has received 3.5 of 30.1 MB of a snapshot');
    status = { ...status, leader: 0 };
    expect(readiness.current().reason).toContain('3.5 of 30.1 MB');
    status = { ...status, leader: 1, catchingUp: 'it has no vote yet' };
    expect(readiness.current()).toEqual({
      ready: false,
      reason: 'catching up: it has no vote yet',
      reasonCode: 'catchingUp',
    });
    status = { ...status, catchingUp: '' };
    expect(readiness.current().ready).toBe(true);
  });

  it('does not advise adding a node that has lost its data and knows no voters', () => {
    expect(watch({ lifecycle: 'recovering', leader: 0, voters: [] }).current().reason).toBe('no leader');
  });

  it('reports a health problem or missing membership instead of guessing', () => {
    const reason = (changes: Partial<ReplicaStatus>) => watch(changes).current().reason;
    expect(reason({ healthProblem: 'nodes 1 and 3 have lost data' })).toBe('nodes 1 and 3 have lost data');
    expect(reason({ healthProblem: '', lifecycle: 'recovering', voters: [1, 3], leader: 0 })).toContain(
      'raftkv member add 2',
    );
    // A leader sends entries only to members.
    expect(watch({ leader: 1 }).current().reasonCode).toBe('catchingUp');
    const newcomer = { catchingUp: 'it has received 1.0 of 2.0 MB of a snapshot', appliedIndex: 0, lastLogIndex: 0 };
    expect(reason({ ...newcomer, commitIndex: 0 })).toBe(`catching up: ${newcomer.catchingUp}`);
    expect(reason({ catchingUp: 'it has no vote yet', appliedIndex: 5, lastLogIndex: 9 })).toBe(
      'catching up: it has no vote yet; it has applied 5 of 9 log entries',
    );
    expect(reason({ catchingUp: '', learners: [2], appliedIndex: 1, commitIndex: 1, lastLogIndex: 1 })).toContain(
      'no majority',
    );
  });

  it('lists the disconnected peers and why they are disconnected while there is no leader', () => {
    const reasonWith = (peersMissing: ReplicaStatus['peersMissing']) =>
      watch({ leader: 0, peersMissing }).current().reason;
    const unknown = { id: 1, refused: false, problem: '' };
    const down = { id: 1, refused: false, problem: 'connect ECONNREFUSED' };
    const other = { id: 3, refused: true, problem: 'refused by a peer (version): node 3 speaks protocol version 5' };
    expect(reasonWith([unknown])).toBe('no leader; node 1 is not connected');
    expect(reasonWith([unknown, { ...down, id: 3 }])).toBe(
      'no leader; nodes 1 and 3 are not connected: connect ECONNREFUSED',
    );
    expect(reasonWith([down, other])).toBe(`no leader; nodes 1 and 3 are not connected: ${other.problem}`);
  });

  it('reports how much of the log has been read during startup', async () => {
    let bytes = 0;
    const readiness = recoveryReadiness(() => bytes);
    expect(readiness.current()).toEqual({
      ready: false,
      reason: 'recovering the log: it has read 0.0 MB',
      reasonCode: 'loadingLog',
    });
    bytes = 123_456_789;
    expect((await readiness.confirm()).reason).toBe('recovering the log: it has read 123.5 MB');
  });

  it('is not ready while the node is being removed from the cluster', async () => {
    let isLeaving = false;
    const readiness = notReadyWhileLeaving(
      () => recoveryReadiness(() => 0),
      () => isLeaving,
    );
    expect(readiness.current().reason).toContain('recovering the log');
    isLeaving = true;
    expect([readiness.current(), await readiness.confirm()]).toEqual(
      Array(2).fill({ ready: false, reason: 'this node is being removed from the cluster', reasonCode: 'leaving' }),
    );
  });
});
