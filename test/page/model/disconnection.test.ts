import { expect, it } from 'vitest';
import { describeDisconnection } from '../../../src/page/model/disconnection.ts';
import type { NodeSample } from '../../../src/server/feed/types.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { viewWith } from '../views.ts';

it.each<[string, number[], NodeSample['role'], string, number[]]>([
  ['a member', [1, 2, 3], 'follower', 'Node 3 is not responding.', [2]],
  ['a removed node', [1, 2], 'follower', 'Node 3 was removed from the cluster.', [1, 2]],
  ['a new node that has not received its addition', [1, 2], 'recovering', 'Node 3 is not responding.', [2]],
])('describes the end of the feed of %s', (_what, voters, role, title, ids) => {
  const nodes = [
    { sample: sampleWith(), reachable: false },
    { sample: sampleWith() },
    { sample: sampleWith({ role }) },
  ];
  const described = describeDisconnection(viewWith({ seenBy: 3, voters }, nodes));
  expect({ title: described.title, ids: described.others.map(({ id }) => id) }).toEqual({ title, ids });
});
