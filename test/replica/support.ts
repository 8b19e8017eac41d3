import type { Clock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { LongWork } from '../../src/base/long-work.ts';
import { DurationHistogram } from '../../src/base/metrics.ts';
import { registrationBatch } from '../../src/kv/operations/batch.ts';
import { BatchBuilder } from '../../src/kv/operations/command-list.ts';
import { type Item, Op, type ResultCode } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { emptyEffects } from '../../src/raft/state/core.ts';
import type { CoreView } from '../../src/raft/state/core-view.ts';
import { ENTRY_HEADER_BYTES } from '../../src/raft/state/entry.ts';
import type { Effects, Input } from '../../src/raft/state/types.ts';
import type { Failure } from '../../src/replica/failure.ts';
import { DEFAULT_LIMITS, type ReplicaLimits } from '../../src/replica/limits.ts';
import { ReplicaMetrics } from '../../src/replica/metrics.ts';
import type { Loop } from '../../src/replica/node-loop.ts';
import type { MutableContext } from '../../src/replica/parts.ts';
import type { PeerMessage } from '../../src/replica/peers/messages.ts';
import { decodeMessage } from '../../src/replica/peers/wire.ts';
import { PendingRequests } from '../../src/replica/pending-requests.ts';
import type { ReadCompletion, WriteCompletion } from '../../src/replica/replica.ts';
import type { Wal, WalWrite } from '../../src/storage/wal/types.ts';
import { NO_PROBLEM, type Transport } from '../../src/transport/types.ts';
import { commandOf } from '../support/write-command.ts';

/** What the tests of the replica's parts share; whole replicas are in cluster.ts. */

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

/** The parts of a replica. Those that a test does not give stand still and say nothing. */
export function partsOf({ limits, timing, ...fakes }: Fakes = {}): MutableContext {
  const clock = { wallMs: () => 0, monotonicMs: () => 0, after: () => () => {}, endOfTurn() {} };
  const parts: Fakes = {
    nodeId: 1,
    incarnation: INCARNATION,
    initial: { kind: 'bootstrap', nodes: [] },
    timing: { tickMs: 10, ...TIMING, ...timing },
    limits: { ...LIMITS, ...limits },
    clock,
    longWork: new LongWork(
      fakes.clock === undefined ? clock : { ...clock, ...fakes.clock },
      LIMITS.longWorkMs,
      () => false,
    ),
    random: () => 0.5,
    mayAct: () => true,
    logger: silentLogger,
    wal: new FakeWal(),
    transport: { isUp: () => true, send: () => true, problemOf: () => NO_PROBLEM },
    stateMachine: new StateMachine(),
    metrics: newMetrics(),
    ...fakes,
  };
  return parts as MutableContext;
}

/** A loop that only runs what it is given. `onStep` sees each input, whose effects are none. */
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

/** Time that stands still until it is moved. A turn of the event loop ends when `endTurns` is called. */
export class ManualClock {
  nowMs = 1000;
  /** The wall's time is this much ahead of the monotonic one. */
  wallOffsetMs = 1_700_000_000_000;
  private readonly timers = new Set<Timer>();
  private turns: (() => void)[] = [];

  /** A clock of one process. When `isAlive` says no, nothing of it calls back any more. */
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
      endOfTurn: (callback) => {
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

  /** True if anything waited for the end of its turn. */
  endTurns(): boolean {
    const { turns } = this;
    this.turns = [];
    for (const callback of turns) callback();
    return turns.length > 0;
  }
}

/** A write or a read of a client, with all that it was told: exactly one outcome in the end. */
export class Request implements WriteCompletion, ReadCompletion {
  readonly outcomes: string[] = [];
  private readonly onReadable: () => string;

  constructor(onReadable: () => string = () => 'readable') {
    this.onReadable = onReadable;
  }

  written(code: ResultCode, _item: Item | null, text: string): void {
    this.outcomes.push(code === 'number' ? text : code);
  }

  writeFailed(failure: Failure): void {
    this.outcomes.push(`failed: ${failure}`);
  }

  readable(): void {
    this.outcomes.push(this.onReadable());
  }

  readFailed(failure: Failure): void {
    this.outcomes.push(`failed: ${failure}`);
  }
}

/** One command as the only one of a batch, with room for the entry's header in front. */
export function batchOf(
  key: string,
  value: string,
  { proposer = 1, sessionId = 1, sequence = 1, op = Op.set as Op, arg = 0 } = {},
): Buffer {
  const builder = new BatchBuilder(ENTRY_HEADER_BYTES);
  builder.add(commandOf(op, key, value, { low: arg }));
  return builder.seal(proposer, sessionId, sequence, LIMITS.itemBytesMax, LIMITS.storeBytesMax);
}

/** Begins a session of a node, as if the entry at index `sessionId` had done so long ago. */
export function beginSession(
  machine: StateMachine,
  proposer: number,
  sessionId: number,
  incarnation = INCARNATION,
): void {
  const { appliedIndex } = machine;
  machine.apply(registrationBatch(ENTRY_HEADER_BYTES, proposer, incarnation), ENTRY_HEADER_BYTES, sessionId, null);
  machine.appliedIndex = appliedIndex;
}

/** The incarnation of `partsOf`. */
export const INCARNATION = 77;

/** A transport's `send` that gives `take` each message. */
export function sendTo(take: (to: number, message: PeerMessage) => boolean): Transport['send'] {
  return (to, parts) => take(to, decodeMessage(Buffer.concat(parts), 1, to));
}

/** Metrics that measure by `clock`. */
export function newMetrics(clock: Pick<Clock, 'monotonicMs'> = { monotonicMs: () => 0 }): ReplicaMetrics {
  return new ReplicaMetrics(clock, new DurationHistogram());
}

/** A log whose writes are done, and whose reads come back, when the test says so. */
export class FakeWal implements Wal {
  readonly firstIndex = 1;
  readonly byteLength = 0;
  readonly writeTimes = new DurationHistogram();
  lastIndex = 0;
  readonly writes: WalWrite[] = [];
  readonly entries = new Map<number, Buffer>();
  /** The error that every further `append` throws. */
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

  /** The oldest writes are durable now. */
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

  /** Answers the reads that wait, and lets the readers go on. */
  async answerReads(): Promise<void> {
    for (const answer of this.reads.splice(0)) answer();
    await microtasks();
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}

/** Lets all that waits for promises have run. */
export function microtasks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
