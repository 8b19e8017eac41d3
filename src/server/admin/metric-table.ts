import { collectDefaultMetrics, Registry } from 'prom-client';
import type { Histogram } from '../../base/metrics.ts';
import { readCommit } from '../../base/package.ts';
import type { Failure } from '../../replica/failure.ts';
import type { ReplicaStatus } from '../../replica/replica.ts';
import type { PeerStats } from '../../transport/peers.ts';
import type { Reading } from '../feed/reading.ts';

/**
 * Every metric of a node: its name, what it means, and where its value comes from. `docs/monitoring.md` lists them.
 * Names follow Prometheus' conventions: base units, `_total` for counters.
 */

interface MetricDefinition<V> {
  readonly help: string;
  /** If it has one, `read` returns a value for each of some labels. */
  readonly label?: string;
  /** Undefined or null if there is no value at present. */
  readonly read: (reading: Reading) => V | ByLabel<V> | undefined | null;
}

/** By the name of the metric. */
type MetricTable<V> = Readonly<Record<string, MetricDefinition<V>>>;

type ByLabel<V> = Iterable<readonly [label: string | number, value: V]>;

/** Makes rows whose values are fields of one part of a reading. */
const fieldMetrics =
  <Section>(selectSection: (reading: Reading) => Section | null | undefined) =>
  <Field extends keyof Section>(field: Field, help: string) => ({
    help,
    read: (reading: Reading) => selectSection(reading)?.[field],
  });
const statusMetric = fieldMetrics(({ status }) => status);
const replicaMetric = fieldMetrics(({ replica }) => replica);
const diskMetric = fieldMetrics(({ disk }) => disk);
const clientMetric = fieldMetrics(({ clients }) => clients);
const clientCounter = fieldMetrics(({ clients }) => clients?.counters);

const GAUGES: MetricTable<number> = {
  raftkv_ready: { help: '1 if this node can serve, as /readyz says.', read: ({ ready }) => Number(ready) },
  raftkv_has_leader: {
    help: '1 if this node knows a leader.',
    read: ({ status }) => Number(status !== null && status.leader !== 0),
  },
  raftkv_is_leader: { help: '1 if this node leads.', read: ({ status }) => Number(status?.role === 'leader') },
  raftkv_health_problem: {
    help: '1 if this node sees a reason why the cluster cannot serve or takes no writes. /status says which.',
    read: ({ status }) => status && Number(status.healthProblem !== '' || lacksLeader(status)),
  },
  raftkv_warnings: {
    help: 'Things to correct although the cluster serves, such as a wrong clock. /status says which.',
    read: ({ status }) => status?.warnings.length,
  },
  raftkv_term: statusMetric('term', 'The Raft term.'),
  raftkv_voters: {
    help: 'Members with a vote, in the newest configuration that this node knows.',
    read: ({ status }) => status?.voters.length,
  },
  raftkv_level: statusMetric(
    'level',
    'The level of the cluster: which rules for the log its nodes use. It rises at the end of an upgrade.',
  ),
  raftkv_commit_index: statusMetric('commitIndex', 'The last log entry that this node knows to be committed.'),
  raftkv_applied_index: statusMetric('appliedIndex', 'The last log entry that this node has applied.'),
  raftkv_proposals_pending: statusMetric('pendingWrites', "Writes of this node's clients that wait for their result."),
  raftkv_reads_pending: statusMetric(
    'pendingReads',
    "Reads of this node's clients that wait until they are confirmed.",
  ),
  raftkv_log_bytes: statusMetric('logBytes', 'Disk space of the log, with what is reserved ahead of it.'),
  raftkv_snapshot_bytes: statusMetric('snapshotBytes', 'The size of the newest snapshot.'),
  raftkv_snapshot_index: statusMetric(
    'snapshotIndex',
    'The last log entry that the newest snapshot contains; 0 if there is no snapshot.',
  ),
  raftkv_disk_free_bytes: diskMetric('freeBytes', 'Free space on the file system of the data directory.'),
  raftkv_disk_size_bytes: diskMetric('sizeBytes', 'The size of the file system of the data directory.'),
  raftkv_store_items: statusMetric('items', 'Items in the store.'),
  raftkv_store_bytes: statusMetric('storeBytes', 'The size of all items, as limits.storeBytesMax counts it.'),
  raftkv_store_limit_bytes: {
    help: 'limits.storeBytesMax: beyond it, writes are refused.',
    read: ({ storeBytesMax }) => storeBytesMax,
  },
  raftkv_client_connections: clientMetric('connections', 'Open connections of clients.'),
  raftkv_client_connections_limit: clientMetric('connectionsMax', 'Connections beyond this number are refused.'),
  raftkv_followers: { help: 'Clients that follow items.', read: ({ clients }) => clients?.subscribers.clients },
  raftkv_followers_lag_bytes: {
    help: 'Names of changed items that the slowest follower has still to hear of. At 8 MiB its copy begins again.',
    read: ({ clients }) => clients?.subscribers.lagBytes,
  },
  raftkv_recent_changes_bytes: {
    help: 'Memory for the names of the items that have changed last, which followers need. At most 8 MiB.',
    read: ({ clients }) => clients?.subscribers.changesBytes,
  },
  raftkv_key_order_bytes: {
    help: 'Memory for the order of the keys, which listings need.',
    read: ({ clients }) => clients?.subscribers.orderBytes,
  },
  raftkv_peer_up: {
    help: '1 if the link to the peer is up.',
    label: 'peer',
    read: ({ transport }) => transport?.peers.map(({ peer, up }) => [peer, Number(up)] as const),
  },
  raftkv_peer_refused: {
    help: '1 if this node and the peer refuse each other, as programs do whose versions do not fit. /status says why.',
    label: 'peer',
    read: ({ status }) =>
      status && [
        ...status.peersConnected.map((id) => [id, 0] as const),
        ...status.peersMissing.map(({ id, refused }) => [id, Number(refused)] as const),
      ],
  },
  raftkv_peer_lag_entries: {
    help: "Log entries of the leader that are not known to be on the peer's disk. Only the leader has this metric.",
    label: 'peer',
    read: ({ members }) =>
      members?.members
        .filter(({ id }) => id !== members.leader)
        .map(({ id, matchIndex }) => [id, members.lastIndex - matchIndex] as const) ?? [],
  },
  raftkv_certificate_expiry_timestamp_seconds: {
    help: "When this node's certificate expires, in seconds since 1970. Absent without TLS.",
    read: ({ certificateExpiryMs }) => certificateExpiryMs && Math.floor(certificateExpiryMs / 1000),
  },
};

const COUNTERS: MetricTable<number> = {
  raftkv_leader_changes_total: replicaMetric(
    'leaderChanges',
    'How often this node has learned of another leader than before.',
  ),
  raftkv_elections_total: replicaMetric('elections', 'Elections for which this node has stood.'),
  raftkv_proposals_committed_total: {
    help: "Writes of this node's clients that are committed.",
    read: ({ replica }) => replica && replica.writes.count + replica.writesOvertaken,
  },
  raftkv_proposals_applied_total: {
    help: "Writes of this node's clients that this node has applied.",
    read: ({ replica }) => replica?.writes.count,
  },
  raftkv_proposals_failed_total: {
    help: "Writes of this node's clients that were answered with an error of the cluster.",
    label: 'reason',
    read: ({ clients }) => clients && countsByReason(clients.counters.failed_writes),
  },
  raftkv_reads_failed_total: {
    help: "Reads of this node's clients that were answered with an error of the cluster.",
    label: 'reason',
    read: ({ clients }) => clients && countsByReason(clients.counters.failed_reads),
  },
  raftkv_requests_refused_total: {
    help: 'Requests that were refused for an item that is too large, a full store, or a wrong password.',
    label: 'reason',
    read: ({ clients }) =>
      clients && [
        ['item_too_large', clients.counters.store_too_large],
        ['store_full', clients.counters.store_no_memory],
        ['login', clients.counters.auth_errors],
      ],
  },
  raftkv_flushes_total: clientCounter('cmd_flush', 'flush_all commands that clients of this node have executed.'),
  raftkv_keys_read_total: {
    help: 'Keys that clients have asked for.',
    label: 'result',
    read: ({ clients }) =>
      clients && [
        ['hit', clients.counters.get_hits],
        ['miss', clients.counters.get_misses],
      ],
  },
  raftkv_client_connections_accepted_total: {
    help: 'Connections that clients have opened.',
    read: ({ clients }) => clients && clients.counters.total_connections - clients.counters.rejected_connections,
  },
  raftkv_client_connections_rejected_total: clientCounter(
    'rejected_connections',
    'Connections that were refused because there were too many.',
  ),
  raftkv_client_sessions_refused_total: clientCounter(
    'sessions_refused',
    'Client sessions that could not be opened because the cluster had reached its session limit.',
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
    'How often the link to the peer was made again.',
    ({ reconnects }) => reconnects,
  ),
  raftkv_peer_dropped_frames_total: peerCounter(
    'Frames for the peer that were dropped, because the link was down or its buffer full.',
    ({ drops, bulk }) => drops + bulk.drops,
  ),
  raftkv_peer_rejected_frames_total: peerCounter(
    'Frames of the peer that were invalid. Each has closed the link.',
    ({ invalidFrames, bulk }) => invalidFrames + bulk.invalidFrames,
  ),
  raftkv_peer_connections_rejected_total: {
    help: 'Connections to the peer port that did not become a link.',
    read: ({ transport }) => transport?.rejected,
  },
};

const HISTOGRAMS: MetricTable<Histogram> = {
  raftkv_request_duration_seconds: {
    help: 'From when this node takes a request of a client until it has the result.',
    label: 'kind',
    read: ({ replica }) =>
      replica && [
        ['read', replica.reads],
        ['write', replica.writes],
      ],
  },
  raftkv_commit_duration_seconds: replicaMetric(
    'commits',
    "From when a batch of writes of this node's clients is complete until it is known to be committed.",
  ),
  raftkv_apply_duration_seconds: replicaMetric('applies', 'The application of one log entry to the store.'),
  raftkv_log_write_duration_seconds: replicaMetric('logWrites', 'One write to the log, until it is durable.'),
  raftkv_batch_writes: replicaMetric(
    'batchWrites',
    "Writes in a batch of this node's clients. A batch is one log entry.",
  ),
  raftkv_batch_bytes: replicaMetric('batchBytes', "The size of a batch of this node's clients."),
  raftkv_snapshot_duration_seconds: replicaMetric(
    'snapshots',
    'Taking a snapshot of the store. The count is the number of snapshots.',
  ),
  raftkv_peer_round_trip_seconds: {
    help: 'From a heartbeat of the leader to the answer of the peer. Only a leader measures it.',
    label: 'peer',
    read: ({ replica, status }) =>
      status && [...(replica?.roundTrips ?? [])].filter(([id]) => [...status.voters, ...status.learners].includes(id)),
  },
};

/** A node that waits to be added knows no leader either, and that is no problem of the cluster. */
function lacksLeader({ leader, voters, nodeId }: ReplicaStatus): boolean {
  return leader === 0 && voters.includes(nodeId);
}

function peerCounter(help: string, count: (peer: PeerStats) => number): MetricDefinition<number> {
  return { help, label: 'peer', read: ({ transport }) => transport?.peers.map((peer) => [peer.peer, count(peer)]) };
}

function countsByReason({ timeout, stopping, overtaken, outOfService, diskFull }: Record<Failure, number>) {
  return Object.entries({ timeout, stopping, overtaken, out_of_service: outOfService, disk_full: diskFull });
}

/** Gauges that `prom-client` names like counters, which `promtool check metrics` refuses. */
const MISNAMED_GAUGES = [
  'nodejs_active_handles_total',
  'nodejs_active_requests_total',
  'nodejs_active_resources_total',
];

/**
 * How often the delay of the event loop is sampled. The default of 10 ms would cost an idle node as much as all else.
 */
const EVENT_LOOP_SAMPLE_MS = 50;

/** Has the metrics of the process that `prom-client` knows. */
const registry = new Registry();
collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: EVENT_LOOP_SAMPLE_MS });
for (const name of MISNAMED_GAUGES) registry.removeSingleMetric(name);

/** Returns a reading as the text that Prometheus reads. */
export async function formatMetrics(reading: Reading): Promise<string> {
  const build = `version="${reading.version}",revision="${readCommit()}",node_version="${process.version}"`;
  return [
    await registry.metrics(),
    formatMetric('raftkv_build_info', 'gauge', BUILD_HELP, formatSamples('raftkv_build_info', build, 1)),
    ...Object.entries(GAUGES).map(([name, definition]) => readAndFormatMetric(name, 'gauge', definition, reading)),
    ...Object.entries(COUNTERS).map(([name, definition]) => readAndFormatMetric(name, 'counter', definition, reading)),
    ...Object.entries(HISTOGRAMS).map(([name, definition]) =>
      readAndFormatMetric(name, 'histogram', definition, reading),
    ),
  ].join('\n');
}

const BUILD_HELP =
  'Always 1. The labels name the versions of raftkv and Node.js, and the commit that raftkv was built from.';

/** A metric in Prometheus' text format. */
function formatMetric(name: string, type: string, help: string, samples: readonly string[]): string {
  return [`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`, ...samples, ''].join('\n');
}

function readAndFormatMetric<V extends number | Histogram>(
  name: string,
  type: string,
  definition: MetricDefinition<V>,
  reading: Reading,
): string {
  const { help, label, read } = definition;
  const values = read(reading) ?? [];
  if (!isByLabel(values)) return formatMetric(name, type, help, formatSamples(name, '', values));
  const samples = Array.from(values, ([labelValue, value]) => formatSamples(name, `${label}="${labelValue}"`, value));
  return formatMetric(name, type, help, samples.flat());
}

function isByLabel<V extends number | Histogram>(values: V | ByLabel<V>): values is ByLabel<V> {
  return typeof values === 'object' && Symbol.iterator in values;
}

/** Prometheus counts a value of a histogram in its bucket and in all larger ones. */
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
