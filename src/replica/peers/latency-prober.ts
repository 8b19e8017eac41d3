import { type LatencyReport, median, SLOWDOWN_MS_MIN } from '../../placement/slow-nodes.ts';
import type { NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { ReplicaContext } from '../context.ts';
import type { LeaderTransfers } from '../leader-transfers.ts';
import type { Loop } from '../node-loop.ts';
import type { LatencyProbe, LatencyReply } from './messages.ts';
import { sendMessage } from './wire.ts';

/** Enough round trips per peer for their median to ignore a few pauses. */
const SAMPLES_MAX = 9;
/** Probes are this much more frequent while any round trip is long. Otherwise, they should rarely wake an idle node. */
const PROBE_SPEEDUP = 5;
/** A peer's measurements are discarded after this many probe intervals without a response. */
const SILENT_INTERVALS_MAX = 3;

/** Measures the round trips to the other voters and exchanges the results, so that each knows which nodes are slow. */
export class LatencyProber extends Component {
  readonly #transfers: LeaderTransfers;
  readonly #responses = new Map<NodeId, { samplesMs: number[]; report: LatencyReport; atMs: number }>();
  #probedAtMs = this.context.clock.monotonicMs();
  #intervalMs = this.context.limits.probeIntervalMs;
  #hasSeenDelay = false;
  #roundsSinceBusy = SAMPLES_MAX;

  constructor(context: ReplicaContext, loop: Loop, transfers: LeaderTransfers) {
    super(context, loop);
    this.#transfers = transfers;
  }

  override onPeerDisconnected(peer: NodeId): void {
    this.#responses.delete(peer);
  }

  override deadlineMs(): number {
    return this.#probedAtMs + this.#intervalMs / (this.#hasSeenDelay ? PROBE_SPEEDUP : 1);
  }

  override onTimer(nowMs: number): void {
    if (nowMs < this.deadlineMs()) return;
    const { limits, timing, random, wasBusy, nodeId } = this.context;
    const { voters } = this.core.configurations.current;
    this.#probedAtMs = nowMs;
    // At a fixed interval, every probe could arrive in the same phase of a CPU limit's cycle.
    this.#intervalMs = timing.tickMs * Math.ceil((limits.probeIntervalMs / timing.tickMs) * (0.75 + random() / 2));
    this.#roundsSinceBusy = wasBusy?.() ? 0 : this.#roundsSinceBusy + 1;
    const reports = new Map<NodeId, LatencyReport>();
    for (const [peer, { report, atMs }] of this.#responses) {
      if (nowMs - atMs > SILENT_INTERVALS_MAX * limits.probeIntervalMs) this.#responses.delete(peer);
      else reports.set(peer, report);
    }
    this.#hasSeenDelay &&= this.#responses.size > 0;
    this.#transfers.slowNodes.update(voters, reports.set(nodeId, this.#ownReport(nowMs)), nowMs);
    const probe = { kind: 'latencyProbe', sentAtMs: Math.floor(nowMs) } as const;
    for (const peer of voters) if (this.context.transport.isUp(peer)) sendMessage(this.context, peer, probe);
  }

  receive(peer: NodeId, message: LatencyProbe | LatencyReply): void {
    const nowMs = this.context.clock.monotonicMs();
    const { sentAtMs } = message;
    if (message.kind === 'latencyProbe') {
      sendMessage(this.context, peer, { kind: 'latencyReply', sentAtMs, ...this.#ownReport(nowMs) });
      return;
    }
    const previous = this.#responses.get(peer)?.samplesMs ?? [];
    const samplesMs = [...previous, Math.max(1, Math.floor(nowMs) - sentAtMs)].slice(-SAMPLES_MAX);
    this.#responses.set(peer, { samplesMs, report: message, atMs: nowMs });
    this.#hasSeenDelay = [...this.#responses.values()].some(
      (one) => Math.max(...one.samplesMs, ...one.report.roundTripsMs.values()) >= SLOWDOWN_MS_MIN,
    );
  }

  #ownReport(nowMs: number): LatencyReport {
    return {
      roundTripsMs: new Map([...this.#responses].map(([peer, { samplesMs }]) => [peer, median(samplesMs)])),
      isBusy: this.#roundsSinceBusy < SAMPLES_MAX,
      declinesLeadership: nowMs < this.#transfers.declinesLeadershipUntilMs,
    };
  }
}
