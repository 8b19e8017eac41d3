import { collectDefaultMetrics, Registry } from 'prom-client';
import type { Histogram } from '../../base/metrics.ts';
import { readCommit } from '../../base/package.ts';
import type { Failure } from '../../replica/failure.ts';
import type { ReplicaStatus } from '../../replica/replica.ts';
import type { PeerStats } from '../../transport/peers.ts';
import type { Denials } from '../access/denials.ts';
import type { SlowRequests } from '../diagnostics/slow-requests.ts';
import type { StallDetector } from '../diagnostics/stall-detector.ts';
import type { NodeMetricsReading } from '../feed/reading.ts';

/**
 * Defines every Prometheus metric of a node (its name, description and source) and formats them for `GET /metrics`.
 * Names follow the Prometheus conventions: base units, and `_total` for counters.
 */

interface MetricSources extends NodeMetricsReading {
  readonly denials?: Pick<Denials, 'counts'> | undefined;
  readonly slowRequests?: Pick<SlowRequests, 'durations'> | undefined;
  readonly stalls?: Pick<StallDetector, 'count' | 'totalMs'> | undefined;
}

interface MetricDefinition<V> {
  readonly help: string;
  /** The name of the metric's label, if any. `read` then returns one sample per label value. */
  readonly label?: string;
  /** Extracts the metric's value from a reading. Returns undefined or null if it currently has no value. */
  readonly read: (reading: MetricSources) => V | ValuesByLabel<V> | undefined | null;
}

/** Metric definitions by metric name. */
type MetricTable<V> = Readonly<Record<string, MetricDefinition<V>>>;

type ValuesByLabel<V> = Iterable<readonly [label: string | number, value: V]>;

/** Returns a function that defines metrics whose values are fields of one section of a `NodeMetricsReading`. */
const fieldMetrics =
  <Section>(selectSection: (reading: NodeMetricsReading) => Section | null | undefined) =>
  <Field extends keyof Section>(field: Field, help: string) => ({
    help,
    read: (reading: NodeMetricsReading) => selectSection(reading)?.[field],
  });
const statusMetric = fieldMetrics(({ status }) => status);
const replicaMetric = fieldMetrics(({ replica }) => replica);
const diskMetric = fieldMetrics(({ disk }) => disk);
const clientMetric = fieldMetrics(({ clients }) => clients);
const clientCounter = fieldMetrics(({ clients }) => clients?.counters);
const subscriberMetric = fieldMetrics(({ clients }) => clients?.subscribers);
const requestIdMetric = fieldMetrics(({ clients }) => clients?.requestIds);
const userMetric = (field: 'connections' | 'connectionsMax' | 'subscriptions' | 'excessConnections', help: string) => ({
  help,
  label: 'user',
  read: ({ clients }: NodeMetricsReading) =>
    clients?.users.filter((user) => Number.isFinite(user[field])).map((user) => [user.name, user[field]] as const),
});
const quotaMetric = (field: 'bytes' | 'bytesMax' | 'rejectedWrites' | 'unenforcedWrites', help: string) => ({
  help,
  label: 'prefix',
  read: ({ clients }: NodeMetricsReading) =>
    clients?.quotas.map((quota) => [quota.prefix.toString(), quota[field]] as const),
});

const GAUGES: MetricTable<number> = {
  raftkv_ready: {
    help: '1 if this node is ready, as reported by /status.',
    read: ({ ready }) => Number(ready),
  },
  raftkv_has_leader: {
    help: '1 if this node knows of a current leader.',
    read: ({ status }) => Number(status !== null && status.leader !== 0),
  },
  raftkv_is_slow: {
    help: '1 if this node reaches a majority much more slowly than another.',
    read: ({ status }) => Number(Boolean(status?.slowness)),
  },
  raftkv_is_leader: { help: '1 if this node is the leader.', read: ({ status }) => Number(status?.role === 'leader') },
  raftkv_health_problem: {
    help: '1 if this node detects a problem that keeps the cluster from serving requests or accepting writes. See /status.',
    read: ({ status }) => status && Number(status.healthProblem !== '' || lacksLeader(status)),
  },
  raftkv_warnings: {
    help: 'Number of warnings: problems that do not stop the cluster, such as clock skew. See /status.',
    read: ({ status }) => status?.warnings.length,
  },
  raftkv_term: statusMetric('term', 'The current Raft term.'),
  raftkv_voters: {
    help: 'Number of voting members in the latest configuration known to this node.',
    read: ({ status }) => status?.voters.length,
  },
  raftkv_level: statusMetric(
    'level',
    'The cluster level: the feature version that all nodes use for the log. Raised at the end of an upgrade.',
  ),
  raftkv_commit_index: statusMetric('commitIndex', 'Index of the last log entry that this node knows to be committed.'),
  raftkv_applied_index: statusMetric('appliedIndex', 'Index of the last log entry that this node has applied.'),
  raftkv_proposals_pending: statusMetric(
    'pendingWrites',
    "Number of writes from this node's clients that are waiting for a result.",
  ),
  raftkv_reads_pending: statusMetric(
    'pendingReads',
    "Number of reads from this node's clients that are waiting for confirmation.",
  ),
  raftkv_log_bytes: statusMetric('logBytes', 'Disk space used by the log, including preallocated space.'),
  raftkv_snapshot_bytes: statusMetric('snapshotBytes', 'Size of the latest snapshot.'),
  raftkv_snapshot_index: statusMetric(
    'snapshotIndex',
    'Index of the last log entry included in the latest snapshot; 0 if there is no snapshot.',
  ),
  raftkv_disk_free_bytes: diskMetric('freeBytes', 'Free space on the file system that holds the data directory.'),
  raftkv_disk_size_bytes: diskMetric('sizeBytes', 'Total size of the file system that holds the data directory.'),
  raftkv_quota_bytes: quotaMetric('bytes', "Total size of the items under the quota's prefix."),
  raftkv_quota_limit_bytes: quotaMetric('bytesMax', "The quota's bytesMax."),
  raftkv_store_items: statusMetric('items', 'Number of items in the store.'),
  raftkv_store_bytes: statusMetric('storeBytes', 'Total size of all items, as counted against limits.storeBytesMax.'),
  raftkv_store_limit_bytes: {
    help: 'The value of limits.storeBytesMax. Writes that would exceed it are rejected.',
    read: ({ storeBytesMax }) => storeBytesMax,
  },
  raftkv_client_sessions: statusMetric(
    'clientSessions',
    'Number of client sessions open in the cluster, out of 32,768.',
  ),
  raftkv_request_ids: requestIdMetric('count', 'Number of request IDs whose results the cluster has recorded.'),
  raftkv_request_ids_bytes: requestIdMetric('bytes', 'Total size of those records, counted like the size of items.'),
  raftkv_request_ids_usage_ratio: requestIdMetric(
    'usage',
    'How much of its space for request IDs the user with the most has filled. At 1, its new IDs are rejected.',
  ),
  raftkv_user_connections: userMetric('connections', "Number of the user's open connections."),
  raftkv_user_connections_max: userMetric('connectionsMax', "The user's connectionsMax, if there is one."),
  raftkv_user_subscriptions: userMetric('subscriptions', "Number of the user's subscriptions that share connections."),
  raftkv_client_connections: clientMetric('connections', 'Number of open client connections.'),
  raftkv_client_connections_limit: clientMetric(
    'connectionsMax',
    'Maximum number of client connections. Further connections are refused.',
  ),
  raftkv_lock_waiters: clientMetric('lockWaiters', "Number of this node's clients that wait in a lock's queue."),
  raftkv_followers: subscriberMetric('clients', 'Number of subscriptions to item changes (not Raft followers).'),
  raftkv_followers_lag_bytes: subscriberMetric(
    'lagBytes',
    'Size of the changed keys not yet sent to the slowest subscriber. At 8 MiB, it must resync from scratch.',
  ),
  raftkv_recent_changes_bytes: subscriberMetric(
    'changesBytes',
    'Memory used to track the latest changed keys for subscribers. At most 8 MiB.',
  ),
  raftkv_key_order_bytes: subscriberMetric('orderBytes', 'Memory used by the sorted key index for listings.'),
  raftkv_peer_up: {
    help: '1 if the connection to the peer is up.',
    label: 'peer',
    read: ({ transport }) => transport?.peers.map(({ peer, up }) => [peer, Number(up)] as const),
  },
  raftkv_peer_refused: {
    help: '1 if the peer connection is refused by either side, for example for incompatible versions. See /status.',
    label: 'peer',
    read: ({ status }) =>
      status && [
        ...status.peersConnected.map((id) => [id, 0] as const),
        ...status.peersMissing.map(({ id, refused }) => [id, Number(refused)] as const),
      ],
  },
  raftkv_peer_lag_entries: {
    help: "Number of the leader's log entries not yet known to be on the peer's disk. Reported only by the leader.",
    label: 'peer',
    read: ({ members }) =>
      members?.members
        .filter(({ id }) => id !== members.leader)
        .map(({ id, matchIndex }) => [id, members.lastIndex - matchIndex] as const) ?? [],
  },
  raftkv_certificate_expiry_timestamp_seconds: {
    help: "Expiry time of this node's certificate or, if earlier, of a CA in its chain, in seconds since the Unix epoch. Absent without TLS.",
    read: ({ certificateExpiryMs }) => certificateExpiryMs && Math.floor(certificateExpiryMs / 1000),
  },
};

const COUNTERS: MetricTable<number> = {
  raftkv_leader_changes_total: replicaMetric('leaderChanges', 'Number of leader changes seen by this node.'),
  raftkv_elections_total: replicaMetric('elections', 'Number of elections in which this node was a candidate.'),
  raftkv_stalls_total: {
    help: 'Number of times the process was paused, or its event loop was blocked, for 250 ms or more.',
    read: ({ stalls }) => stalls?.count,
  },
  raftkv_stalled_seconds_total: {
    help: 'Total duration of the stalls counted by raftkv_stalls_total.',
    read: ({ stalls }) => stalls && stalls.totalMs / 1000,
  },
  raftkv_proposals_committed_total: {
    help: "Number of writes from this node's clients that were committed.",
    read: ({ replica }) => replica && replica.writes.count + replica.writesOvertaken,
  },
  raftkv_proposals_applied_total: {
    help: "Number of writes from this node's clients that this node has applied.",
    read: ({ replica }) => replica?.writes.count,
  },
  raftkv_proposals_failed_total: {
    help: "Number of writes from this node's clients that failed with a cluster error.",
    label: 'reason',
    read: ({ clients }) => clients && countsByReason(clients.counters.failed_writes),
  },
  raftkv_reads_failed_total: {
    help: "Number of reads from this node's clients that failed with a cluster error.",
    label: 'reason',
    read: ({ clients }) => clients && countsByReason(clients.counters.failed_reads),
  },
  raftkv_requests_refused_total: {
    help: 'Number of requests rejected because of an oversized item, a full store or a wrong password.',
    label: 'reason',
    read: ({ clients }) =>
      clients && [
        ['item_too_large', clients.counters.store_too_large],
        ['store_full', clients.counters.store_no_memory],
        ['login', clients.counters.auth_errors],
      ],
  },
  raftkv_write_conflicts_total: clientCounter(
    'write_conflicts',
    'Number of transactions and conditional writes, such as cas and add, whose condition failed. Replays do not count.',
  ),
  raftkv_writes_out_of_bounds_total: clientCounter(
    'writes_out_of_bounds',
    'Number of transactions and sums that the cluster rejected because of a min or max. Replays do not count.',
  ),
  raftkv_request_ids_replayed_total: {
    help: 'Number of writes that got the recorded response of an earlier copy with the same request ID.',
    read: ({ clients }) => clients?.counters.replayed_request_ids ?? null,
  },
  raftkv_request_ids_refused_total: {
    help: 'Number of writes rejected because their request ID was reused, they were delayed, or there was no space.',
    label: 'reason',
    read: ({ clients }) =>
      clients && [
        ['reused', clients.counters.refused_request_ids.requestIdReused],
        ['delayed', clients.counters.refused_request_ids.requestLate],
        ['full', clients.counters.refused_request_ids.tooManyRequestIds],
      ],
  },
  raftkv_permission_denials_total: {
    help: 'Number of requests, on any port, that were denied because their user lacks a permission.',
    label: 'permission',
    read: ({ denials }) => denials && Object.entries(denials.counts.enforced),
  },
  raftkv_permission_unenforced_total: {
    help: 'Number of requests that ran only because the permissions file sets "enforce" to false.',
    label: 'permission',
    read: ({ denials }) => denials && Object.entries(denials.counts.unenforced),
  },
  raftkv_quota_exceeded_total: quotaMetric('rejectedWrites', 'Number of writes that the quota has rejected.'),
  raftkv_quota_unenforced_total: quotaMetric(
    'unenforcedWrites',
    'Number of writes that exceeded the quota, but ran because "enforce" is false.',
  ),
  raftkv_flushes_total: clientCounter('cmd_flush', "Number of flush_all commands executed by this node's clients."),
  raftkv_keys_read_total: {
    help: 'Number of keys requested by clients.',
    label: 'result',
    read: ({ clients }) =>
      clients && [
        ['hit', clients.counters.get_hits],
        ['miss', clients.counters.get_misses],
      ],
  },
  raftkv_client_connections_accepted_total: clientMetric(
    'acceptedConnections',
    'Number of client connections accepted.',
  ),
  raftkv_client_connections_rejected_total: clientCounter(
    'rejected_connections',
    'Number of client connections refused because of the connection limit of the node.',
  ),
  raftkv_user_connections_exceeded_total: userMetric(
    'excessConnections',
    "Number of connections that exceeded the user's connectionsMax, whether or not it is enforced.",
  ),
  raftkv_client_received_bytes_total: clientCounter('bytes_read', 'Bytes received from clients.'),
  raftkv_client_sent_bytes_total: clientCounter('bytes_written', 'Bytes sent to clients.'),
  raftkv_peer_received_bytes_total: peerCounter(
    'Bytes received from the peer.',
    ({ bytesIn, bulk }) => bytesIn + bulk.bytesIn,
  ),
  raftkv_peer_sent_bytes_total: peerCounter(
    'Bytes sent to the peer.',
    ({ bytesOut, bulk }) => bytesOut + bulk.bytesOut,
  ),
  raftkv_peer_reconnects_total: peerCounter(
    'Number of times the connection to the peer was reestablished.',
    ({ reconnects }) => reconnects,
  ),
  raftkv_peer_dropped_frames_total: peerCounter(
    'Number of frames to the peer that were dropped because the connection was down or its send buffer was full.',
    ({ drops, bulk }) => drops + bulk.drops,
  ),
  raftkv_peer_rejected_frames_total: peerCounter(
    'Number of invalid frames received from the peer. Each one closes the connection.',
    ({ invalidFrames, bulk }) => invalidFrames + bulk.invalidFrames,
  ),
  raftkv_peer_connections_rejected_total: {
    help: 'Number of connections to the peer port that did not complete the peer handshake.',
    read: ({ transport }) => transport?.rejected,
  },
};

const HISTOGRAMS: MetricTable<Histogram> = {
  raftkv_request_duration_seconds: {
    help: 'Time from when this node accepts a client request until the result is available.',
    label: 'kind',
    read: ({ replica }) =>
      replica && [
        ['read', replica.reads],
        ['write', replica.writes],
      ],
  },
  raftkv_turn_wait_duration_seconds: clientMetric(
    'turnWaits',
    'Time that a pipelining connection waited before this busy node accepted more of its requests.',
  ),
  raftkv_slow_request_duration_seconds: {
    help: 'Duration of the requests that took slowRequestMs or more, including time before this node could accept them.',
    label: 'cause',
    read: ({ slowRequests }) => slowRequests?.durations,
  },
  raftkv_commit_duration_seconds: replicaMetric(
    'commits',
    "Time from when a write batch from this node's clients is complete until it is known to be committed.",
  ),
  raftkv_apply_duration_seconds: replicaMetric('applies', 'Time to apply one log entry to the store.'),
  raftkv_log_write_duration_seconds: replicaMetric('logWrites', 'Time for one write to the log to become durable.'),
  raftkv_batch_writes: replicaMetric(
    'batchWrites',
    'Number of writes per batch proposed by this node. Each batch is one log entry.',
  ),
  raftkv_batch_bytes: replicaMetric('batchBytes', 'Size of each write batch proposed by this node.'),
  raftkv_snapshot_duration_seconds: replicaMetric(
    'snapshots',
    'Time to take a snapshot of the store. The count is the number of snapshots taken.',
  ),
  raftkv_peer_round_trip_seconds: {
    help: 'Time from sending a heartbeat until the peer responds. Measured only by the leader.',
    label: 'peer',
    read: ({ replica, status }) =>
      status && [...(replica?.roundTrips ?? [])].filter(([id]) => [...status.voters, ...status.learners].includes(id)),
  },
};

/**
 * Whether this node is a voter without a leader. A node waiting to be added has no leader either, but that is not a
 * cluster problem.
 */
function lacksLeader({ leader, voters, nodeId }: ReplicaStatus): boolean {
  return leader === 0 && voters.includes(nodeId);
}

function peerCounter(help: string, count: (peer: PeerStats) => number): MetricDefinition<number> {
  return { help, label: 'peer', read: ({ transport }) => transport?.peers.map((peer) => [peer.peer, count(peer)]) };
}

function countsByReason({ timeout, stopping, overtaken, outOfService, diskFull, lowLevel }: Record<Failure, number>) {
  return Object.entries({ timeout, stopping, overtaken, out_of_service: outOfService + lowLevel, disk_full: diskFull });
}

/** Default `prom-client` gauges that are named like counters, which `promtool check metrics` rejects. */
const MISNAMED_GAUGES = [
  'nodejs_active_handles_total',
  'nodejs_active_requests_total',
  'nodejs_active_resources_total',
];

/**
 * Sampling interval for event loop delay. The default of 10 ms would double the CPU usage of an idle node. The metrics
 * include it, and deploy/grafana subtracts it.
 */
const EVENT_LOOP_SAMPLE_MS = 50;

/**
 * Holds the default process metrics of `prom-client`.
 *
 * Nothing else counts with `prom-client`, because that would allocate for every value and make every layer depend on
 * it.
 */
const processMetricsRegistry = new Registry();
collectDefaultMetrics({ register: processMetricsRegistry, eventLoopMonitoringPrecision: EVENT_LOOP_SAMPLE_MS });
for (const name of MISNAMED_GAUGES) processMetricsRegistry.removeSingleMetric(name);

/** Formats all metrics in the Prometheus text format. */
export async function formatMetrics(reading: MetricSources): Promise<string> {
  const build = `version="${reading.version}",revision="${readCommit()}",node_version="${process.version}"`;
  return [
    await processMetricsRegistry.metrics(),
    formatMetric('raftkv_build_info', 'gauge', BUILD_INFO_HELP, formatSamples('raftkv_build_info', build, 1)),
    ...formatTable(GAUGES, 'gauge', reading),
    ...formatTable(COUNTERS, 'counter', reading),
    ...formatTable(HISTOGRAMS, 'histogram', reading),
  ].join('\n');
}

const BUILD_INFO_HELP =
  'Always 1. The labels give the raftkv version, the commit it was built from and the Node.js version.';

/** Formats one metric in the Prometheus text format. */
function formatMetric(name: string, type: string, help: string, samples: readonly string[]): string {
  return [`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`, ...samples, ''].join('\n');
}

function formatTable<V extends number | Histogram>(table: MetricTable<V>, type: string, reading: MetricSources) {
  return Object.entries(table).map(([name, { help, label, read }]) => {
    const values = read(reading) ?? [];
    if (!isByLabel(values)) return formatMetric(name, type, help, formatSamples(name, '', values));
    const samples = Array.from(values, ([labelValue, value]) =>
      formatSamples(name, `${label}="${escapeLabel(labelValue)}"`, value),
    );
    return formatMetric(name, type, help, samples.flat());
  });
}

function escapeLabel(value: string | number): string {
  return String(value).replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n');
}

function isByLabel<V extends number | Histogram>(values: V | ValuesByLabel<V>): values is ValuesByLabel<V> {
  return typeof values === 'object' && Symbol.iterator in values;
}

/** Formats the sample lines for one value. Histogram buckets are cumulative, as Prometheus requires. */
function formatSamples(name: string, labels: string, value: number | Histogram): string[] {
  const labelSet = labels === '' ? '' : `{${labels}}`;
  if (typeof value === 'number') return [`${name}${labelSet} ${value}`];
  const { upperBounds, counts, sum } = value;
  let count = 0;
  const buckets = Array.from(upperBounds, (bound, i) => {
    count += counts[i] ?? 0;
    const le = `le="${Number.isFinite(bound) ? bound : '+Inf'}"`;
    return `${name}_bucket{${labels === '' ? le : `${labels},${le}`}} ${count}`;
  });
  return [...buckets, `${name}_sum${labelSet} ${sum}`, `${name}_count${labelSet} ${count}`];
}
