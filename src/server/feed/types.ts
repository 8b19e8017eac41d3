import * as z from 'zod/mini';
import { MEMBERS_MAX } from '../../raft/state/configuration.ts';
import { ELECTION_EVENTS, ELECTION_STEPS_MAX, ELECTIONS_TRACED_MAX } from './election-tracer.ts';

/**
 * The data that `GET /events` sends: the cluster as one node sees it. Each node describes itself in a `NodeSample`. The
 * watched node requests samples from its peers and combines them into a `ClusterView`.
 *
 * Field names end in their unit. Timestamps (`atMs`) are in milliseconds since the Unix epoch, by the clock of the node
 * that reports them.
 */

/** Limit on the number of leader changes reported in a sample. */
export const ELECTIONS_REPORTED_MAX = 20;
/** Resolution of a node's recorded past. Sixty such steps cover ten minutes at negligible cost. */
export const HISTORY_STEP_MS = 10_000;
export const HISTORY_POINTS_MAX = 60;
/** Bounds the size of a sample while a connection flaps. */
export const HISTORY_OUTAGES_MAX = 64;
/** Far more than the number of buckets in a `DurationHistogram`. */
const HISTOGRAM_BUCKETS_MAX = 64;
/** Longer than any health problem message, which may list every member. */
const TEXT_LENGTH_MAX = 4096;
/** More warnings than a node ever reports. */
const WARNINGS_MAX = 128;
/** More incidents than a node ever reports, with room for kinds that later versions add. */
const INCIDENTS_MAX = 128;
/** A traced write has one step per member (reaching that member's disk) and at most four others. */
const WRITE_STEPS_MAX = MEMBERS_MAX + 4;

const nonNegativeSchema = z.number().check(z.minimum(0));
const nodeIdSchema = z.int().check(z.minimum(1));
const textSchema = z.string().check(z.maxLength(TEXT_LENGTH_MAX));
const bucketCountsSchema = z.array(nonNegativeSchema).check(z.maxLength(HISTOGRAM_BUCKETS_MAX));
const nodes = z.array(nodeIdSchema).check(z.maxLength(2 * MEMBERS_MAX));
/** A schema for an array of at most `lengthMax` objects with the given shape. */
const boundedObjectArray = <Shape extends z.core.$ZodShape>(lengthMax: number, shape: Shape) =>
  z.array(z.object(shape)).check(z.maxLength(lengthMax));

/** A summary of one time step in a node's recorded past. */
const historyPointSchema = z.object({
  /** The number of keys read, and of writes made, by this node's clients during the step. */
  reads: nonNegativeSchema,
  writes: nonNegativeSchema,
  /** Histogram counts as in `requestDurations`, with trailing zeros removed. */
  readDurations: bucketCountsSchema,
  writeDurations: bucketCountsSchema,
  /** The lag of the slowest reachable follower; null if this node was not the leader. */
  lagEntries: z.nullable(nonNegativeSchema),
  /** Members that were disconnected from this node at some point during the step. */
  away: nodes,
  /** The size of the store at the end of the step. */
  items: nonNegativeSchema,
  storeBytes: nonNegativeSchema,
  /** Whether the node was ready at the end of the step. Otherwise its store may have been empty or outdated. */
  ready: z.boolean(),
});

/**
 * Validates a sample from a peer, which may run a different version. Unknown fields are ignored, and a malformed field
 * makes the whole sample invalid.
 */
export const nodeSampleSchema = z.object({
  version: textSchema,
  /** The output of `raftkv --version`. */
  build: textSchema,
  /**
   * The cluster level (feature version) as of the last applied entry; see docs/internals/formats.md. `nextLevel` is the
   * pending upgrade, reported only by the leader.
   */
  level: nonNegativeSchema,
  nextLevel: z.optional(
    z.nullable(z.object({ level: nonNegativeSchema, dueInMs: nonNegativeSchema, obstacle: textSchema })),
  ),
  uptimeSeconds: nonNegativeSchema,
  /** Whether the node can serve requests, as reported by `/readyz`. */
  ready: z.boolean(),
  /** Why the node is not ready; empty if it is ready. */
  reason: textSchema,
  /** A `CauseCode`, like the other codes. They are not validated, because a later version may add some. */
  reasonCode: textSchema,
  /** Why, in this node's view, the cluster cannot serve requests or accept writes; empty if it is healthy. */
  healthProblem: textSchema,
  healthProblemCode: textSchema,
  /** What is full, so that the node rejects requests: a `Resource`. */
  full: z.optional(z.array(textSchema).check(z.maxLength(WARNINGS_MAX))),
  /** Problems that an operator should fix, but that do not stop the cluster from serving. */
  warnings: z.array(textSchema).check(z.maxLength(WARNINGS_MAX)),
  warningCodes: z.array(textSchema).check(z.maxLength(WARNINGS_MAX)),
  /** See `ReplicaStatus`. */
  slowness: z.optional(textSchema),
  /**
   * The Raft role as in `/status`, except for non-voting nodes, which report `learner`, `recovering` or
   * `uninitialized`.
   */
  role: z.enum(['leader', 'follower', 'preCandidate', 'candidate', 'learner', 'recovering', 'uninitialized']),
  term: nonNegativeSchema,
  /** The id of the leader; null if no leader is known. */
  leader: z.nullable(nodeIdSchema),
  /** The indexes of the first and last entries in the log. */
  firstLogIndex: nonNegativeSchema,
  lastLogIndex: nonNegativeSchema,
  /** The indexes of the last entry known to be committed and of the last applied entry. */
  commitIndex: nonNegativeSchema,
  appliedIndex: nonNegativeSchema,
  /** Disk space used by the log, including preallocated space. */
  logBytes: nonNegativeSchema,
  /** The index of the last entry in the latest snapshot; 0 if there is no snapshot. */
  snapshotIndex: nonNegativeSchema,
  snapshotBytes: nonNegativeSchema,
  /** Whether a snapshot is being written. */
  snapshotting: z.boolean(),
  /** Members that this node is connected to. */
  peersConnected: nodes,
  /** Members that this node is not connected to, with the reason. */
  peersMissing: z.optional(
    boundedObjectArray(2 * MEMBERS_MAX, {
      id: nodeIdSchema,
      refused: z.boolean(),
      problem: textSchema,
      refusal: z.optional(textSchema),
    }),
  ),
  /** When the node's certificate chain expires; null without TLS. */
  certificateExpiryMs: z.nullable(nonNegativeSchema),
  /** Space on the data directory's file system; null if not known yet. */
  diskFreeBytes: z.nullable(nonNegativeSchema),
  diskSizeBytes: z.nullable(nonNegativeSchema),
  items: nonNegativeSchema,
  /** The total size of all items, and the limit above which writes are rejected. */
  storeBytes: nonNegativeSchema,
  storeBytesMax: nonNegativeSchema,
  /** See `RequestIdsSummary`. */
  requestIds: z.optional(z.object({ count: nonNegativeSchema, bytes: nonNegativeSchema, usage: nonNegativeSchema })),
  /** The number of open client connections, and the limit. */
  connections: nonNegativeSchema,
  connectionsMax: nonNegativeSchema,
  /** The number of clients subscribed to item changes, and the memory used for them. */
  following: z.optional(
    z.object({
      clients: nonNegativeSchema,
      lagBytes: nonNegativeSchema,
      changesBytes: nonNegativeSchema,
      orderBytes: nonNegativeSchema,
    }),
  ),
  /** Requests from this node's clients that are waiting for the cluster. */
  pendingWrites: nonNegativeSchema,
  pendingReads: nonNegativeSchema,
  /** Resident memory of the process. */
  memoryBytes: nonNegativeSchema,
  /** The cumulative number and duration of this node's stalls. */
  stalls: z.optional(z.object({ count: nonNegativeSchema, totalMs: nonNegativeSchema })),
  /**
   * Cumulative counts of client requests to this node, by kind; `get` counts keys. Compute rates from the difference
   * between samples. `stats reset` resets the counts to 0.
   */
  operations: z.object({
    get: nonNegativeSchema,
    /** All commands that store a value: `set add replace append prepend cas`, and `ms`. */
    set: nonNegativeSchema,
    delete: nonNegativeSchema,
    /** `incr`, `decr` and `ma`. */
    arithmetic: nonNegativeSchema,
    touch: nonNegativeSchema,
    flush: nonNegativeSchema,
  }),
  /**
   * The cumulative latency histogram of client requests to this node, as in `raftkv_request_duration_seconds`.
   * `reads[i]` counts durations above `boundsMs[i - 1]` and up to `boundsMs[i]`. The last bucket has no upper bound.
   */
  requestDurations: z.object({ boundsMs: bucketCountsSchema, reads: bucketCountsSchema, writes: bucketCountsSchema }),
  /** The other members, as the leader sees them; empty if this node is not the leader. */
  followers: boundedObjectArray(2 * MEMBERS_MAX, {
    id: nodeIdSchema,
    /** The number of the leader's entries that are not yet known to be on the follower's disk. */
    lagEntries: nonNegativeSchema,
    /** The round-trip time of the last heartbeat; null if the follower is unreachable or has not responded yet. */
    roundTripMs: z.nullable(nonNegativeSchema),
  }),
  /** The latest leader changes seen by this node, oldest first. A null `leader` means that the node lost its leader. */
  elections: boundedObjectArray(ELECTIONS_REPORTED_MAX, {
    atMs: nonNegativeSchema,
    term: nonNegativeSchema,
    leader: z.nullable(nodeIdSchema),
  }),
  /**
   * This node's last ten minutes, oldest first: one point per `stepMs`, except that the last point covers `newestMs`. A
   * point is null if the process was paused, or if the node was new or had lost its data. Each watcher receives this
   * once per node.
   */
  past: z.optional(
    z.object({
      stepMs: z.number().check(z.minimum(1)),
      newestMs: nonNegativeSchema,
      points: z.array(z.nullable(historyPointSchema)).check(z.maxLength(HISTORY_POINTS_MAX + 1)),
      /** When each peer was disconnected: from `ageMs` ago, for `durationMs`. Omitted if there were too many. */
      outages: z.optional(
        boundedObjectArray(HISTORY_OUTAGES_MAX, {
          id: nodeIdSchema,
          ageMs: nonNegativeSchema,
          durationMs: nonNegativeSchema,
        }),
      ),
    }),
  ),
  /**
   * The steps of the last elections in which this node took part, oldest first. `src/server/feed/election-tracer.ts`
   * documents the steps and their fields.
   */
  electionSteps: boundedObjectArray(ELECTIONS_TRACED_MAX, {
    atMs: nonNegativeSchema,
    term: nonNegativeSchema,
    leader: z.nullable(nodeIdSchema),
    voters: nonNegativeSchema,
    transferredBy: z.optional(nodeIdSchema),
    steps: boundedObjectArray(ELECTION_STEPS_MAX, {
      what: z.enum(ELECTION_EVENTS),
      node: nodeIdSchema,
      term: nonNegativeSchema,
      afterMs: nonNegativeSchema,
    }),
  }),
  /**
   * This node's latest incidents; `src/server/feed/incident-log.ts` documents the fields of each kind. Names are not
   * validated, so that a new kind or reason from a later version does not invalidate the sample.
   */
  incidents: boundedObjectArray(INCIDENTS_MAX, {
    kind: textSchema,
    atMs: nonNegativeSchema,
    ageMs: nonNegativeSchema,
    node: z.optional(nodeIdSchema),
    term: z.optional(nonNegativeSchema),
    reason: z.optional(textSchema),
    index: z.optional(nonNegativeSchema),
    change: z.optional(textSchema),
    count: z.optional(nonNegativeSchema),
    durationMs: z.optional(nonNegativeSchema),
    cpuMs: z.optional(nonNegativeSchema),
  }),
  /**
   * A trace of one recent write, as seen by the leader; null if this node is not the leader or there has been no write
   * since watching started.
   */
  lastWrite: z.nullable(
    z.object({
      /** The index of the log entry, which holds a batch of writes that one node received together. */
      index: nonNegativeSchema,
      /** When the leader appended the entry. */
      atMs: nonNegativeSchema,
      /** The node whose clients sent the writes, and the number of writes in the batch. */
      proposer: nodeIdSchema,
      writes: nonNegativeSchema,
      /**
       * The followers to which the leader sent the entry immediately. The others were unreachable or had too much in
       * flight.
       */
      sentTo: nodes,
      /** In chronological order. `afterMs` is the time elapsed since `atMs`. */
      steps: boundedObjectArray(WRITE_STEPS_MAX, {
        /**
         * `persisted`: the entry reached the leader's disk. `acknowledged`: it reached the disk of the follower `node`.
         * For all other steps, `node` is the leader.
         */
        what: z.enum(['appended', 'persisted', 'acknowledged', 'committed', 'applied']),
        node: nodeIdSchema,
        afterMs: nonNegativeSchema,
      }),
    }),
  ),
});

/** A node's report of its own status and statistics. */
export type NodeSample = z.infer<typeof nodeSampleSchema>;

export interface NodeView {
  readonly id: number;
  /** `host:port` of each port; empty if unknown. */
  readonly addresses: { readonly client: string; readonly peer: string; readonly admin: string };
  /** Whether the node is connected to the watched node and has responded recently. */
  readonly reachable: boolean;
  /** Whether the node's state is not known yet: it has not reported, but nothing has failed either. */
  readonly pending?: boolean;
  /** Time since the node's last sample, or since watching started if it has sent none. */
  readonly silentMs: number;
  /** The node's latest sample; null if it has sent none since watching started. */
  readonly sample: NodeSample | null;
}

/** The data of an event named `cluster`. */
export interface ClusterView {
  readonly cluster: string;
  /** Empty until the watched node belongs to a cluster. */
  readonly clusterId: string;
  readonly atMs: number;
  /** The watched node, which built this view. The voters, learners, leader and term are as known to that node. */
  readonly seenBy: number;
  /** The watched node's HTTP port, if any. `host` is set if the admin port's address may not reach it. */
  readonly http?: { readonly port: number; readonly tls: boolean; readonly host?: string } | undefined;
  readonly voters: readonly number[];
  readonly learners: readonly number[];
  /** Members that will become voters, possibly again, once they have caught up. */
  readonly joining: readonly number[];
  /** The id of the leader; null if no leader is known. */
  readonly leader: number | null;
  readonly term: number;
  /** A description of the membership change in progress; empty if there is none. */
  readonly memberChange: string;
  /** A description of the upgrade in progress; empty if there is none. */
  readonly upgrade: string;
  /** The health problems of all nodes, without duplicates. */
  readonly healthProblems: readonly string[];
  readonly warnings: readonly string[];
  /** The code of each of `healthProblems` and of `warnings`; empty for a sentence that came without one. */
  readonly healthProblemCodes: readonly string[];
  readonly warningCodes: readonly string[];
  /** All members, plus the nodes listed in the configuration file, sorted by id. */
  readonly nodes: readonly NodeView[];
}
