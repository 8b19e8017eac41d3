import * as z from 'zod/mini';
import { MEMBERS_MAX } from '../../raft/state/configuration.ts';
import { ELECTION_EVENTS, ELECTION_STEPS_MAX, ELECTIONS_TRACED_MAX } from './election-tracer.ts';

/**
 * What `GET /events` sends: the cluster as one node sees it. Each node describes itself in a `NodeSample`. The node
 * that is watched asks all others for theirs and puts them together in a `ClusterView`.
 *
 * Names end in their units. Times of day (`atMs`) are in milliseconds since the Unix epoch, by the clock of the node
 * that says so.
 */

/** Changes of the leader that a sample tells. */
export const ELECTIONS_REPORTED_MAX = 20;
/** What a node remembers of its past: ten minutes, coarse enough to cost nothing. */
export const PAST_STEP_MS = 10_000;
export const PAST_POINTS_MAX = 60;
/** Far more than the buckets of `DurationHistogram`. */
const BUCKETS_MAX = 64;
/** Longer than any health problem, which may name each member. */
const TEXT_LENGTH_MAX = 4096;
/** More than a node has ever to say. */
const WARNINGS_MAX = 128;
/** A leader tells how far a write has come once for itself and once for each follower, and four more steps. */
const WRITE_STEPS_MAX = MEMBERS_MAX + 4;

const number = z.number().check(z.minimum(0));
const node = z.int().check(z.minimum(1));
const text = z.string().check(z.maxLength(TEXT_LENGTH_MAX));
const counts = z.array(number).check(z.maxLength(BUCKETS_MAX));
const nodes = z.array(node).check(z.maxLength(2 * MEMBERS_MAX));
/** At most so many objects of this form. */
const boundedObjectArray = <Shape extends z.core.$ZodShape>(lengthMax: number, shape: Shape) =>
  z.array(z.object(shape)).check(z.maxLength(lengthMax));

/** What a node remembers of one step of its past. */
const pastPoint = z.object({
  /** Keys that clients of this node have read, and writes. */
  reads: number,
  writes: number,
  /** As in `requestDurations`, without the zeros at the end. */
  readDurations: counts,
  writeDurations: counts,
  /** Of the slowest follower in reach; null if this node did not lead. */
  lagEntries: z.nullable(number),
  /** Members to which it had no link at some time. */
  away: nodes,
});

/**
 * A sample comes from another node, maybe of another version: unknown fields are ignored, and a wrong one makes it
 * invalid.
 */
export const nodeSampleSchema = z.object({
  version: text,
  /** As `raftkv --version` prints it. Nodes of 0.1.0 lack this, and all other fields that may be absent. */
  build: z.optional(text),
  /**
   * The level of the cluster as of the last applied entry (docs/versions.md), and as the leader sees it, the next one.
   */
  level: z.optional(number),
  nextLevel: z.optional(z.nullable(z.object({ level: number, dueInMs: number, obstacle: text }))),
  uptimeSeconds: number,
  /** Whether the node can serve, as `/readyz` says. */
  ready: z.boolean(),
  /** Why it is not ready; empty if it is. */
  reason: text,
  /** Why the cluster, as that node sees it, cannot serve or takes no writes; empty if it does. */
  healthProblem: text,
  /** What an operator should correct although the cluster serves. */
  warnings: z.array(text).check(z.maxLength(WARNINGS_MAX)),
  /**
   * As in `/status`; but a learner, and a node that is `recovering` or `uninitialized` and so has no vote, say this
   * instead.
   */
  role: z.enum(['leader', 'follower', 'preCandidate', 'candidate', 'learner', 'recovering', 'uninitialized']),
  term: number,
  /** Null if it knows none. */
  leader: z.nullable(node),
  /** The oldest and the newest entry in the log. */
  firstLogIndex: number,
  lastLogIndex: number,
  /** The last entry that the node knows to be committed, and the last that it has applied. */
  commitIndex: number,
  appliedIndex: number,
  /** Disk space of the log, with what is reserved ahead of it. */
  logBytes: number,
  /** The last entry in the newest snapshot; 0 if there is no snapshot. */
  snapshotIndex: number,
  snapshotBytes: number,
  /** Whether a snapshot is being written. */
  snapshotting: z.boolean(),
  /** Members to which it has a link. */
  peersConnected: nodes,
  /** Members to which it has none, and why. */
  peersMissing: z.optional(boundedObjectArray(2 * MEMBERS_MAX, { id: node, refused: z.boolean(), problem: text })),
  /** When its certificate expires; null without TLS. */
  certificateExpiryMs: z.nullable(number),
  /** The file system of the data directory; null if it has not answered yet. */
  diskFreeBytes: z.nullable(number),
  diskSizeBytes: z.nullable(number),
  items: number,
  /** The size of all items, and the size beyond which writes are refused. */
  storeBytes: number,
  storeBytesMax: number,
  /** Of clients. */
  connections: number,
  connectionsMax: number,
  /** Clients that follow items, and the memory that this takes (`FollowersSummary`). */
  following: z.optional(z.object({ clients: number, lagBytes: number, changesBytes: number, orderBytes: number })),
  /** Requests of this node's clients that wait for the cluster. */
  pendingWrites: number,
  pendingReads: number,
  /** Resident memory of the process. */
  memoryBytes: number,
  /**
   * Requests of this node's clients since its start, by kind; `get` counts keys. Readers take differences. `stats
   * reset` sets them to 0.
   */
  operations: z.object({
    get: number,
    /** All commands that store a value: `set add replace append prepend cas`, and `ms`. */
    set: number,
    delete: number,
    /** `incr`, `decr` and `ma`. */
    arithmetic: number,
    touch: number,
    flush: number,
  }),
  /**
   * How long requests of this node's clients took since its start: the histogram behind
   * `raftkv_request_duration_seconds`. `reads[i]` counts those above `boundsMs[i - 1]` and up to `boundsMs[i]`. The
   * last count, which has no bound, is of all longer ones.
   */
  requestDurations: z.object({ boundsMs: counts, reads: counts, writes: counts }),
  /** The other members, as the leader sees them; empty if this node does not lead. */
  followers: boundedObjectArray(2 * MEMBERS_MAX, {
    id: node,
    /** Entries of the leader that are not known to be on the follower's disk. */
    lagEntries: number,
    /** From the last heartbeat to its answer; null if it is unreachable or has not answered yet. */
    roundTripMs: z.nullable(number),
  }),
  /**
   * The newest changes of the leader that this node saw, oldest first. A null `leader` means that it lost its leader.
   */
  elections: boundedObjectArray(ELECTIONS_REPORTED_MAX, { atMs: number, term: number, leader: z.nullable(node) }),
  /**
   * The last ten minutes of this node, oldest first: one point for each `stepMs`, and a newest one that is `newestMs`
   * long. A point is null if the process stood still. A watcher gets this once of each node.
   */
  past: z.optional(
    z.object({
      stepMs: z.number().check(z.minimum(1)),
      newestMs: number,
      points: z.array(z.nullable(pastPoint)).check(z.maxLength(PAST_POINTS_MAX + 1)),
    }),
  ),
  /**
   * What the node did in the last elections in which it took part, oldest first. The steps and what their fields mean
   * are those of `src/server/feed/election-tracer.ts`.
   */
  electionSteps: z.optional(
    boundedObjectArray(ELECTIONS_TRACED_MAX, {
      atMs: number,
      term: number,
      leader: z.nullable(node),
      voters: number,
      steps: boundedObjectArray(ELECTION_STEPS_MAX, {
        what: z.enum(ELECTION_EVENTS),
        node,
        term: number,
        afterMs: number,
      }),
    }),
  ),
  /**
   * The way of one recent write through the cluster, as the leader sees it; null if this node does not lead or there
   * was none since it is watched.
   */
  lastWrite: z.nullable(
    z.object({
      /** Its entry in the log, which holds all writes that one node received at the same moment. */
      index: number,
      /** When the leader appended it. */
      atMs: number,
      /** The node whose clients sent the writes, and how many they are. */
      proposer: node,
      writes: number,
      /** To whom the leader sent it at once. The others were out of reach, or had too much under way. */
      sentTo: z.optional(nodes),
      /** In the order in which they happened. `afterMs` counts from `atMs`. */
      steps: boundedObjectArray(WRITE_STEPS_MAX, {
        /**
         * `persisted`: on the leader's disk. `acknowledged`: on the disk of follower `node`. Otherwise `node` is the
         * leader.
         */
        what: z.enum(['appended', 'persisted', 'acknowledged', 'committed', 'applied']),
        node,
        afterMs: number,
      }),
    }),
  ),
});

/** What one node says of itself. */
export type NodeSample = z.infer<typeof nodeSampleSchema>;

export interface NodeView {
  readonly id: number;
  /** `host:port` of each port; empty if unknown. */
  readonly addresses: { readonly client: string; readonly peer: string; readonly admin: string };
  /** The link to it is up, and it has answered lately. */
  readonly reachable: boolean;
  /** Since its last sample; since the node that answers began to watch, if there was none. */
  readonly silentMs: number;
  /** The last one that it gave; null if there was none since the node that answers began to watch. */
  readonly sample: NodeSample | null;
}

/** The data of an event named `cluster`. */
export interface ClusterView {
  readonly cluster: string;
  /** Empty while the node that answers belongs to no cluster yet. */
  readonly clusterId: string;
  readonly atMs: number;
  /** The node that answers. Voters, learners, leader and term are as it knows them. */
  readonly seenBy: number;
  readonly voters: readonly number[];
  readonly learners: readonly number[];
  /** Members that get a vote, maybe again, as soon as they have received all data. Nodes of 0.1.0 do not say this. */
  readonly joining?: readonly number[] | undefined;
  /** Null if it knows none. */
  readonly leader: number | null;
  readonly term: number;
  /** The change of members that is under way, in words; empty if there is none. */
  readonly memberChange: string;
  /** The upgrade that is under way, in words; empty if there is none. */
  readonly upgrade: string;
  /** All that is not as it should be, from all nodes, each once. */
  readonly healthProblems: readonly string[];
  readonly warnings: readonly string[];
  /** All members, and the nodes of the configuration file, by id. */
  readonly nodes: readonly NodeView[];
}
