import type { Clock } from '../../base/clock.ts';
import { readBatchHeader } from '../../kv/operations/batch.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { Effects, Input, NodeId } from '../../raft/state/types.ts';

/**
 * Traces individual writes on the leader, from append to apply, while the cluster feed has watchers. The tracer
 * observes the Raft core's steps, so the write path needs no instrumentation.
 */

export interface TracedWrite {
  /** The index of the log entry, which holds all writes that its proposer received in one event loop iteration. */
  readonly index: number;
  /** When the leader appended the entry, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** The node whose clients sent the writes. */
  readonly proposer: NodeId;
  readonly writes: number;
  /** Followers to which the leader sent the entry in the same step. */
  readonly sentTo: NodeId[];
  /** In chronological order. `afterMs` is the time elapsed since `atMs`. */
  readonly steps: WriteStep[];
}

interface WriteStep {
  /**
   * `persisted`: the entry reached the leader's disk. `acknowledged`: it reached the disk of the follower `node`. For
   * all other steps, `node` is the leader.
   */
  readonly what: 'appended' | 'persisted' | 'acknowledged' | 'committed' | 'applied';
  readonly node: NodeId;
  readonly afterMs: number;
}

interface WriteTrace extends TracedWrite {
  readonly term: number;
  readonly startMs: number;
}

/** Tracing stops if `poll` has not been called for this long. */
const STOP_TRACING_AFTER_MS = 2000;
/** Minimum interval between traces, so that several watchers, each polling once per second, see the same write. */
const TRACE_INTERVAL_MS_MIN = 500;

export class WriteTracer {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'wallMs'>;
  readonly #core: CoreView;
  #isWatched = false;
  /** The latest traced write. It keeps collecting late acknowledgments until the next trace starts. */
  #currentTrace: WriteTrace | null = null;
  /** The trace before the current one, returned until the current write has been applied. */
  #previousTrace: WriteTrace | null = null;
  #polledAtMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>, core: CoreView) {
    this.#clock = clock;
    this.#core = core;
  }

  /**
   * Returns the latest traced write that has been applied, or null if there is none or this node is not the leader.
   * Also enables tracing of subsequent writes.
   */
  poll(): TracedWrite | null {
    if (this.#core.leading === null) return null;
    this.#polledAtMs = this.#clock.monotonicMs();
    this.#isWatched = true;
    const trace = isApplied(this.#currentTrace) ? this.#currentTrace : this.#previousTrace;
    if (trace === null || trace.term !== this.#core.term) return null;
    const { index, atMs, proposer, writes, sentTo, steps } = trace;
    return { index, atMs, proposer, writes, sentTo, steps: [...steps] };
  }

  afterStep(input: Input, effects: Effects): void {
    if (!this.#isWatched) return;
    const { id, term, log } = this.#core;
    if (input.kind === 'tick') this.#stopIfUnwatched();
    if (input.kind === 'propose') this.#startTrace(effects);
    const trace = this.#currentTrace;
    if (trace === null || trace.term !== term) return;
    if (input.kind === 'persisted' && input.index >= trace.index) this.#addStep(trace, 'persisted', id);
    if (input.kind === 'receive' && input.message.kind === 'appendReply') {
      const { from, success, index } = input.message;
      if (success && index >= trace.index) this.#addStep(trace, 'acknowledged', from);
    }
    if (log.commitIndex >= trace.index) this.#addStep(trace, 'committed', id);
    if (input.kind === 'applied' && input.index >= trace.index) this.#addStep(trace, 'applied', id);
  }

  #stopIfUnwatched(): void {
    if (this.#clock.monotonicMs() - this.#polledAtMs < STOP_TRACING_AFTER_MS) return;
    this.#isWatched = false;
    this.#currentTrace = null;
    this.#previousTrace = null;
  }

  #startTrace({ append, sendNow }: Effects): void {
    const startMs = this.#clock.monotonicMs();
    const { id, term } = this.#core;
    const current = this.#currentTrace;
    const isWaiting = current?.term === term && !isApplied(current);
    if (isWaiting || (current !== null && startMs - current.startMs < TRACE_INTERVAL_MS_MIN)) return;
    for (const { kind, index, bytes } of append) {
      if (kind !== 'data') continue;
      const { proposer, count } = readBatchHeader(bytes, ENTRY_HEADER_BYTES);
      // A batch without writes only advances cluster time or starts a session.
      if (count === 0) continue;
      this.#previousTrace = current;
      const sentTo = sendNow.flatMap((message) =>
        message.kind === 'append' && message.entries.some((entry) => entry.index === index) ? [message.to] : [],
      );
      this.#currentTrace = {
        index,
        term,
        startMs,
        atMs: this.#clock.wallMs(),
        proposer,
        writes: count,
        sentTo,
        steps: [],
      };
      this.#addStep(this.#currentTrace, 'appended', id);
      return;
    }
  }

  #addStep({ steps, startMs }: WriteTrace, what: WriteStep['what'], node: NodeId): void {
    if (steps.some((step) => step.what === what && step.node === node)) return;
    const afterMs = this.#clock.monotonicMs() - startMs;
    steps.push({ what, node, afterMs: Math.round(afterMs * 1000) / 1000 });
  }
}

function isApplied(trace: WriteTrace | null): boolean {
  return trace?.steps.some(({ what }) => what === 'applied') ?? false;
}
