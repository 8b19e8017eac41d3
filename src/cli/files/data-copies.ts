import type { DataCopy } from '../../offline/copies.ts';
import { NO_CLUSTER } from '../../raft/state/types.ts';
import { formatTime } from '../../replay/times.ts';
import type { MetaContent } from '../../storage/meta.ts';

/** How `log verify` and `recover` describe the copies of a node's data. */

const describeId = ({ clusterId }: DataCopy) =>
  clusterId === NO_CLUSTER ? 'no cluster id' : `cluster id ${clusterId}`;

const describeLastWrite = ({ timeMs }: DataCopy) =>
  timeMs === 0 ? 'no writes' : `last write at ${formatTime(timeMs)}`;

export function describeOtherCluster(copy: DataCopy): string {
  return `${copy.directory} has data of an earlier cluster (${describeId(copy)}, ${describeLastWrite(copy)})`;
}

/** Returns the warnings for a copy that only the operator can tell from an earlier cluster's. */
export function describeUnconfirmedCluster(copy: DataCopy, meta: MetaContent | null): string[] {
  if (copy.clusterId !== NO_CLUSTER && copy.clusterId === meta?.clusterId) return [];
  return [
    `meta cannot confirm the cluster of that data (${describeId(copy)}, ${describeLastWrite(copy)})`,
    'if the cluster was restored or recovered after that, prefer a node with a later write',
  ];
}

export function copyAsJson({ directory, clusterId, index, term, timeMs }: DataCopy): object {
  return {
    directory,
    clusterId,
    lastIndex: index,
    lastTerm: term,
    lastWriteAt: timeMs === 0 ? null : formatTime(timeMs),
  };
}
