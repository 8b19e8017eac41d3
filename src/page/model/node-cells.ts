import {
  bytesText,
  countText,
  durationText,
  formatCountWithNoun,
  millisecondsText,
  percentText,
  UNKNOWN_PLACEHOLDER,
} from '../../base/format.ts';
import { describeNodeInView, lacksData } from '../../server/feed/phase.ts';
import type { ClusterView, NodeSample, NodeView } from '../../server/feed/types.ts';
import { findLeader } from './history.ts';

/** The text of each cell in the node table, shared by the live page and `raftkv top`. */

export interface Cell {
  readonly text: string;
  /** Secondary text, shown in smaller type below `text`. */
  readonly detail: string;
  /** How full the resource is, from 0 to 1; null if it has no limit. */
  readonly fillRatio: number | null;
}

interface Column {
  readonly name: string;
  readonly cell: (sample: NodeSample, node: NodeView, view: ClusterView) => Cell;
}

const cell = (text: string, detail = '', fillRatio: number | null = null): Cell => ({ text, detail, fillRatio });
const UNKNOWN_CELL = cell(UNKNOWN_PLACEHOLDER);

export const COLUMNS: readonly Column[] = [
  {
    name: 'Applied',
    cell: ({ appliedIndex, commitIndex }) => cell(countText(appliedIndex), `committed ${countText(commitIndex)}`),
  },
  {
    name: 'Lag',
    cell: (_sample, { id, reachable }, view) => {
      const leader = findLeader(view);
      if (leader?.id === id) return cell(UNKNOWN_PLACEHOLDER, 'leader');
      const follower = leader?.sample?.followers.find((one) => one.id === id);
      // A new leader counts its whole log as the lag of a node that has never responded.
      if (follower === undefined || (!reachable && follower.roundTripMs === null)) return UNKNOWN_CELL;
      return cell(countText(follower.lagEntries), `heartbeat ${millisecondsText(follower.roundTripMs)}`);
    },
  },
  {
    name: 'Log',
    cell: ({ firstLogIndex, lastLogIndex, logBytes }) =>
      cell(
        formatCountWithNoun(Math.max(0, lastLogIndex - firstLogIndex + 1), 'entry', 'entries'),
        `${bytesText(logBytes)} reserved`,
      ),
  },
  {
    name: 'Snapshot',
    cell: ({ snapshotIndex, snapshotBytes, snapshotting }) => {
      if (snapshotting) return cell('writing', 'in progress');
      return snapshotIndex === 0
        ? cell('none', 'log only')
        : cell(bytesText(snapshotBytes), `up to ${countText(snapshotIndex)}`);
    },
  },
  {
    name: 'Store',
    cell: ({ items, storeBytes, storeBytesMax, requestIds }) =>
      cell(
        bytesText(storeBytes),
        `${formatCountWithNoun(items, 'item')}${describeRequestIds(requestIds)}`,
        clampedRatio(storeBytes, storeBytesMax),
      ),
  },
  {
    name: 'Disk',
    cell: ({ diskFreeBytes, diskSizeBytes }) => {
      if (diskFreeBytes === null || diskSizeBytes === null) return UNKNOWN_CELL;
      const fillRatio = clampedRatio(diskSizeBytes - diskFreeBytes, diskSizeBytes);
      return cell(`${bytesText(diskFreeBytes)} free`, `of ${bytesText(diskSizeBytes)}`, fillRatio);
    },
  },
  {
    name: 'Clients',
    cell: ({ connections, pendingReads, pendingWrites, following }) =>
      cell(
        countText(connections),
        `${countText(pendingReads + pendingWrites)} pending${describeSubscribers(following)}`,
      ),
  },
  {
    name: 'Up',
    cell: ({ uptimeSeconds, memoryBytes }) => cell(durationText(uptimeSeconds), `${bytesText(memoryBytes)} RAM`),
  },
  {
    name: 'Build',
    cell: ({ version, build }) => {
      const [, commit = ''] = /\((.*)\)$/.exec(build) ?? [];
      return cell(version, commit);
    },
  },
];

function describeRequestIds(requestIds: NodeSample['requestIds']): string {
  if (!requestIds?.count) return '';
  return `, ${formatCountWithNoun(requestIds.count, 'request ID')} at ${percentText(Math.min(1, requestIds.usage), 1)} of their limit`;
}

/**
 * Describes a node's subscribers, their lag and the memory used for them. Returns an empty string if there are no
 * subscribers.
 */
function describeSubscribers(following: NodeSample['following']): string {
  if (following === undefined || following.clients === 0) return '';
  const { clients, lagBytes, changesBytes, orderBytes } = following;
  const lag = lagBytes === 0 ? '' : `, ${bytesText(lagBytes)} behind`;
  return `, ${countText(clients)} subscribed${lag} (${bytesText(changesBytes + orderBytes)})`;
}

/**
 * Returns the highest term or commit index of any reachable node, so that no row in the table shows a higher one. It is
 * unknown while all of them lack the cluster's data.
 */
export function keyMetricText({ nodes }: ClusterView, metric: 'term' | 'commitIndex'): string {
  const samples = nodes.flatMap(({ reachable, sample }) => (reachable && sample !== null ? [sample] : []));
  if (samples.every(({ role }) => lacksData(role))) return UNKNOWN_PLACEHOLDER;
  return countText(Math.max(...samples.map((sample) => sample[metric])));
}

export function buildNodeCells(node: NodeView, view: ClusterView): readonly Cell[] {
  // The last sample of a removed node would look current.
  const sample = !node.reachable && describeNodeInView(node, view).phase === 'outside' ? null : node.sample;
  return COLUMNS.map((column) => (sample === null ? UNKNOWN_CELL : column.cell(sample, node, view)));
}

export function roleText(node: NodeView, view: ClusterView): string {
  const { phase, label } = describeNodeInView(node, view);
  const { reachable, silentMs, sample } = node;
  // Without a sample, the silence counts only from when the page was opened.
  if (phase === 'down' && sample !== null) return `${label} for ${durationText(silentMs / 1000)}`;
  return reachable && sample?.slowness ? `${label}, slow` : label;
}

function clampedRatio(part: number, whole: number): number | null {
  return whole > 0 ? Math.min(1, Math.max(0, part / whole)) : null;
}
