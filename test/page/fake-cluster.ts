import type { ClusterView, NodeSample, NodeView } from '../../src/server/feed/types.ts';
import { sampleWith } from '../server/feed/samples.ts';
import { failover, splitVote } from './elections.ts';

/**
 * Generates deterministic views of a fake three-node cluster under varying load, for any point in time. Node 1 is the
 * leader until it fails, and then node 2 takes over.
 */

type Incident = NonNullable<NodeSample['incidents']>[number];

export interface FakeCluster {
  /** With `isFirst`, the view includes each node's recorded past, like the first view that a watcher receives. */
  viewAt(atMs: number, isFirst?: boolean): ClusterView;
}

export interface FakeClusterOptions {
  /** When the cluster was started. */
  readonly startMs: number;
  /** When node 1 fails and node 2 is elected. If omitted, node 1 never fails. */
  readonly failureMs?: number;
  /** When node 1 restarts. */
  readonly returnMs?: number;
  /** Whether `electionSteps` shows a split vote that node 3 then wins. No other field is affected. */
  readonly isSplit?: boolean;
  /** Whether node 1 restarts with a wiped disk and stays in recovery indefinitely. */
  readonly isWiped?: boolean;
  readonly name?: string;
  /** Whether the cluster receives no requests. */
  readonly isIdle?: boolean;
  /** When a client of node 3 flushes the store, which then fills up again. */
  readonly flushMs?: number;
  /** Other incidents, by the id of the node that reports them. */
  readonly incidents?: Readonly<Record<number, readonly Omit<Incident, 'ageMs'>[]>>;
  /** Fields to replace in the samples, by node id. Read for each view, so a test can change them. */
  readonly overrides?: Record<number, Partial<NodeSample>>;
}

const BOUNDS_MS = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000];
/** The fraction of requests in each bucket of `BOUNDS_MS`. */
const READS = [0.1, 0.42, 0.3, 0.12, 0.04, 0.012, 0.006, 0.002, 0, 0, 0, 0, 0, 0];
const WRITES = [0, 0, 0.05, 0.36, 0.42, 0.12, 0.035, 0.01, 0.005, 0, 0, 0, 0, 0];
const FAILOVER_MS = 60;
const IDS = [1, 2, 3];

export function createFakeCluster(options: FakeClusterOptions): FakeCluster {
  const { startMs, failureMs = Number.POSITIVE_INFINITY, returnMs = Number.POSITIVE_INFINITY } = options;
  const { name = 'demo', isWiped = false, isSplit = false } = options;
  const leaderAt = (atMs: number) => (atMs < failureMs ? 1 : atMs < failureMs + FAILOVER_MS ? null : 2);
  const isHealing = (id: number, atMs: number) => isWiped && id === 1 && atMs >= returnMs;
  const isUp = (id: number, atMs: number) => id !== 1 || atMs < failureMs || atMs >= returnMs;

  const { flushMs = Number.POSITIVE_INFINITY } = options;
  const version = '1.0.0';
  const storeAt = (atMs: number) => {
    const refilled = atMs < flushMs ? 1 : 1 - Math.exp((flushMs - atMs) / 150_000);
    const items = Math.round((150_000 + (atMs - startMs) / 200) * refilled);
    return { items, storeBytes: items * 336 };
  };
  const incidentsAt = (id: number, atMs: number): Incident[] =>
    [...(options.incidents?.[id] ?? []), ...(id === 3 ? [{ kind: 'flush', atMs: flushMs, count: 1 }] : [])]
      .filter((incident) => incident.atMs <= atMs)
      .map((incident) => ({ ...incident, ageMs: atMs - incident.atMs }));

  const sampleAt = (id: number, atMs: number): NodeSample => {
    const leader = leaderAt(atMs);
    const seconds = Math.floor((atMs - startMs) / 1000);
    const { reads, writes } = options.isIdle ? { reads: 0, writes: 0 } : countsUntil(seconds);
    const index = 40 + Math.floor(writes * 0.6);
    const term = atMs < failureMs ? 14 : 15;
    const elections = [
      { atMs: startMs, term: 14, leader: 1 },
      { atMs: failureMs, term: 14, leader: null },
      { atMs: failureMs + FAILOVER_MS, term: 15, leader: 2 },
    ];
    return {
      ...sampleWith({ version, build: `${version} (5f0c3e1a9b27)` }),
      incidents: incidentsAt(id, atMs),
      uptimeSeconds: id === 1 && atMs >= returnMs ? (atMs - returnMs) / 1000 : seconds,
      ...{ role: id === leader ? 'leader' : 'follower', term, leader },
      ...{ firstLogIndex: Math.max(1, index - 81_204), lastLogIndex: index, commitIndex: index, appliedIndex: index },
      ...{ logBytes: 134_217_728, snapshotIndex: Math.max(0, index - 61_204), snapshotBytes: 48_812_300 + id },
      ...{ snapshotting: false, diskFreeBytes: (412 - id * 31) * 1024 ** 3, diskSizeBytes: 512 * 1024 ** 3 },
      ...{ ...storeAt(atMs), storeBytesMax: 1_073_741_824 },
      ...{ connections: 24 + id * 3, connectionsMax: 16_384, pendingWrites: 2, pendingReads: id },
      memoryBytes: (210 + id * 7) * 1024 ** 2,
      operations: { get: reads / 3, set: writes / 3, delete: 0, arithmetic: 0, touch: 0, flush: 0 },
      requestDurations: {
        boundsMs: BOUNDS_MS,
        reads: READS.map((share, i) => Math.floor((share * (reads + unevenness(seconds, i))) / 3)),
        writes: WRITES.map((share, i) =>
          Math.floor(
            (share * (writes + unevenness(seconds, i)) + (i === DELAYED_BUCKET ? delayedWrites(atMs - failureMs) : 0)) /
              3,
          ),
        ),
      },
      followers: id === leader ? followersOf(leader, seconds, (other) => isUp(other, atMs)) : [],
      elections: elections.filter((election) => election.atMs <= atMs),
      electionSteps:
        atMs < failureMs + FAILOVER_MS
          ? []
          : [(isSplit ? splitVote : failover)(failureMs).get(id)].filter((one) => one !== undefined),
      lastWrite: id === leader && !options.isIdle ? writeOf(leader, index, atMs) : null,
      ...(isHealing(id, atMs) ? WIPED_NODE : {}),
      ...options.overrides?.[id],
    };
  };

  /** A node's recorded past, in ten-second steps. */
  const pastAt = (id: number, atMs: number): NodeSample['past'] => {
    const startedMs = id === 1 && atMs >= returnMs ? returnMs : startMs;
    const steps = Math.min(60, Math.floor((atMs - startedMs) / 10_000));
    const points = Array.from({ length: steps }, (_, i) => {
      const endMs = atMs - (steps - 1 - i) * 10_000;
      const [first, last] = [endMs - 10_000, endMs].map((ms) => countsUntil(Math.floor((ms - startMs) / 1000)));
      const reads = ((last?.reads ?? 0) - (first?.reads ?? 0)) / 3;
      const writes = ((last?.writes ?? 0) - (first?.writes ?? 0)) / 3;
      const isWithoutNode1 = id !== 1 && endMs > failureMs && endMs - 10_000 < returnMs;
      return {
        ...{ reads, writes },
        readDurations: READS.map((share) => Math.round(share * reads)),
        writeDurations: WRITES.map((share) => Math.round(share * writes)),
        lagEntries: id === leaderAt(endMs) ? Math.max(0, Math.round(9 * Math.sin(endMs / 11_000))) : null,
        away: isWithoutNode1 ? [1] : [],
        ...storeAt(endMs),
        ready: true,
      };
    });
    return { stepMs: 10_000, newestMs: 10_000, points };
  };

  const nodeAt = (id: number, atMs: number): NodeView => {
    const ports = { client: `127.0.0.1:1121${id}`, peer: `127.0.0.1:1221${id}`, admin: `127.0.0.1:1321${id}` };
    if (isUp(id, atMs)) {
      return { id, addresses: ports, reachable: true, silentMs: id === 1 ? 0 : 2, sample: sampleAt(id, atMs) };
    }
    return { id, addresses: ports, reachable: false, silentMs: atMs - failureMs, sample: sampleAt(id, failureMs - 1) };
  };

  return {
    viewAt: (atMs, isFirst = false) => ({
      ...{ cluster: name, clusterId: '5f0c', atMs, seenBy: 3 },
      voters: IDS.filter((id) => !isHealing(id, atMs)),
      ...{ learners: IDS.filter((id) => isHealing(id, atMs)), joining: IDS.filter((id) => isHealing(id, atMs)) },
      ...{ leader: leaderAt(atMs), term: atMs < failureMs ? 14 : 15, upgrade: '' },
      memberChange: isHealing(1, atMs)
        ? 'node 1 lost its data and is restoring it from its peers; no action is needed'
        : '',
      healthProblems: isUp(1, atMs) ? [] : ['node 1 is unreachable: connection refused'],
      healthProblemCodes: isUp(1, atMs) ? [] : ['unreachable'],
      warnings: [],
      warningCodes: [],
      nodes: IDS.map((id) => nodeAt(id, atMs)).map((node) => {
        const past = isFirst ? pastAt(node.id, atMs) : undefined;
        return { ...node, sample: node.sample && { ...node.sample, past } };
      }),
    }),
  };
}

/** The sample fields of a node that has lost its data. */
const WIPED_NODE: Partial<NodeSample> = {
  ...{ role: 'learner', ready: false, firstLogIndex: 1, lastLogIndex: 0, commitIndex: 0, appliedIndex: 0 },
  ...{ snapshotIndex: 0, snapshotBytes: 0, items: 0, storeBytes: 0, connections: 0, pendingReads: 0, pendingWrites: 0 },
  ...{ logBytes: 33_554_432, electionSteps: [], elections: [] },
};

/** Cumulative request counts after `seconds`: a sum of waves that does not repeat within the charted range. */
function countsUntil(seconds: number): { readonly reads: number; readonly writes: number } {
  const wave = (period: number, height: number) => (height * period * (1 - Math.cos(seconds / period))) / 1;
  const jitter = (Math.sin(seconds * 12.9898) * 43_758.5453) % 1;
  return {
    reads: Math.floor(4_200 * seconds + wave(97, 1_300) + wave(23, 420) + wave(7.3, 260) + 160 * jitter),
    writes: Math.floor(1_150 * seconds + wave(61, 330) + wave(17, 170) + 70 * jitter),
  };
}

/** Extra requests in a latency bucket, so that the distribution varies over time. */
function unevenness(seconds: number, bucket: number): number {
  const period = 20 + 7 * bucket;
  return 500 * period * (1 - Math.cos(seconds / period));
}

/** The latency bucket (up to 100 ms) for writes that had to wait for the election. */
const DELAYED_BUCKET = 9;
const delayedWrites = (sinceFailureMs: number): number => Math.min(200, Math.max(0, sinceFailureMs / 10));

function followersOf(leader: number, seconds: number, isUp: (id: number) => boolean): NodeSample['followers'] {
  return IDS.filter((id) => id !== leader).map((id) => ({
    id,
    lagEntries: isUp(id)
      ? Math.max(0, Math.round(9 * Math.sin(seconds / 11 + id) + 3 * Math.sin(seconds * id)))
      : 61_000,
    roundTripMs: isUp(id) ? 0.31 + 0.05 * id : null,
  }));
}

function writeOf(leader: number, index: number, atMs: number): NodeSample['lastWrite'] {
  const [first = 0, second = 0] = IDS.filter((id) => id !== leader);
  return {
    index,
    atMs,
    proposer: 3,
    writes: 1,
    sentTo: [first, second],
    steps: [
      { what: 'appended', node: leader, afterMs: 0 },
      { what: 'persisted', node: leader, afterMs: 0.84 },
      { what: 'acknowledged', node: second, afterMs: 1.12 },
      { what: 'committed', node: leader, afterMs: 1.13 },
      { what: 'applied', node: leader, afterMs: 1.21 },
      { what: 'acknowledged', node: first, afterMs: 1.64 },
    ],
  };
}
