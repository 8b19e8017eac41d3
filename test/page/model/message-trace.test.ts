import { describe, expect, it } from 'vitest';
import { buildMessageTrace, roundUpAxisEnd } from '../../../src/page/model/message-trace.ts';
import type { NodeSample } from '../../../src/server/feed/types.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { viewWith } from '../views.ts';

const followers: NodeSample['followers'] = [
  { id: 2, lagEntries: 0, roundTripMs: 0.4 },
  { id: 3, lagEntries: 0, roundTripMs: null },
];
const lastWrite: NonNullable<NodeSample['lastWrite']> = {
  index: 1234,
  atMs: 5,
  proposer: 2,
  writes: 1,
  sentTo: [2],
  steps: [
    { what: 'appended', node: 1, afterMs: 0 },
    { what: 'persisted', node: 1, afterMs: 0.8 },
    { what: 'acknowledged', node: 2, afterMs: 1.1 },
    { what: 'committed', node: 1, afterMs: 1.1 },
    { what: 'applied', node: 1, afterMs: 1.2 },
    { what: 'acknowledged', node: 3, afterMs: 40 },
  ],
};
const traceWith = (changes: Partial<NodeSample>) => {
  const other = { sample: sampleWith() };
  return buildMessageTrace(
    viewWith({}, [{ sample: sampleWith({ role: 'leader', followers, ...changes }) }, other, other]),
  );
};

describe('the trace of a write', () => {
  it('estimates network time from the heartbeat round trip, and attributes the rest to the disk', () => {
    const [near, unknown] = traceWith({ lastWrite })?.trips ?? [];
    expect(near).toMatchObject({ node: 2, arrivedMs: 0.2, responseMs: 1.1 });
    expect(near?.respondedMs).toBeCloseTo(0.9);
    expect(unknown).toMatchObject({ node: 3, arrivedMs: 12, respondedMs: 28 });
  });

  it('ends shortly after the commit, no matter how slow the last follower is', () => {
    expect(traceWith({ lastWrite })?.axisEndMs).toBe(4);
  });

  it('names the node that received the write and the disks that committed it', () => {
    expect(traceWith({ lastWrite })?.description).toMatch(
      /^Node 2 received a write\. The leader, node 1, appended it to its log as entry 1,234 and sent it to nodes 2 and 3\. After 1\.1 ms it was on the disks of nodes 1 and 2, a majority/,
    );
  });

  it('lists as receivers only the followers that were sent the entry or acknowledged it', () => {
    const steps = lastWrite.steps.filter(({ node }) => node !== 3);
    expect(traceWith({ lastWrite: { ...lastWrite, steps } })?.description).toContain('sent it to node 2.');
    expect(traceWith({ lastWrite: { ...lastWrite, steps, sentTo: [3] } })?.description).toContain(
      'sent it to nodes 2 and 3.',
    );
    expect(traceWith({ lastWrite: { ...lastWrite, steps: steps.slice(0, 2), sentTo: [] } })?.description).toMatch(
      /as entry 1,234\. It is not committed yet\.$/,
    );
  });

  it('has a shorter description if the leader received the writes itself', () => {
    const story = traceWith({ lastWrite: { ...lastWrite, proposer: 1, writes: 12 } })?.description;
    expect(story).toMatch(/^Node 1 received 12 writes at once, appended them to its log/);
  });

  it('says when the write is not committed yet', () => {
    const steps = lastWrite.steps.slice(0, 2);
    expect(traceWith({ lastWrite: { ...lastWrite, steps } })?.description).toMatch(/not committed yet\.$/);
  });
});

it.each([
  ['without a write', {}],
  ['after a minute without a write', { lastWrite: { ...lastWrite, atMs: -60_000 } }],
])('%s, a heartbeat to the responding followers is shown', (_when, changes) => {
  const trace = traceWith(changes);
  expect(trace).toMatchObject({ kind: 'heartbeat', committedMs: null, axisEndMs: 0.4 });
  expect(trace?.trips).toEqual([{ node: 2, arrivedMs: 0.2, respondedMs: 0.2, responseMs: 0.4 }]);
});

it('there is no trace without a leader, or in an idle single-node cluster', () => {
  expect(buildMessageTrace(viewWith({ leader: null }, [{ sample: sampleWith() }]))).toBeNull();
  expect(buildMessageTrace(viewWith({}, [{ sample: sampleWith({ role: 'leader' }) }]))).toBeNull();
});

it('the end of the axis is rounded up to a round number', () => {
  expect([0.07, 0.41, 1, 1.01, 13, 990].map(roundUpAxisEnd)).toEqual([0.08, 0.6, 1, 1.2, 16, 1000]);
});
