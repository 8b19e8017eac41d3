import { BackgroundScheduler } from '../../src/base/background-scheduler.ts';
import type { Clock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { DurationHistogram } from '../../src/base/metrics.ts';
import { baseLevel } from '../../src/base/versions.ts';
import { createRegistrationBatch } from '../../src/kv/operations/batch.ts';
import { BatchBuilder } from '../../src/kv/operations/command-list.ts';
import { type Item, Op, type ResultCode } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { emptyEffects } from '../../src/raft/state/core.ts';
import type { CoreView } from '../../src/raft/state/core-view.ts';
import { ENTRY_HEADER_BYTES } from '../../src/raft/state/entry.ts';
import type { Effects, Input } from '../../src/raft/state/types.ts';
import type { MutableContext } from '../../src/replica/context.ts';
import type { Failure } from '../../src/replica/failure.ts';
import { DEFAULT_LIMITS, type ReplicaLimits } from '../../src/replica/limits.ts';
import { ReplicaMetrics } from '../../src/replica/metrics.ts';
import type { Loop } from '../../src/replica/node-loop.ts';
import type { PeerMessage } from '../../src/replica/peers/messages.ts';
import { decodeMessage } from '../../src/replica/peers/wire.ts';
import { PendingRequests } from '../../src/replica/pending-requests.ts';
import type { ReadCompletion, WriteCompletion } from '../../src/replica/replica.ts';
import type { Wal, WalWrite } from '../../src/storage/wal/types.ts';
import { NO_PROBLEM, type Transport } from '../../src/transport/types.ts';
import { commandOf } from '../support/write-command.ts';

/** Shared helpers for testing the replica's components. For complete replicas, see cluster.ts. */

export const TIMING = { heartbeatIntervalMs: 50, electionTimeoutMs: 300, requestTimeoutMs: 2000 };

export const LIMITS: ReplicaLimits = {
  ...DEFAULT_LIMITS,
  itemBytesMax: 64 * 1024,
  storeBytesMax: 64 * 1024 * 1024,
  pendingWriteBytesMax: 1024 * 1024,
  batchBytesMax: 16 * 1024,
  snapshotLogBytes: 128 * 1024 * 1024,
  checkpointIntervalMs: 600_000,
};

type Fakes = {
  readonly [Name in keyof MutableContext]?: MutableContext[Name] extends (...args: never[]) => unknown
    ? MutableContext[Name]
    : Partial<MutableContext[Name]>;
};

/** Creates a replica context. Dependencies that the test does not supply are inert stubs. */
export function contextOf({ limits, timing, ...fakes }: Fakes = {}): MutableContext {
  const clock = { wallMs: () => 0, monotonicMs: () => 0, after: () => () => {}, endOfIteration() {} };
  const context: Fakes = {
    nodeId: 1,
    incarnation: INCARNATION,
    initial: { kind: 'bootstrap', nodes: [] },
    timing: { tickMs: 10, ...TIMING, ...timing },
    limits: { ...LIMITS, ...limits },
    clock,
    scheduler: new BackgroundScheduler(
      fakes.clock === undefined ? clock : { ...clock, ...fakes.clock },
      LIMITS.longWorkMs,
      () => false,
    ),
    random: () => 0.5,
    mayAct: () => true,
    logger: silentLogger,
    wal: new FakeWal(),
    transport: { isUp: () => true, send: () => true, problemOf: () => NO_PROBLEM },
    stateMachine: machineAtBaseLevel(),
    metrics: newMetrics(),
    ...fakes,
  };
  return context as MutableContext;
}

/** Creates a fake loop that only runs the actions passed to it. `onStep` sees each input, and steps have no effects. */
export function loopOf(
  core: CoreView,
  { onStep, ...fakes }: Partial<Loop> & { onStep?: (input: Input) => unknown } = {},
): Loop {
  const background: Promise<void>[] = [];
  return {
    core,
    pendingRequests: new PendingRequests({ after: () => () => {} }),
    observers: [],
    stopReason: null,
    runInBackground(work, action) {
      const done = work.then(
        (result) => this.run(() => action?.(result)),
        (error) => this.fail(error),
      );
      background.push(done);
      return done;
    },
    async whenBackgroundDone() {
      await Promise.all(background);
    },
    step(input): Effects {
      onStep?.(input);
      return emptyEffects();
    },
    run(action) {
      if (this.stopReason === null) action();
    },
    waitForTimeSlice: () => Promise.resolve(),
    scheduleIterationEnd() {},
    stop() {},
    fail(error) {
      throw error;
    },
    ...fakes,
  };
}

interface Timer {
  readonly atMs: number;
  readonly callback: () => void;
}

/** A clock that advances only manually. An event loop iteration ends when `endTurns` is called. */
export class ManualClock {
  nowMs = 1000;
  /** The offset of wall time from monotonic time. */
  wallOffsetMs = 1_700_000_000_000;
  private readonly timers = new Set<Timer>();
  private turns: (() => void)[] = [];

  /** Returns a clock for one process. Its callbacks stop firing once `isAlive` returns false. */
  forProcess(isAlive: () => boolean): Clock {
    const alive = (callback: () => void) => () => {
      if (isAlive()) callback();
    };
    return {
      wallMs: () => this.nowMs + this.wallOffsetMs,
      monotonicMs: () => this.nowMs,
      after: (delayMs, callback) => {
        const timer = { atMs: this.nowMs + delayMs, callback: alive(callback) };
        this.timers.add(timer);
        return () => this.timers.delete(timer);
      },
      endOfIteration: (callback) => {
        this.turns.push(alive(callback));
      },
    };
  }

  nextTimerMs(): number {
    return Math.min(Number.POSITIVE_INFINITY, ...[...this.timers].map(({ atMs }) => atMs));
  }

  moveTo(atMs: number): void {
    this.nowMs = atMs;
    const due = [...this.timers].filter((timer) => timer.atMs <= atMs).sort((a, b) => a.atMs - b.atMs);
    for (const timer of due) if (this.timers.delete(timer)) timer.callback();
  }

  /** Runs the end-of-iteration callbacks. Returns whether there were any. */
  endTurns(): boolean {
    const { turns } = this;
    this.turns = [];
    for (const callback of turns) callback();
    return turns.length > 0;
  }
}

/** A client's write or read that records its outcomes, of which there should be exactly one. */
export class Request implements WriteCompletion, ReadCompletion {
  readonly outcomes: string[] = [];
  private readonly onReadable: () => string;

  constructor(onReadable: () => string = () => 'readable') {
    this.onReadable = onReadable;
  }

  onWriteResult(code: ResultCode, _item: Item | null, text: string): void {
    this.outcomes.push(code === 'number' ? text : code);
  }

  onWriteFailed(failure: Failure): void {
    this.outcomes.push(`failed: ${failure}`);
  }

  onReadReady(): void {
    this.outcomes.push(this.onReadable());
  }

  onReadFailed(failure: Failure): void {
    this.outcomes.push(`failed: ${failure}`);
  }
}

/** Encodes a batch of one command, with space reserved for the entry header. */
export function batchOf(
  key: string,
  value: string,
  { proposer = 1, sessionId = 1, sequence = 1, op = Op.set as Op, arg = 0 } = {},
): Buffer {
  const builder = new BatchBuilder(ENTRY_HEADER_BYTES);
  builder.add(commandOf(op, key, value, { low: arg }));
  return builder.seal(proposer, sessionId, sequence, LIMITS.itemBytesMax, LIMITS.storeBytesMax);
}

/** Starts a session for a node, as if it had been registered by the entry at index `sessionId`. */
export function beginSession(
  machine: StateMachine,
  proposer: number,
  sessionId: number,
  incarnation = INCARNATION,
): void {
  const { appliedIndex } = machine;
  machine.apply(
    createRegistrationBatch(ENTRY_HEADER_BYTES, proposer, incarnation),
    ENTRY_HEADER_BYTES,
    sessionId,
    null,
  );
  machine.appliedIndex = appliedIndex;
}

/** The incarnation used by `contextOf`. */
export const INCARNATION = 77;

/** Creates a fake transport `send` that passes each decoded message to `take`. */
export function sendTo(take: (to: number, message: PeerMessage) => boolean): Transport['send'] {
  return (to, context) => take(to, decodeMessage(Buffer.concat(context), 1, to));
}

/** Creates metrics that use `clock`. */
export function newMetrics(clock: Pick<Clock, 'monotonicMs'> = { monotonicMs: () => 0 }): ReplicaMetrics {
  return new ReplicaMetrics(clock, new DurationHistogram());
}

/** A WAL whose writes and reads complete only when the test allows. */
export class FakeWal implements Wal {
  readonly firstIndex = 1;
  readonly byteLength = 0;
  readonly writeTimes = new DurationHistogram();
  lastIndex = 0;
  readonly writes: WalWrite[] = [];
  readonly entries = new Map<number, Buffer>();
  /** If set, every further `append` throws this error. */
  failure: Error | null = null;
  private readonly waiting: WalWrite[] = [];
  private readonly reads: (() => void)[] = [];

  readonly full = false;

  compact(): Promise<void> {
    return Promise.resolve();
  }

  indexBeforeTail(): number {
    return 0;
  }

  append(write: WalWrite): void {
    if (this.failure !== null) throw this.failure;
    this.writes.push(write);
    this.waiting.push(write);
    write.entries.forEach((bytes, i) => {
      this.entries.set(write.firstIndex + i, bytes);
    });
    if (write.entries.length > 0) this.lastIndex = write.firstIndex + write.entries.length - 1;
  }

  /** Completes the oldest `count` writes. */
  complete(count = this.waiting.length): void {
    for (const write of this.waiting.splice(0, count)) write.done();
  }

  read(fromIndex: number, toIndex: number, bytesMax: number): Promise<Buffer[]> {
    return new Promise((resolve) => {
      this.reads.push(() => {
        const found: Buffer[] = [];
        let bytes = 0;
        for (let index = fromIndex; index <= toIndex; index++) {
          const entry = this.entries.get(index);
          if (entry === undefined) break;
          bytes += entry.length;
          if (found.length > 0 && bytes > bytesMax) break;
          found.push(entry);
        }
        resolve(found);
      });
    });
  }

  get readsWaiting(): number {
    return this.reads.length;
  }

  /** Completes the pending reads and lets their callers resume. */
  async answerReads(): Promise<void> {
    for (const answer of this.reads.splice(0)) answer();
    await microtasks();
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}

/** Resolves after all pending microtasks have run. */
export function microtasks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** An empty state machine at the level from which a node sends writes. */
export function machineAtBaseLevel(): StateMachine {
  const machine = new StateMachine();
  machine.raiseLevel(baseLevel());
  return machine;
}
