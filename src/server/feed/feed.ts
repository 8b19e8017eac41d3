import type { Clock } from '../../base/clock.ts';
import { members } from '../../raft/state/configuration.ts';
import type { NodeId } from '../../raft/state/types.ts';
import type { PeerMonitor, SampleHandler } from '../../replica/peers/peer-monitor.ts';
import { Past } from './past.ts';
import type { Reading } from './reading.ts';
import { sampleOf } from './sample.ts';
import type { Tracers } from './tracers.ts';
import {
  type ClusterView,
  ELECTIONS_TOLD_MAX,
  type NodeSample,
  type NodeView,
  nodeSampleSchema,
  PAST_STEP_MS,
} from './types.ts';
import { type ListedNode, nodesOf, type PeerKnowledge, viewOf } from './view.ts';

/**
 * The cluster as a whole, told by any node to those who watch it. A node that is not watched asks nothing and sends
 * nothing; it only remembers a few numbers of itself.
 *
 *   first watcher, a second later, or at once when something has changed
 *     └─▶ ask all peers ─▶ all have answered, or 100 ms have passed ─▶ one view to all watchers
 */

/** Rare enough to cost nothing, often enough to see the cluster move. */
const VIEW_INTERVAL_MS = 1000;
/** Elections may change the leader many times in a moment. */
const VIEW_INTERVAL_MS_MIN = 100;
/** A peer that works answers within a few milliseconds. The answer of a slower one is in the next view. */
const ANSWER_MS_MAX = 100;
/**
 * People and dashboards. Each costs one write a second, and one of the requests that the admin port answers at a time.
 */
const WATCHERS_MAX = 16;

export interface FeedOptions {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly listedNodes: readonly ListedNode[];
  readonly clock: Clock;
  readonly read: () => Reading;
}

export type Watcher = (view: ClusterView) => void;

interface Answer {
  readonly sample: NodeSample;
  readonly atMs: number;
}

export class ClusterFeed implements SampleHandler {
  readonly #options: FeedOptions;
  #monitor: PeerMonitor | null = null;
  #tracers: Tracers | null = null;
  readonly #watchers = new Set<Watcher>();
  #watchedSinceMs = 0;
  /** The newest of each peer since the first of the present watchers came. */
  readonly #answers = new Map<NodeId, Answer>();
  /** Peers that have not answered yet; null if none was asked since the last view. */
  #awaited: Set<NodeId> | null = null;
  #askedAtMs = Number.NEGATIVE_INFINITY;
  /** Something has changed since the peers were asked. */
  #hasNews = false;
  #cancelTimer: () => void = () => {};
  #elections: NodeSample['elections'] = [];
  /** Nodes that have had a vote since this one started. */
  readonly #voters = new Set<NodeId>();
  readonly #past = new Past();
  #cancelStep: () => void = () => {};
  /** Nodes whose past was told since the newest watcher came. Once is enough: watchers see the rest happen. */
  readonly #toldPasts = new Set<NodeId>();

  constructor(options: FeedOptions) {
    this.#options = options;
  }

  /** To be called once the replica has started. */
  connect(monitor: PeerMonitor, tracers: Tracers): void {
    this.#monitor = monitor;
    this.#tracers = tracers;
    monitor.handler = this;
    monitor.leaderChanged();
    this.#remember();
  }

  /** Ends what goes on without a watcher. */
  stop(): void {
    this.#cancelStep();
  }

  readonly #remember = (): void => {
    const { clock, read } = this.#options;
    this.#past.step(sampleOf(read(), { elections: [], lastWrite: null }), clock.monotonicMs());
    this.#cancelStep = clock.after(PAST_STEP_MS, this.#remember);
  };

  /** To which other members there is a link. */
  #links(): Map<NodeId, boolean> {
    const monitor = this.#monitor;
    if (monitor === null) return new Map();
    const others = members(monitor.configuration).filter((id) => id !== this.#options.nodeId);
    return new Map(others.map((id) => [id, monitor.isLinked(id)]));
  }

  /** Calls `watcher` with each view until the returned function is called. Returns null if too many watch already. */
  watch(watcher: Watcher): (() => void) | null {
    if (this.#watchers.size >= WATCHERS_MAX) return null;
    if (this.#watchers.size === 0) {
      this.#watchedSinceMs = this.#options.clock.monotonicMs();
      this.#answers.clear();
    }
    this.#watchers.add(watcher);
    this.#toldPasts.clear();
    this.#viewSoon();
    return () => {
      this.#watchers.delete(watcher);
      if (this.#watchers.size > 0) return;
      this.#cancelTimer();
      this.#awaited = null;
    };
  }

  describe(): Buffer {
    return Buffer.from(JSON.stringify(this.#sample(this.#options.read())));
  }

  receive(peer: NodeId, bytes: Buffer): void {
    const sample = parseSample(bytes);
    if (sample !== null) this.#answers.set(peer, { sample, atMs: this.#options.clock.monotonicMs() });
    if (this.#awaited?.delete(peer) && this.#awaited.size === 0) this.#schedule(0, this.#tell);
  }

  changed(leader: NodeId, term: number): void {
    // A node that loses its data loses its link first, and its vote a moment later.
    for (const id of this.#monitor?.configuration.voters ?? []) this.#voters.add(id);
    const last = this.#elections.at(-1);
    const known = leader === 0 ? null : leader;
    if (known !== (last?.leader ?? null) || (known !== null && term !== last?.term)) {
      const election = { atMs: this.#options.clock.wallMs(), term, leader: known };
      this.#elections = [...this.#elections, election].slice(-ELECTIONS_TOLD_MAX);
    }
    // Before there is a first leader, links are made, and made again.
    if (this.#elections.length > 0) this.#past.linksChanged(this.#links());
    if (this.#watchers.size > 0) this.#viewSoon();
  }

  #viewSoon(): void {
    this.#hasNews = true;
    if (this.#awaited === null) this.#scheduleNext();
  }

  #scheduleNext(): void {
    const intervalMs = this.#hasNews ? VIEW_INTERVAL_MS_MIN : VIEW_INTERVAL_MS;
    this.#schedule(this.#askedAtMs + intervalMs - this.#options.clock.monotonicMs(), this.#ask);
  }

  /** There is one timer, for whatever comes next. */
  #schedule(delayMs: number, step: () => void): void {
    this.#cancelTimer();
    this.#cancelTimer = this.#options.clock.after(Math.max(0, delayMs), step);
  }

  readonly #ask = (): void => {
    this.#askedAtMs = this.#options.clock.monotonicMs();
    this.#hasNews = false;
    const { nodeId, listedNodes } = this.#options;
    const nodes = nodesOf({ nodeId, listedNodes, configuration: this.#monitor?.configuration ?? null });
    this.#awaited = new Set(this.#monitor?.ask(nodes.filter((id) => id !== nodeId)));
    this.#schedule(this.#awaited.size === 0 ? 0 : ANSWER_MS_MAX, this.#tell);
  };

  readonly #tell = (): void => {
    this.#awaited = null;
    this.#scheduleNext();
    const view = this.#view();
    for (const watcher of this.#watchers) watcher(view);
  };

  #sample(reading: Reading): NodeSample | null {
    const lastWrite = this.#tracers?.writes.ask() ?? null;
    const electionSteps = this.#tracers?.elections.elections ?? [];
    const sample = sampleOf(reading, { elections: this.#elections, electionSteps, lastWrite });
    return sample && { ...sample, past: this.#past.tell(sample, this.#options.clock.monotonicMs()) };
  }

  #view(): ClusterView {
    const { cluster, nodeId, clock, listedNodes, read } = this.#options;
    const reading = read();
    const view = viewOf({
      ...{ cluster, nodeId, listedNodes },
      atMs: clock.wallMs(),
      own: this.#sample(reading),
      ownReason: reading.reason,
      configuration: this.#monitor?.configuration ?? null,
      hadVote: (id) => this.#voters.has(id),
      peerOf: (id) => this.#peer(id),
    });
    return { ...view, nodes: view.nodes.map((node) => this.#withPastOnce(node)) };
  }

  #withPastOnce(node: NodeView): NodeView {
    if (node.sample === null) return node;
    if (this.#toldPasts.has(node.id)) return { ...node, sample: { ...node.sample, past: undefined } };
    this.#toldPasts.add(node.id);
    return node;
  }

  #peer(id: NodeId): PeerKnowledge {
    const answer = this.#answers.get(id);
    return {
      isLinked: this.#monitor?.isLinked(id) ?? false,
      silentMs: Math.round(this.#options.clock.monotonicMs() - (answer?.atMs ?? this.#watchedSinceMs)),
      sample: answer?.sample ?? null,
      problem: this.#monitor?.problemOf(id) ?? '',
    };
  }
}

/** Null if it is no sample, as from a node of another version: its view then says that it does not answer. */
function parseSample(bytes: Buffer): NodeSample | null {
  let value: unknown;
  try {
    value = JSON.parse(bytes.toString('utf8'));
  } catch {
    return null;
  }
  return nodeSampleSchema.safeParse(value).data ?? null;
}
