import type { ReplicaMetrics } from '../../replica/metrics.ts';
import type { MembersView, ReplicaStatus } from '../../replica/replica.ts';
import { type Counters, newCounters } from '../requests/counters.ts';
import { reportedRoleOf } from './phase.ts';
import type { NodeMetricsReading } from './reading.ts';
import type { NodeSample } from './types.ts';

/** Builds the `NodeSample` in which a node describes itself to the cluster feed. */

/** The fields of a sample that come from the feed and its tracers instead of from a `NodeMetricsReading`. */
type TracedFields = Pick<NodeSample, 'elections' | 'electionSteps' | 'incidents' | 'stalls' | 'lastWrite'>;

/** Returns null while the node is recovering its log. */
export function buildSample(reading: NodeMetricsReading, observed: TracedFields): NodeSample | null {
  const { version, build, uptimeSeconds, ready, reason, storeBytesMax, certificateExpiryMs, ...components } = reading;
  const { status, replica: metrics, members, clients, disk } = components;
  if (status === null || metrics === null) return null;
  return {
    ...{ version, build, uptimeSeconds, ready, reason, storeBytesMax, certificateExpiryMs },
    ...describeReplica(status),
    reasonCode: reading.reasonCode ?? '',
    healthProblemCode: status.healthProblemCode,
    warningCodes: [...status.warningCodes],
    slowness: status.slowness,
    full: status.full && [...status.full],
    requestIds: status.requestIds,
    diskFreeBytes: disk?.freeBytes ?? null,
    diskSizeBytes: disk?.sizeBytes ?? null,
    connections: clients?.connections ?? 0,
    connectionsMax: clients?.connectionsMax ?? 0,
    following: clients?.subscribers,
    memoryBytes: process.memoryUsage.rss(),
    operations: countOperations(clients?.counters ?? newCounters()),
    requestDurations: {
      boundsMs: Array.from(metrics.reads.upperBounds.subarray(0, -1), (seconds) => seconds * 1000),
      reads: Array.from(metrics.reads.counts),
      writes: Array.from(metrics.writes.counts),
    },
    followers: members === null ? [] : describeFollowers(members, metrics),
    ...observed,
  };
}

function describeReplica(status: ReplicaStatus) {
  const { term, leader, healthProblem, warnings, peersConnected, peersMissing, level, nextLevel } = status;
  const { firstLogIndex, lastLogIndex, commitIndex, appliedIndex, logBytes } = status;
  const { snapshotIndex, snapshotBytes, snapshotting, items, storeBytes, pendingWrites, pendingReads } = status;
  return {
    ...{
      role: reportedRoleOf(status),
      term,
      leader: leader === 0 ? null : leader,
      healthProblem,
      warnings: [...warnings],
    },
    ...{ peersConnected: [...peersConnected], peersMissing: [...peersMissing], level, nextLevel },
    ...{ firstLogIndex, lastLogIndex, commitIndex, appliedIndex, logBytes },
    ...{ snapshotIndex, snapshotBytes, snapshotting, items, storeBytes, pendingWrites, pendingReads },
  };
}

function countOperations(counters: Counters): NodeSample['operations'] {
  const { cmd_get, cmd_set, cmd_touch, cmd_flush, delete_hits, delete_misses } = counters;
  const { incr_hits, incr_misses, decr_hits, decr_misses } = counters;
  return {
    get: cmd_get,
    set: cmd_set,
    delete: delete_hits + delete_misses,
    arithmetic: incr_hits + incr_misses + decr_hits + decr_misses,
    touch: cmd_touch,
    flush: cmd_flush,
  };
}

function describeFollowers(
  { leader, lastIndex, members }: MembersView,
  { lastRoundTripMs }: ReplicaMetrics,
): NodeSample['followers'] {
  return members
    .filter(({ id }) => id !== leader)
    .map(({ id, matchIndex, state }) => ({
      id,
      lagEntries: Math.max(0, lastIndex - matchIndex),
      roundTripMs: state === 'unreachable' ? null : roundToMicroseconds(lastRoundTripMs.get(id)),
    }));
}

/** Rounding shortens the JSON, and microseconds are still finer than the accuracy of the measurement. */
function roundToMicroseconds(durationMs: number | undefined): number | null {
  return durationMs === undefined ? null : Math.round(durationMs * 1000) / 1000;
}
