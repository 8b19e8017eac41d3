import { describe, expect, it } from 'vitest';
import { buildHeadline } from '../../../src/page/model/headline.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { type TestNode, viewWith } from '../views.ts';

const leader: TestNode = { sample: sampleWith({ role: 'leader' }) };
const follower: TestNode = { sample: sampleWith() };
const down: TestNode = { sample: sampleWith(), reachable: false };

describe('the headline names the leader and the number of tolerated failures', () => {
  it.each([
    ['three nodes', [leader, follower, follower], 'All 3 nodes are serving. The cluster can tolerate 1 failure.'],
    ['five', [leader, follower, follower, follower, follower], /All 5 .* can tolerate 2 failures\.$/],
    ['three, one down', [leader, follower, down], /^2 of 3 .* but cannot tolerate another failure\.$/],
    ['three, one not ready', [leader, follower, { sample: sampleWith({ ready: false }) }], /^2 of 3 /],
    ['a single node', [leader], 'It is the only node, so its data is on one disk.'],
  ])('%s', (_what, nodes, detail) => {
    const headline = buildHeadline(viewWith({}, nodes));
    expect(headline.title).toBe('Node 1 is the leader.');
    expect(headline.detail).toMatch(detail);
    expect(headline.tone).toBe(
      nodes.every(({ reachable, sample }) => reachable !== false && sample?.ready) ? 'healthy' : 'degraded',
    );
  });
});

it('a node that is restoring its data counts toward the total', () => {
  const nodes = [leader, { sample: sampleWith({ role: 'learner', ready: false }) }, follower];
  const { detail, tone } = buildHeadline(viewWith({ voters: [1, 3], joining: [2] }, nodes));
  expect(detail).toBe('2 of 3 nodes are serving. The cluster is available, but cannot tolerate another failure.');
  expect(tone).toBe('degraded');
});

it.each([
  ['store', 'The store is full.'],
  ['requestIds', 'New request IDs are being rejected.'],
  ['connections', 'New clients are being rejected.'],
])('a node with full %s takes over the headline while it is reachable', (resource, title) => {
  const sample = sampleWith({ full: [resource] });
  expect(buildHeadline(viewWith({}, [leader, follower, { sample }]))).toMatchObject({ title, tone: 'down' });
  expect(buildHeadline(viewWith({}, [leader, follower, { sample, reachable: false }])).tone).toBe('degraded');
});

it('a cluster is not called available unless a majority is serving', () => {
  expect(buildHeadline(viewWith({}, [leader, down, down]))).toMatchObject({
    title: 'Node 1 has lost its majority.',
    tone: 'down',
  });
  const notReady: TestNode = { sample: sampleWith({ ready: false }) };
  expect(buildHeadline(viewWith({}, [leader, notReady, notReady])).detail).toBe(
    '1 of 3 nodes is serving. The others are not ready yet.',
  );
});

it('a node that has just started does not blame the peers that it has not connected to yet', () => {
  const started: TestNode = { sample: sampleWith({ leader: null, ready: false, uptimeSeconds: 1 }) };
  expect(buildHeadline(viewWith({ leader: null }, [started, down, down])).title).toBe('Node 1 is starting.');
});

it('a node that knows the leader makes no claim about the cluster before all voters have reported', () => {
  const pending: TestNode = { sample: null, reachable: false, pending: true };
  expect(buildHeadline(viewWith({}, [leader, follower, pending, pending, pending]))).toEqual({
    title: 'Node 1 is waiting for reports.',
    detail: 'The state of nodes 3, 4 and 5 is not known yet.',
    tone: 'degraded',
  });
});

it('a restored node that waits for its members has not lost its data', () => {
  const sample = sampleWith({ role: 'recovering', leader: null, ready: false, reasonCode: 'awaitingMembers' });
  expect(buildHeadline(viewWith({ leader: null }, [{ sample }])).title).toBe('Node 1 is waiting for members.');
});

describe('without a leader', () => {
  it('an election is reported if a majority is reachable', () => {
    const headline = buildHeadline(viewWith({ leader: null }, [follower, follower, down]));
    expect(headline).toMatchObject({ title: 'There is no leader.', tone: 'down' });
    expect(headline.detail).toMatch(/^An election is in progress/);
  });

  it('the unreachable nodes are named if there is no majority', () => {
    const headline = buildHeadline(viewWith({ leader: null }, [follower, down, down]));
    expect(headline.detail).toMatch(/^A majority is 2 of 3 nodes, but nodes 2 and 3 cannot be reached/);
    // The page cannot see their disks.
    expect(headline.detail).toMatch(/nothing is lost if their disks are intact\.$/);
  });

  it('no election is reported if the reachable nodes have lost their data', () => {
    const empty: TestNode = { sample: sampleWith({ role: 'recovering' }) };
    const headline = buildHeadline(viewWith({ leader: null }, [follower, empty, empty]));
    expect(headline.detail).toBe('A majority is 2 of 3 nodes, but nodes 2 and 3 lost their data.');
    expect(buildHeadline(viewWith({ leader: null }, [follower, empty, down])).detail).toBe(
      'A majority is 2 of 3 nodes, but node 3 cannot be reached, and node 2 lost its data. Check its process and the network.',
    );
  });

  it('an unreachable leader does not count as a leader', () => {
    const dead: TestNode = { sample: sampleWith({ role: 'leader' }), reachable: false };
    expect(buildHeadline(viewWith({ leader: 2 }, [follower, dead, follower])).title).toBe('There is no leader.');
  });
});

it('a node that is recovering its log is shown as starting', () => {
  expect(buildHeadline(viewWith({ voters: [] }, [{ sample: null }])).title).toBe('Node 1 is starting.');
});

it('a node that waits beside old data is not shown as starting', () => {
  const sample = sampleWith({ role: 'uninitialized', ready: false, reasonCode: 'overlookedData' });
  expect(buildHeadline(viewWith({ voters: [] }, [{ sample }])).title).toBe('Node 1 is waiting beside old data.');
});
