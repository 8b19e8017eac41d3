import { capitalize, nodesText } from '../../base/format.ts';
import { printable } from '../../base/printable.ts';
import { shellQuote } from '../../base/shell.ts';
import { nodeDirectory } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import type { NodeReport } from './node-status.ts';

interface ClusterState {
  readonly reports: readonly NodeReport[];
  readonly voters: readonly number[];
  /** 0 if there is none. */
  readonly leader: number;
}

/** Returns the steps of a recovery if voters have lost data and no majority is intact, and otherwise ''. */
export function describeRecoverySteps(config: Config, { reports, voters, leader }: ClusterState): string {
  const replicas = reports.flatMap(({ node, response }) => (voters.includes(node.id) && response?.replica) || []);
  const lost = replicas.filter(({ lifecycle }) => lifecycle !== 'normal').map(({ nodeId }) => nodeId);
  // The nodes of a new cluster have no data either.
  const hasRun = replicas.some(({ lifecycle, term }) => lifecycle === 'recovering' || term > 0);
  const hasIntactMajority = (replicas.length - lost.length) * 2 > voters.length;
  if (leader !== 0 || lost.length === 0 || !hasRun || hasIntactMajority) return '';
  const verify = voters.map((id) => `     raftkv log verify ${printable(shellQuote(nodeDirectory(config, id)))}`);
  return `
${capitalize(nodesText(lost))} lost data, and only a leader can repair that.
Keep all data directories, including damaged/: they may hold the last copy.
Start any node that is down. If there is still no leader:
1. Stop all nodes.
2. On each node's machine, see where its data ends:
${verify.join('\n')}
3. Recover from the node with the highest term, then the highest entry:
     raftkv recover --force-new-cluster --id ID
`;
}
