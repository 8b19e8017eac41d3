import { expect, it } from 'vitest';
import { describeNodeInView } from '../../../src/server/feed/phase.ts';
import type { ClusterView } from '../../../src/server/feed/types.ts';
import { type TestNode, viewWith } from '../../page/views.ts';
import { sampleWith } from './samples.ts';

const leader: TestNode = { sample: sampleWith({ role: 'leader', peersConnected: [2] }) };
const leaderAlone: TestNode = { sample: sampleWith({ role: 'leader', peersConnected: [] }) };
const gone: TestNode = { sample: sampleWith(), reachable: false };
const empty: TestNode = { sample: sampleWith({ role: 'recovering', ready: false }) };
const reasonCode = 'unknownToPeers';
const refused: TestNode = { sample: sampleWith({ role: 'uninitialized', leader: null, ready: false, reasonCode }) };

it.each<[string, Partial<ClusterView>, TestNode[], string[]]>([
  ['a node that is not a member', { voters: [1] }, [leaderAlone, gone], ['leader', 'not a member']],
  ['a waiting node, by itself', { seenBy: 2, voters: [] }, [gone, refused], ['not connected', 'not a member']],
  ['two waiting nodes', { seenBy: 2, voters: [] }, [refused, refused], ['not a member', 'not a member']],
  ['a new node', { voters: [1], learners: [2] }, [leader, empty], ['leader', 'learner']],
  [
    'a new node, by itself, before it has its addition',
    { seenBy: 2, voters: [1] },
    [leader, empty],
    ['leader', 'learner'],
  ],
  [
    'a new node, by itself, before it has heard from a peer',
    { seenBy: 2, voters: [] },
    [gone, { sample: sampleWith({ role: 'recovering', leader: null, peersConnected: [] }) }],
    ['not connected', 'waiting to join'],
  ],
  ['a new node, by itself, while its promotion is saved', { seenBy: 2 }, [leader, empty], ['leader', 'learner']],
  ['a new node, by a waiting one', { seenBy: 2, voters: [] }, [empty, refused], ['learner', 'not a member']],
  [
    'a waiting node that is not connected, by a new one that does not know the members yet',
    { seenBy: 2, voters: [] },
    [leader, empty, { sample: null, reachable: false, pending: true }],
    ['leader', 'learner', 'not a member'],
  ],
  ['a member that has not reported yet', {}, [leader, { sample: null, pending: true }], ['leader', 'not known yet']],
  [
    'a restored node that waits for its members',
    { voters: [1] },
    [{ sample: sampleWith({ role: 'recovering', leader: null, reasonCode: 'awaitingMembers' }) }],
    ['starting'],
  ],
  [
    'a voter that lost its data',
    {},
    [leader, { sample: sampleWith({ role: 'recovering', leader: null }) }],
    ['leader', 'recovering'],
  ],
  ['a new voter whose sample predates its promotion', {}, [leader, empty], ['leader', 'learner']],
  ['a member that is down', {}, [leader, gone], ['leader', 'unreachable']],
  [
    'a removed node, by itself',
    { seenBy: 2, voters: [1] },
    [gone, { sample: sampleWith() }],
    ['not connected', 'not a member'],
  ],
])('describes %s', (_what, changes, nodes, labels) => {
  const view = viewWith(changes, nodes);
  expect(view.nodes.map((node) => describeNodeInView(node, view).label)).toEqual(labels);
});
