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

const LOST_MACHINES_ADVICE =
  'If machines are gone for good, see docs/guides/backup-and-restore.md#recover-from-lost-machines';

/** Returns null unless voters have lost data and no majority is intact. */
export function findRecoveryAdvice(config: Config, state: ClusterState): RecoveryAdvice | null {
  const { reports, voters, leader } = state;
  // A restored cluster has no vote before its members have joined, but has lost nothing.
  if (isAwaitingMembers(state)) return null;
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
  return `\n${capitalize(nodesText(nodes))} lost data, and only a leader can repair that.\n${lines.join('\n')}\n${fitLine(LOST_MACHINES_ADVICE, width)}\n`;
}

/** Says what to do about a cluster that has no leader, but is not known to have lost data. Empty if it has a leader. */
export function describeNextStep(state: ClusterState, width: number): string {
  const { clusterId, reports, voters, leader } = state;
  if (leader !== 0) return '';
  // A restored node is the only voter until its members have joined.
  const members = isAwaitingMembers(state) ? reports.map(({ node }) => node.id) : voters;
  const down = members.filter((id) => !reports.some(({ node, response }) => node.id === id && response !== null));
  const up = filterByClusterId(reports, clusterId).filter(
    ({ node, response }) => response && members.includes(node.id),
  );
  const step =
    down.length > 0 && up.length * 2 <= members.length
      ? `start ${nodesText(down)}, or make ${down.length === 1 ? 'it' : 'them'} reachable. The cluster resumes by itself once a majority is up with its data.`
      : 'fix the health problems above. An election needs no action: `raftkv status --wait 30` waits for it.';
  return `\n${fitLine(`Next step: ${step}`, width)}\n${fitLine(LOST_MACHINES_ADVICE, width)}\n`;
}

function isAwaitingMembers({ reports, clusterId }: ClusterState): boolean {
  return filterByClusterId(reports, clusterId).some(({ response }) => response?.reasonCode === 'awaitingMembers');
}
