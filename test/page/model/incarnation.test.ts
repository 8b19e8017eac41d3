import { expect, it } from 'vitest';
import { isNewIncarnation, recordIncarnation, UNKNOWN_INCARNATION } from '../../../src/page/model/incarnation.ts';
import type { ClusterView, NodeSample } from '../../../src/server/feed/types.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { viewWith } from '../views.ts';

function viewOf(clusterId: string, terms: readonly number[], role: NodeSample['role'] = 'follower'): ClusterView {
  return viewWith(
    { clusterId },
    terms.map((term) => ({ sample: sampleWith({ term, role }) })),
  );
}

const RUNNING = viewOf('01', [7, 7, 7]);
const WIPED = viewOf('', [0, 0, 0], 'uninitialized');

it.each<[string, ClusterView[], ClusterView, boolean]>([
  ['a cluster that was started over or restored', [RUNNING, WIPED], viewOf('02', [9, 9, 9]), true],
  ['a cluster whose disks were rolled back', [RUNNING], viewOf('01', [3, 3, 7]), true],
  ['a later term', [RUNNING], viewOf('01', [8, 7, 7]), false],
  ['one disk that was rolled back', [RUNNING], viewOf('01', [3, 7, 7]), false],
  ['nodes that lost their data', [RUNNING], WIPED, false],
  ['the first cluster that a new node joins', [WIPED], RUNNING, false],
])('tells whether the collected past is obsolete: %s', (_what, earlier, view, isNew) => {
  expect(isNewIncarnation(earlier.reduce(recordIncarnation, UNKNOWN_INCARNATION), view)).toBe(isNew);
});
