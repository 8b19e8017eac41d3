import { describe, expect, it } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/state/configuration.ts';
import { describeFullDisk, describeLostQuorum } from '../../../src/replica/health/health.ts';
import { coreOf } from '../cores.ts';

describe('the health problem', () => {
  it('reports a full disk on this node or on too many nodes, and whether writes are rejected', () => {
    const core = coreOf(1);
    core.leader = 2;
    expect(describeFullDisk(core)).toBe('');
    core.clusterFull = true;
    const refusal = 'no quorum of nodes has free disk space: writes are refused, reads are served';
    expect(describeFullDisk(core)).toBe(refusal);
    core.diskFull = true;
    const ownDisk = 'the disk of node 1 is full: its log cannot grow until space is freed';
    expect(describeFullDisk(core)).toBe(`${ownDisk}; ${refusal}`);
    core.clusterFull = false;
    expect(describeFullDisk(core)).toBe(`${ownDisk}; the cluster accepts writes`);
    core.leader = 0;
    expect(describeFullDisk(core)).toBe(ownDisk);
  });

  it.each([
    [[1, 2, 3], [], ''],
    [[1, 2, 3], [2], ''],
    [[1, 2, 3], [2, 3], 'nodes 2 and 3 lost data'],
    [[1, 2, 3], [1, 2, 3], 'nodes 1, 2 and 3 lost data'],
    [[1, 2], [2], 'node 2 lost data'],
    [[1, 2, 3, 4], [4], ''],
    [[1, 2, 3, 4], [3, 4], 'nodes 3 and 4 lost data'],
    [[1, 2, 3], [7, 8, 9], ''],
    [[], [1], ''],
  ])('with voters %j, of which %j lost data: %s', (voters, lost, said) => {
    const core = coreOf(1, { configuration: createVoterConfiguration(voters) });
    expect(describeLostQuorum(core, new Set(lost)).slice(0, said.length || undefined)).toBe(said);
  });

  it('counts both halves of a joint configuration', () => {
    const configuration = { ...createVoterConfiguration([1, 2, 3]), votersOutgoing: [3, 4, 5] };
    const core = coreOf(1, { configuration });
    expect(describeLostQuorum(core, new Set([3]))).toBe('');
    expect(describeLostQuorum(core, new Set([4, 5]))).toMatch(/nodes 4 and 5 lost data.*among nodes 3, 4 and 5/);
  });
});
