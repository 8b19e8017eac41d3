import type { Message, NodeId } from '../raft/state/types.ts';
import { type CoreCluster, TICK_MS } from './core-cluster.ts';
import type { DiskWrite } from './simulated-disk.ts';

/** A round trip takes about a tenth of an election timeout, which meets the paper's timing requirement (5.6). */
const LATENCY_MS_MIN = 6;
const LATENCY_MS_MAX = 8;
/** Shorter than a message's flight, but long enough to see that a response waits for it. */
const DISK_WRITE_MS = 2;

/** Going back replays a run from its start, which takes seconds beyond this much simulated time. */
export const CLOCK_MS_MAX = 60_000;
/** The number of messages in an election grows with the square of the number of nodes. */
export const CLOCK_NODES_MAX = 9;

/** When a message left, and when it arrives, or would have if it had not been lost. */
export interface Flight {
  readonly sentAtMs: number;
  readonly arrivesAtMs: number;
}

/**
 * Runs a `CoreCluster` in simulated time: nodes tick, messages arrive after a random latency, and disk writes complete.
 * It advances one millisecond at a time, so a run does not depend on how it is divided into calls.
 */
export class ClusterClock {
  nowMs = 0;
  /** The messages that a partition dropped, until they would have arrived. */
  lostMessages: Message[] = [];
  readonly #cluster: CoreCluster;
  readonly #random: () => number;
  readonly #flights = new WeakMap<Message, Flight>();
  readonly #writesDueAtMs = new WeakMap<DiskWrite, number>();
  /** By "from->to". A message never overtakes an earlier one, as on a TCP connection. */
  readonly #lastArrivalsMs = new Map<string, number>();

  constructor(cluster: CoreCluster, random: () => number) {
    this.#cluster = cluster;
    this.#random = random;
  }

  flightOf(message: Message): Flight | undefined {
    return this.#flights.get(message);
  }

  /** @throws Error if the run would exceed a limit, in which case no time passes */
  run(durationMs: number, stalledIds: ReadonlySet<NodeId>): void {
    if (this.#cluster.nodes.size > CLOCK_NODES_MAX) throw new Error(`time runs for at most ${CLOCK_NODES_MAX} nodes`);
    if (this.nowMs + durationMs > CLOCK_MS_MAX) throw new Error(`a cluster runs for at most ${CLOCK_MS_MAX} ms`);
    this.schedule();
    for (let i = 0; i < durationMs; i++) {
      this.nowMs++;
      this.#deliverDueMessages();
      for (const id of this.#cluster.nodes.keys()) this.#advanceNode(id, stalledIds.has(id));
      this.schedule();
    }
  }

  /** Sets the completion times of the messages and disk writes that have none yet. */
  schedule(): void {
    const { nowMs } = this;
    for (const message of [...this.#cluster.wire, ...this.lostMessages]) {
      if (this.#flights.has(message)) continue;
      const direction = `${message.from}->${message.to}`;
      const latencyMs = LATENCY_MS_MIN + Math.floor(this.#random() * (LATENCY_MS_MAX - LATENCY_MS_MIN + 1));
      const arrivesAtMs = Math.max(nowMs + latencyMs, this.#lastArrivalsMs.get(direction) ?? 0);
      this.#lastArrivalsMs.set(direction, arrivesAtMs);
      this.#flights.set(message, { sentAtMs: nowMs, arrivesAtMs });
    }
    for (const { disk } of this.#cluster.nodes.values()) {
      for (const write of disk.pending)
        if (!this.#writesDueAtMs.has(write)) this.#writesDueAtMs.set(write, nowMs + DISK_WRITE_MS);
    }
  }

  #deliverDueMessages(): void {
    const cluster = this.#cluster;
    const isDue = (message: Message): boolean => (this.#flights.get(message)?.arrivesAtMs ?? Infinity) <= this.nowMs;
    this.lostMessages = this.lostMessages.filter((message) => !isDue(message));
    const due = cluster.wire.filter(isDue);
    cluster.wire = cluster.wire.filter((message) => !isDue(message));
    for (const message of due) {
      // The link may have been cut since the message left.
      if (!cluster.isMessageDropped(message.from, message.to)) cluster.step(message.to, { kind: 'receive', message });
    }
  }

  #advanceNode(id: NodeId, isDiskStalled: boolean): void {
    const cluster = this.#cluster;
    const { disk } = cluster.node(id);
    const isDue = (write: DiskWrite | undefined): boolean =>
      write !== undefined && (this.#writesDueAtMs.get(write) ?? Infinity) <= this.nowMs;
    if (!isDiskStalled) {
      while (isDue(disk.pending[0])) cluster.persist(id);
      while (cluster.notifyOldestDurableWrite(id));
    }
    while (cluster.serveReadBack(id) || cluster.advanceRecovery(id));
    cluster.apply(id);
    if (this.nowMs % TICK_MS !== 0) return;
    cluster.advanceTransfer(id);
    cluster.step(id, { kind: 'tick' });
  }
}
