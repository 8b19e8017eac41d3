import { capitalize, nodesText } from '../../base/format.ts';
import { printable } from '../../base/printable.ts';
import { shellQuote } from '../../base/shell.ts';
import { nodeDirectory } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import { type RecoveryStep, recoverySteps } from '../../replica/health/recovery-steps.ts';
import { fitLine } from '../terminal/fit.ts';
import { filterByClusterId, type NodeReport } from './node-status.ts';

interface ClusterState {
  readonly clusterId: string;
  readonly reports: readonly NodeReport[];
  readonly voters: readonly number[];
  /** 0 if there is none. */
  readonly leader: number;
}

export interface RecoveryAdvice {
  /** The voters that have no intact data. */
  readonly nodes: readonly number[];
  readonly steps: readonly RecoveryStep[];
}

/** Returns null unless voters have lost data and no majority is intact. */
export function findRecoveryAdvice(config: Config, state: ClusterState): RecoveryAdvice | null {
  const { clusterId, reports, voters, leader } = state;
  // A restored cluster has no vote before its members have joined, but has lost nothing.
  if (filterByClusterId(reports, clusterId).some(({ response }) => response?.reasonCode === 'awaitingMembers'))
    return null;
  const replicas = reports.flatMap(({ node, response }) => (voters.includes(node.id) && response?.replica) || []);
  const lost = replicas.filter(({ lifecycle }) => lifecycle !== 'normal').map(({ nodeId }) => nodeId);
  // The nodes of a new cluster have no data either.
  const hasRun = replicas.some(({ lifecycle, term }) => lifecycle === 'recovering' || term > 0);
  const hasIntactMajority = (replicas.length - lost.length) * 2 > voters.length;
  if (leader !== 0 || lost.length === 0 || !hasRun || hasIntactMajority) return null;
  const verify = voters.map((id) => `raftkv log verify ${printable(shellQuote(nodeDirectory(config, id)))}`);
  return { nodes: lost, steps: recoverySteps(verify) };
}

/** Commands are never wrapped, so that they can be copied. */
export function describeRecoveryAdvice({ nodes, steps }: RecoveryAdvice, width: number): string {
  const lines = steps.flatMap(({ text, commands }, i) => [
    fitLine(`${i + 1}. ${text}`, width, 3),
    ...commands.map((command) => `     ${command}`),
  ]);
  return `\n${capitalize(nodesText(nodes))} lost data, and only a leader can repair that.\n${lines.join('\n')}\n`;
}
