import type { ClusterView, NodeSample, NodeView } from '../../../../src/server/feed/types.ts';
import { sampleWith } from '../../../server/feed/samples.ts';

/** Builds a view of three nodes led by node 1, `seconds` after the first view. By default, nodes are ready and idle. */
export function viewAfter(
  seconds: number,
  samples: Readonly<Record<number, Partial<NodeSample> | null>> = {},
  changes: Partial<ClusterView> = {},
): ClusterView {
  const nodes = [1, 2, 3].map((id): NodeView => {
    const followers = id === 1 ? [2, 3].map((other) => ({ id: other, lagEntries: other, roundTripMs: 1 })) : [];
    const changed = samples[id];
    const sample =
      changed === null ? null : sampleWith({ role: id === 1 ? 'leader' : 'follower', followers, ...changed });
    const addresses = { client: `h${id}:11211`, peer: `h${id}:12211`, admin: `h${id}:13211` };
    return { id, addresses, reachable: true, silentMs: 0, sample };
  });
  return {
    ...{
      cluster: 'demo',
      clusterId: 'c1',
      atMs: 1_000_000 + seconds * 1000,
      seenBy: 2,
      voters: [1, 2, 3],
      learners: [],
      joining: [],
    },
    ...{ leader: 1, term: 2, memberChange: '', upgrade: '', healthProblems: [], warnings: [], nodes },
    healthProblemCodes: [],
    warningCodes: [],
    ...changes,
  };
}
