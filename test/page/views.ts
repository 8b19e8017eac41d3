import type { ClusterView, NodeSample, NodeView } from '../../src/server/feed/types.ts';

/** The fields of a node that a test sets. The defaults describe a healthy node. */
export interface TestNode {
  readonly sample: NodeSample | null;
  readonly reachable?: boolean;
  readonly pending?: boolean;
  readonly silentMs?: number;
}

/** Returns node 1's view of a cluster that consists of `nodes`, numbered from 1. */
export function viewWith(changes: Partial<ClusterView>, nodes: readonly TestNode[]): ClusterView {
  const views = nodes.map(({ sample, reachable = true, pending = false, silentMs = 0 }, i): NodeView => {
    const addresses = { client: `h:1121${i + 1}`, peer: `h:1221${i + 1}`, admin: `h:1321${i + 1}` };
    return { id: i + 1, addresses, reachable, pending, silentMs, sample };
  });
  return {
    ...{ cluster: 'demo', clusterId: '01', atMs: 0, seenBy: 1, voters: views.map(({ id }) => id), learners: [] },
    ...{ leader: 1, term: 2, memberChange: '', upgrade: '', healthProblems: [], warnings: [], nodes: views },
    joining: [],
    healthProblemCodes: [],
    warningCodes: [],
    ...changes,
  };
}
