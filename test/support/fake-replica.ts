import { BackgroundScheduler } from '../../src/base/background-scheduler.ts';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { createClockBatch, createRegistrationBatch, stampBatchTime } from '../../src/kv/operations/batch.ts';
import { BatchBuilder } from '../../src/kv/operations/command-list.ts';
import {
  AUTHOR_LEVEL,
  type Item,
  Op,
  opTraits,
  type ResultCode,
  type ResultDetail,
  type WriteCommand,
} from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import type { Failure } from '../../src/replica/failure.ts';
import { LockQueues } from '../../src/replica/locks/queues.ts';
import { LocalWaiters } from '../../src/replica/locks/waiters.ts';
import type {
  Backup,
  CheckOutcome,
  MembersView,
  ReadCompletion,
  Replica,
  ReplicaStatus,
  WriteCompletion,
} from '../../src/replica/replica.ts';
import { StoreView } from '../../src/replica/store-view.ts';

const PROPOSER = 1;
const SESSION = 1;
const ALONE = new RaftkvError('MEMBER_CHANGE_REFUSED', 'this replica has no cluster');

export interface FakeReplicaOptions {
  readonly clock?: Clock;
  readonly itemBytesMax?: number;
  readonly storeBytesMax?: number;
  /** See `ReplicaLimits`. */
  readonly longWorkMs?: number;
  /** The clock that measures time slices, because `clock` may be frozen. */
  readonly longWorkClock?: Clock;
  /** The cluster level; the highest by default. */
  readonly level?: number;
}

/**
 * A replica without a cluster: the real state machine in a single process. Results are delivered at the end of the
 * event loop iteration or, while `hold` is in effect, by `deliverWrites`, `deliverReads` or `fail`.
 */
export class FakeReplica implements Replica {
  /** Every proposal so far, as `set key`. Recorded only if a test enables it. */
  proposals: string[] | null = null;
  reads = 0;
  connections = 0;
  /** Changes with a restore. */
  clusterId = '0123456789abcdef0123456789abcdef';
  hold = false;
  readonly machine = new StateMachine();
  readonly view = new StoreView(this.machine);
  readonly scheduler: BackgroundScheduler;
  readonly lockWaiters: LocalWaiters;
  readonly #lockQueues: LockQueues;
  readonly #options: Required<FakeReplicaOptions>;
  readonly #builder = new BatchBuilder(0);
  #writers: WriteCompletion[] = [];
  #readers: ReadCompletion[] = [];
  #sequence = 0;
  #scheduled = false;
  #accepting = true;
  #waiting: (() => void)[] = [];

  constructor(options: FakeReplicaOptions = {}) {
    this.#options = {
      clock: systemClock,
      itemBytesMax: 1024 * 1024,
      storeBytesMax: 1024 ** 3,
      longWorkMs: 0.5,
      longWorkClock: systemClock,
      level: highestSupportedLevel(),
      ...options,
    };
    const { clock, longWorkClock, longWorkMs } = this.#options;
    this.lockWaiters = new LocalWaiters(clock, (message) =>
      queueMicrotask(() => {
        this.#lockQueues.receive(PROPOSER, message);
        this.#lockQueues.onTimer(clock.monotonicMs());
      }),
    );
    this.#lockQueues = new LockQueues({
      state: this.machine,
      clock: {
        monotonicMs: () => clock.monotonicMs(),
        after: (ms, action) => clock.after(ms, action, { unref: true }),
      },
      mayStartTurns: () => true,
      send: (_, message) => this.lockWaiters.receive(message),
    });
    this.scheduler = new BackgroundScheduler(longWorkClock, longWorkMs, () => false);
    this.machine.apply(createRegistrationBatch(0, PROPOSER, 1), 0, SESSION, null);
    this.machine.raiseLevel(this.#options.level);
  }

  /** The store's time of day on real timers, for the servers and clients in front of it. */
  get realTimerClock(): Clock {
    const { clock } = this.#options;
    return clock === systemClock ? clock : { ...systemClock, wallMs: () => clock.wallMs() };
  }

  get pendingWrites(): number {
    return this.#writers.length;
  }

  get pendingReads(): number {
    return this.#readers.length;
  }

  propose(command: WriteCommand, completion: WriteCompletion): void {
    const { op, source, keyStart, keyEnd } = command;
    this.proposals?.push(`${nameOf(op)} ${source.toString('latin1', keyStart, keyEnd)}`.trimEnd());
    if (this.machine.level >= AUTHOR_LEVEL) this.#builder.setAuthor(completion.author ?? null);
    this.#builder.add(command);
    this.#writers.push(completion);
    if (!this.#lockQueues.isEmpty) this.#showToLockQueues(command);
    this.#schedule();
  }

  /** A leader sees each command when it appends it, before it is applied. */
  #showToLockQueues(command: WriteCommand): void {
    const builder = new BatchBuilder(0);
    builder.add(command);
    this.#lockQueues.onBatchAppended(builder.seal(PROPOSER, SESSION, 0, 0, 0), 0, this.#sequence + 1);
  }

  read(completion: ReadCompletion): void {
    this.reads++;
    this.#readers.push(completion);
    this.#schedule();
  }

  get(key: string): Item | undefined {
    return this.machine.get(key);
  }

  canAcceptWrites(): boolean {
    return this.#accepting;
  }

  onClientConnected(): void {
    this.connections++;
    this.scheduler.noteAcceptedConnection();
  }

  whenAcceptingWrites(callback: () => void): void {
    this.#waiting.push(callback);
  }

  setAccepting(accepting: boolean): void {
    this.#accepting = accepting;
    if (!accepting) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const callback of waiting) callback();
  }

  /** Ends `hold` and delivers what was held. */
  release(): void {
    this.hold = false;
    this.#schedule();
  }

  deliverWrites(): void {
    const completions = this.#writers;
    if (completions.length === 0) return;
    this.#writers = [];
    const payload = this.#builder.seal(
      PROPOSER,
      SESSION,
      ++this.#sequence,
      this.#options.itemBytesMax,
      this.#options.storeBytesMax,
    );
    stampBatchTime(payload, 0, this.#options.clock.wallMs());
    const unanswered = new Set(completions.keys());
    this.machine.apply(payload, 0, this.#sequence, {
      result(position: number, code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null) {
        unanswered.delete(position);
        completions[position]?.onWriteResult(code, item, text, detail);
      },
    });
    // The state machine skips an invalid batch. A real node would let its writes time out; this one does not wait.
    for (const position of unanswered) completions[position]?.onWriteFailed('timeout');
    this.view.onApplied?.();
    this.#lockQueues.onEntriesApplied();
  }

  /** Advances the cluster time, which lets items expire. */
  applyClockEntry(): void {
    const payload = createClockBatch(0);
    stampBatchTime(payload, 0, this.#options.clock.wallMs());
    this.machine.apply(payload, 0, this.#sequence, null);
    this.view.onApplied?.();
    this.#lockQueues.onEntriesApplied();
  }

  /** Confirms the oldest reads. */
  deliverReads(count = this.#readers.length): void {
    for (const completion of this.#readers.splice(0, count)) completion.onReadReady();
  }

  /** Fails the held requests. The writes have no effect. */
  fail(failure: Failure): void {
    const writers = this.#writers;
    const readers = this.#readers;
    this.#writers = [];
    this.#readers = [];
    if (writers.length > 0) this.#builder.seal(PROPOSER, SESSION, 0, 0, 0);
    for (const completion of writers) completion.onWriteFailed(failure);
    for (const completion of readers) completion.onReadFailed(failure);
  }

  clusterTimeMs(): number {
    return this.machine.timeMs;
  }

  status(): ReplicaStatus {
    return {
      nodeId: PROPOSER,
      role: 'leader',
      term: 1,
      leader: PROPOSER,
      commitIndex: this.#sequence,
      appliedIndex: this.#sequence,
      lastLogIndex: this.#sequence,
      logBytes: 0,
      items: this.machine.items,
      storeBytes: this.machine.storeBytes,
      totalItems: this.machine.totalItems,
      clientSessions: this.machine.clientSessionCount,
      level: this.machine.level,
      nextLevel: null,
      clusterTimeMs: this.machine.timeMs,
      pendingWrites: this.#writers.length,
      pendingReads: this.#readers.length,
      peersConnected: [],
      peersMissing: [],
      slowness: '',
      clusterId: this.clusterId,
      lifecycle: 'normal',
      voters: [PROPOSER],
      learners: [],
      memberChange: '',
      catchingUp: '',
      snapshotIndex: 0,
      snapshotBytes: 0,
      snapshotting: false,
      firstLogIndex: 1,
      refusesWrites: false,
      healthProblem: '',
      healthProblemCode: '',
      warningCodes: [],
      warnings: [],
    };
  }

  changeMembers(): Promise<void> {
    return Promise.reject(ALONE);
  }

  mayPropose(op: Op): boolean {
    return this.machine.level >= opTraits(op).level;
  }

  raiseLevel(): Promise<void> {
    return Promise.reject(ALONE);
  }

  check(): Promise<CheckOutcome> {
    throw new Error('a replica without a cluster has none to compare with');
  }

  members(): MembersView {
    throw ALONE;
  }

  backup(): Promise<Backup> {
    return Promise.reject(ALONE);
  }

  #schedule(): void {
    if (this.hold || this.#scheduled) return;
    this.#scheduled = true;
    this.#options.clock.endOfIteration(() => {
      this.#scheduled = false;
      if (this.hold) return;
      this.deliverWrites();
      this.deliverReads();
    });
  }
}

function nameOf(op: Op): string {
  return Object.entries(Op).find(([, value]) => value === op)?.[0] ?? '?';
}
