import type { Clock } from '../../base/clock.ts';
import { findMemberDetail, isMember, members } from '../../raft/state/configuration.ts';
import type { NodeId } from '../../raft/state/types.ts';
import type { PeerMonitor, SampleHandler } from '../../replica/peers/peer-monitor.ts';
import { NO_PROBLEM } from '../../transport/types.ts';
import type { StallDetector } from '../diagnostics/stall-detector.ts';
import { MetricsHistoryRecorder } from './metrics-history.ts';
import type { NodeMetricsReading } from './reading.ts';
import { buildSample } from './sample.ts';
import type { Tracers } from './tracers.ts';
import { type ClusterView, ELECTIONS_REPORTED_MAX, type NodeSample, type NodeView, nodeSampleSchema } from './types.ts';
import { buildClusterView, type ListedNode, listNodeIds, type PeerState } from './view.ts';

/**
 * The cluster feed: any node can publish views of the whole cluster to its watchers, such as the live page and `raftkv
 * top`. A node without watchers requests no samples and only records a small summary of its own recent past.
 * Samples travel over the peer connections, because other admin ports may be unreachable or require a certificate.
 *
 *   a watcher connects, a second passes, or the cluster changes
 *     └─▶ request samples from all peers ─▶ all respond, or 100 ms pass ─▶ publish one view to all watchers
 */

/** Interval between regular views: frequent enough to look live, at negligible cost. */
const VIEW_INTERVAL_MS = 1000;
/** Minimum interval between views, because elections can change the leader many times in quick succession. */
const VIEW_INTERVAL_MS_MIN = 100;
/**
 * How long to wait for samples from peers. A healthy peer responds within milliseconds; a late sample appears in the
 * next view.
 */
const SAMPLE_WAIT_MS_MAX = 100;
/** How often the flush counter is polled, which is how accurately a flush is dated. */
const FLUSH_POLL_INTERVAL_MS = 1000;
/**
 * Enough for operators and dashboards. Each watcher costs one socket write per second and counts against the admin
 * port's limit on concurrent requests.
 */
const WATCHERS_MAX = 16;

export interface FeedOptions {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly listedNodes: readonly ListedNode[];
  readonly http?: () => ClusterView['http'];
  readonly clock: Clock;
  readonly read: () => NodeMetricsReading;
  readonly stalls?: Pick<StallDetector, 'count' | 'totalMs' | 'longest'>;
}

export type Watcher = (view: ClusterView) => void;

interface ReceivedSample {
  readonly sample: NodeSample;
  readonly atMs: number;
}

export class ClusterFeed implements SampleHandler {
  readonly #options: FeedOptions;
  #monitor: PeerMonitor | null = null;
  #tracers: Tracers | null = null;
  readonly #watchers = new Set<Watcher>();
  #watchedSinceMs = 0;
  /** The latest sample from each peer. Cleared when the first watcher connects. */
  readonly #peerSamples = new Map<NodeId, ReceivedSample>();
  /** Peers whose samples are still outstanding; null if no round of sample requests is in flight. */
  #pendingPeers: Set<NodeId> | null = null;
  #samplesRequestedAtMs = Number.NEGATIVE_INFINITY;
  /** Whether the cluster has changed since samples were last requested. */
  #hasChanged = false;
  #cancelTimer: () => void = () => {};
  #elections: NodeSample['elections'] = [];
  /** Members that have been voters at any time since this node started. */
  readonly #knownVoters = new Set<NodeId>();
  /** When this node first knew each member, which is at its own start for most. */
  #memberSinceMs = new Map<NodeId, number>();
  readonly #historyRecorder = new MetricsHistoryRecorder();
  #cancelHistoryTimer: () => void = () => {};
  #cancelFlushTimer: () => void = () => {};
  /**
   * Nodes whose `past` has been sent since the latest watcher connected. Once is enough, because watchers see later
   * activity live.
   */
  readonly #nodesWithHistorySent = new Set<NodeId>();

  constructor(options: FeedOptions) {
    this.#options = options;
  }

  /**
   * Connects the feed to the replica, and starts recording the recent metrics history that the live page shows. Call
   * this after the replica has started.
   */
  connect(monitor: PeerMonitor, tracers: Tracers): void {
    this.#monitor = monitor;
    this.#tracers = tracers;
    monitor.handler = this;
    monitor.onLeaderChanged();
    this.#recordHistoryStep();
    this.#pollFlushCount();
  }

  /** Stops recording the metrics history, which is the only work that runs while nobody is watching the feed. */
  stop(): void {
    this.#cancelHistoryTimer();
    this.#cancelFlushTimer();
  }

  readonly #recordHistoryStep = (): void => {
    const { clock, read } = this.#options;
    const sample = buildSample(read(), { elections: [], electionSteps: [], incidents: [], lastWrite: null });
    const nowMs = clock.monotonicMs();
    this.#historyRecorder.finishStep(sample, nowMs);
    this.#cancelHistoryTimer = clock.after(Math.ceil(this.#historyRecorder.stepEndMs - nowMs), this.#recordHistoryStep);
  };

  readonly #pollFlushCount = (): void => {
    const { clock, read } = this.#options;
    const { clients } = read();
    this.#tracers?.incidents.updateFlushCount(clients?.counters.cmd_flush ?? 0);
    this.#cancelFlushTimer = clock.after(FLUSH_POLL_INTERVAL_MS, this.#pollFlushCount);
  };

  /**
   * Returns, for every other member, whether this node is connected to it. A node that is being added never counts as
   * disconnected: it serves nobody yet, and reconnects when it learns the cluster's id.
   */
  #peerConnectivity(): Map<NodeId, boolean> {
    const monitor = this.#monitor;
    if (monitor === null) return new Map();
    const { configuration } = monitor;
    const isBeingAdded = (id: NodeId) => findMemberDetail(configuration, id)?.joins && !this.#knownVoters.has(id);
    const others = members(configuration).filter((id) => id !== this.#options.nodeId);
    const counted = others.filter((id) => monitor.isConnected(id) || !isBeingAdded(id));
    return new Map(counted.map((id) => [id, monitor.isConnected(id)]));
  }

  /**
   * Calls `watcher` with each view until the returned function is called. Returns null if there are too many watchers.
   */
  watch(watcher: Watcher): (() => void) | null {
    if (this.#watchers.size >= WATCHERS_MAX) return null;
    if (this.#watchers.size === 0) {
      this.#watchedSinceMs = this.#options.clock.monotonicMs();
      this.#peerSamples.clear();
    }
    this.#watchers.add(watcher);
    this.#nodesWithHistorySent.clear();
    this.#scheduleViewAfterChange();
    return () => {
      this.#watchers.delete(watcher);
      if (this.#watchers.size > 0) return;
      this.#cancelTimer();
      this.#pendingPeers = null;
    };
  }

  encodeOwnSample(): Buffer {
    return Buffer.from(JSON.stringify(this.#buildOwnSample(this.#options.read())));
  }

  receive(peer: NodeId, bytes: Buffer): void {
    const sample = parseSample(bytes);
    if (sample !== null) this.#peerSamples.set(peer, { sample, atMs: this.#options.clock.monotonicMs() });
    if (this.#pendingPeers?.delete(peer) && this.#pendingPeers.size === 0) this.#schedule(0, this.#publishView);
  }

  onClusterChange(leader: NodeId, term: number): void {
    this.#recordMembers();
    const last = this.#elections.at(-1);
    const knownLeader = leader === 0 ? null : leader;
    if (knownLeader !== (last?.leader ?? null) || (knownLeader !== null && term !== last?.term)) {
      const election = { atMs: this.#options.clock.wallMs(), term, leader: knownLeader };
      this.#elections = [...this.#elections, election].slice(-ELECTIONS_REPORTED_MAX);
    }
    // Ignore connectivity until the first leader is known, because peers connect and reconnect during startup.
    if (this.#elections.length > 0)
      this.#historyRecorder.onConnectivityChanged(this.#peerConnectivity(), this.#options.clock.monotonicMs());
    if (this.#watchers.size > 0) this.#scheduleViewAfterChange();
  }

  /** A node that loses its data disconnects first and is demoted shortly afterward, so it is still a voter here. */
  #recordMembers(): void {
    if (this.#monitor === null) return;
    const { configuration } = this.#monitor;
    const nowMs = this.#options.clock.monotonicMs();
    this.#memberSinceMs = new Map(members(configuration).map((id) => [id, this.#memberSinceMs.get(id) ?? nowMs]));
    const { voters, votersOutgoing } = configuration;
    // A node that is only being promoted has not been a voter yet.
    for (const id of votersOutgoing.length > 0 ? votersOutgoing : voters) this.#knownVoters.add(id);
    for (const id of this.#knownVoters) if (!isMember(configuration, id)) this.#knownVoters.delete(id);
  }

  #scheduleViewAfterChange(): void {
    this.#hasChanged = true;
    if (this.#pendingPeers === null) this.#scheduleNext();
  }

  #scheduleNext(): void {
    const intervalMs = this.#hasChanged ? VIEW_INTERVAL_MS_MIN : VIEW_INTERVAL_MS;
    this.#schedule(this.#samplesRequestedAtMs + intervalMs - this.#options.clock.monotonicMs(), this.#requestSamples);
  }

  /** Schedules the next action, replacing any that is already scheduled. */
  #schedule(delayMs: number, step: () => void): void {
    this.#cancelTimer();
    this.#cancelTimer = this.#options.clock.after(Math.max(0, delayMs), step);
  }

  readonly #requestSamples = (): void => {
    this.#samplesRequestedAtMs = this.#options.clock.monotonicMs();
    this.#hasChanged = false;
    const { nodeId, listedNodes } = this.#options;
    const nodes = listNodeIds({ nodeId, listedNodes, configuration: this.#monitor?.configuration ?? null });
    this.#pendingPeers = new Set(this.#monitor?.requestSamples(nodes.filter((id) => id !== nodeId)));
    this.#schedule(this.#pendingPeers.size === 0 ? 0 : SAMPLE_WAIT_MS_MAX, this.#publishView);
  };

  readonly #publishView = (): void => {
    this.#pendingPeers = null;
    this.#scheduleNext();
    const view = this.#buildView();
    for (const watcher of this.#watchers) watcher(view);
  };

  #buildOwnSample(reading: NodeMetricsReading): NodeSample | null {
    const lastWrite = this.#tracers?.writes.poll() ?? null;
    const electionSteps = this.#tracers?.elections.elections ?? [];
    const detector = this.#options.stalls;
    const stalls = detector && { count: detector.count, totalMs: detector.totalMs };
    const incidents = this.#tracers?.incidents.report(detector?.longest) ?? [];
    const sample = buildSample(reading, { elections: this.#elections, electionSteps, incidents, stalls, lastWrite });
    return sample && { ...sample, past: this.#historyRecorder.report(sample, this.#options.clock.monotonicMs()) };
  }

  #buildView(): ClusterView {
    const { cluster, nodeId, clock, listedNodes, http, read } = this.#options;
    const reading = read();
    this.#recordMembers();
    const view = buildClusterView({
      ...{ cluster, nodeId, listedNodes },
      atMs: clock.wallMs(),
      own: this.#buildOwnSample(reading),
      readiness: { reason: reading.reason, reasonCode: reading.reasonCode },
      configuration: this.#monitor?.configuration ?? null,
      hadVote: (id) => this.#knownVoters.has(id),
      peerOf: (id) => this.#peerState(id),
    });
    return { ...view, http: http?.(), nodes: view.nodes.map((node) => this.#omitHistoryIfAlreadySent(node)) };
  }

  #omitHistoryIfAlreadySent(node: NodeView): NodeView {
    if (node.sample === null) return node;
    if (this.#nodesWithHistorySent.has(node.id)) return { ...node, sample: { ...node.sample, past: undefined } };
    this.#nodesWithHistorySent.add(node.id);
    return node;
  }

  #peerState(id: NodeId): PeerState {
    const received = this.#peerSamples.get(id);
    const nowMs = this.#options.clock.monotonicMs();
    return {
      isLinked: this.#monitor?.isConnected(id) ?? false,
      silentMs: Math.round(nowMs - (received?.atMs ?? this.#watchedSinceMs)),
      sample: received?.sample ?? null,
      memberMs: nowMs - (this.#memberSinceMs.get(id) ?? Number.NEGATIVE_INFINITY),
      ...(this.#monitor?.problemOf(id) ?? NO_PROBLEM),
    };
  }
}

/**
 * Returns null if the bytes are not a valid sample, for example from an incompatible version. The view then shows that
 * node as unresponsive.
 */
function parseSample(bytes: Buffer): NodeSample | null {
  try {
    return nodeSampleSchema.safeParse(JSON.parse(bytes.toString('utf8'))).data ?? null;
  } catch {
    return null;
  }
}
