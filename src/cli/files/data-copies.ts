import type { DataCopy } from '../../offline/copies.ts';
import { NO_CLUSTER } from '../../raft/state/types.ts';
import { formatTime } from '../../replay/times.ts';
import type { MetaContent } from '../../storage/meta.ts';

/** How `log verify` and `recover` describe the copies of a node's data. */

const describeId = ({ clusterId }: DataCopy) =>
  clusterId === NO_CLUSTER ? 'no cluster id' : `cluster id ${clusterId}`;

export function describeOtherCluster(copy: DataCopy): string {
  const lastWrite = copy.timeMs === 0 ? 'no writes' : `last write at ${formatTime(copy.timeMs)}`;
  return `${copy.directory} has data of an earlier cluster (${describeId(copy)}, ${lastWrite})`;
}

/** Otherwise only the operator can tell the copy from an earlier cluster's. */
function isClusterConfirmed({ clusterId }: DataCopy, meta: MetaContent | null): boolean {
  return clusterId !== NO_CLUSTER && clusterId === meta?.clusterId;
}

/** Returns what the operator needs to compare nodes whose cluster ids differ or are unknown. */
export function describeOrigin(copy: DataCopy, meta: MetaContent | null): string[] {
  const lastWrite = copy.timeMs === 0 ? [] : [`the last write was at ${formatTime(copy.timeMs)}`];
  if (isClusterConfirmed(copy, meta)) return lastWrite;
  return [
    ...lastWrite,
    `meta cannot confirm the cluster of that data (${describeId(copy)})`,
    'if the cluster was restored or recovered after that write, prefer a node with a later one',
  ];
}

export function copyAsJson(copy: DataCopy, meta: MetaContent | null): object {
  const { directory, clusterId, index, term, timeMs } = copy;
  return {
    directory,
    clusterId,
    clusterConfirmed: isClusterConfirmed(copy, meta),
    lastIndex: index,
    lastTerm: term,
    lastWriteAt: timeMs === 0 ? null : formatTime(timeMs),
  };
}
