import type { BackgroundScheduler } from '../../base/background-scheduler.ts';
import { type Item, type Op, opTraits, type WriteCommand } from '../../kv/operations/operations.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import type { Raft } from '../../raft/raft.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type MemberChange, NO_NODE } from '../../raft/state/types.ts';
import type { MutableContext } from '../context.ts';
import type { RecoveredState } from '../log/recovery.ts';
import { NodeLoop } from '../node-loop.ts';
import type { StepObserver } from '../observer.ts';
import type { PeerMonitor } from '../peers/peer-monitor.ts';
import type {
  Backup,
  BackupOptions,
  CheckOutcome,
  MembersView,
  ReadCompletion,
  Replica,
  ReplicaAccess,
  ReplicaStatus,
  WriteCompletion,
} from '../replica.ts';
import { awaitReadBarrier, markStale } from '../snapshots/backup.ts';
import { createLogExport, type LogExport } from '../snapshots/log-export.ts';
import type { StoreView } from '../store-view.ts';
import { type Components, createComponents } from './components.ts';
import { EffectHandler } from './effect-handler.ts';
import { PeerEvents } from './peer-events.ts';
import { describeStatus } from './status.ts';

/**
 * One node's replica: connects the Raft core, the WAL, the peer transport and the state machine through a single loop.
 * This layer guarantees that a write is applied exactly once and is acknowledged only after it is durable on a majority
 * and applied, and that a read observes every write acknowledged before the read arrived.
 *
 *   clients ─ write ─▶ write-path.ts ─┐                              ┌─▶ persister.ts ─▶ WAL ─▶ "persisted"
 *   clients ─ read ──▶ read-path.ts ──┼─▶ node-loop.ts ─ Raft.step ─▶┼─▶ sender.ts ────▶ peers
 *   peers ─── frames ▶ peer-events.ts ┘                              └─▶ applier.ts ───▶ state machine ─▶ results
 *
 * Terms that are not in the Raft paper (see `node-loop.ts` for *action* and *tick*):
 *
 * - *write batch*: the writes that one node's clients submit in one event loop iteration. It becomes one log entry.
 * - *incarnation*: a random number that identifies one run of a node's process.
 * - *cluster level*: the feature version that the whole cluster uses. It is raised once all nodes are upgraded.
 * - *voting eligibility*: whether a data directory's votes and acknowledgments count. A wiped directory is ineligible.
 * - *cluster id*: a random id generated at bootstrap. Restoring a backup creates a cluster with a new id.
 *
 * For a suggested reading order, see docs/internals/architecture.md, "How to read `replica/`".
 */
export class NodeReplica implements Replica {
  /** Read-only view of the Raft core, for tests and the simulator. */
  readonly core: CoreView;
  readonly stateMachine: StateMachine;
  readonly view: StoreView;
  readonly lockWaiters: Replica['lockWaiters'];
  readonly scheduler: BackgroundScheduler;
  /** Collects status samples from peers for the live page. */
  readonly monitor: PeerMonitor;
  readonly access: ReplicaAccess;
  /** Duration of one Raft tick. */
  readonly tickMs: number;
  /** The callbacks that the transport invokes. */
  readonly peerEvents: PeerEvents;
  /** Serves the log and the snapshot to archivers. */
  readonly logExport: LogExport;
  readonly #context: MutableContext;
  readonly #loop: NodeLoop;
  readonly #components: Components;

  /** @param bytesSinceSnapshot size of the log after the newest snapshot */
  constructor(context: MutableContext, raft: Raft, bytesSinceSnapshot: number) {
    const { stateMachine, observer, wal, incarnation } = context;
    this.#context = context;
    this.stateMachine = stateMachine;
    this.scheduler = context.scheduler;
    this.tickMs = context.timing.tickMs;
    this.core = raft.core;
    // The only dependency cycle: the loop calls the handler, the handler calls the components, and they call
    // `loop.step`.
    this.#loop = new NodeLoop(raft, context, () => effectHandler);
    this.#components = createComponents(context, this.#loop, bytesSinceSnapshot);
    const effectHandler = new EffectHandler(context, this.#loop, this.#components);
    this.peerEvents = new PeerEvents(context, this.#loop, this.#components);
    this.logExport = createLogExport(context, this.#loop);
    const { view, monitor, writes, access, contact } = this.#components;
    this.view = view;
    this.lockWaiters = this.#components.locks.waiters;
    this.monitor = monitor;
    this.access = {
      setRights: (rights) => this.#loop.run(() => access.setRights(rights)),
      isConfirmed: () => contact.isConfirmed(),
      confirm: (completion) => contact.confirm(completion),
    };
    if (observer === undefined) return;
    this.observeSteps(observer);
    observer.onOpened({ core: raft.core, stateMachine, wal, incarnation, batches: writes.batches });
  }

  /** Starts the transport and connects to peers. @throws the errors of `Transport.start` */
  async start({ logReset, hardState }: RecoveredState): Promise<void> {
    const { persister, membership } = this.#components;
    if (logReset !== null) persister.writeHardState(hardState, logReset);
    if (this.#context.wal.full) this.setDiskFull(true);
    await this.#context.transport.start(this.peerEvents);
    this.#loop.run(() => membership.onPeerPortOpen());
  }

  observeSteps(observer: StepObserver): void {
    this.#loop.observers.push(observer);
  }

  propose(command: WriteCommand, completion: WriteCompletion): void {
    this.#components.writes.propose(command, completion);
  }

  onClientConnected(): void {
    this.scheduler.noteAcceptedConnection();
    this.#components.writes.onClientConnected();
  }

  read(completion: ReadCompletion): void {
    this.#components.reads.read(completion);
  }

  get(key: string): Item | undefined {
    return this.stateMachine.get(key);
  }

  mayPropose(op: Op): boolean {
    return this.stateMachine.level >= opTraits(op).level && !this.core.clusterFull;
  }

  canAcceptWrites(): boolean {
    return this.#components.writes.hasCapacity;
  }

  whenAcceptingWrites(callback: () => void): void {
    this.#components.writes.whenCapacityAvailable(callback);
  }

  /** Whether this node has proposed writes that are still pending or, as leader, has unapplied entries in its log. */
  isWriting(): boolean {
    const { log, leading } = this.core;
    return (
      this.#components.writes.pendingCommands > 0 ||
      (leading !== null && log.lastIndex > this.stateMachine.appliedIndex)
    );
  }

  clusterTimeMs(): number {
    return this.stateMachine.timeMs;
  }

  status(): ReplicaStatus {
    return describeStatus(this.#context, this.#loop, this.#components);
  }

  changeMembers(change: MemberChange): Promise<void> {
    return this.#components.memberRequests.change(change);
  }

  raiseLevel(): Promise<void> {
    return this.#components.levels.raise();
  }

  members(): MembersView {
    return this.#components.memberRequests.view();
  }

  check(): Promise<CheckOutcome> {
    return this.#components.stateCheck.check();
  }

  async backup({ isWanted, isStale = false }: BackupOptions = {}): Promise<Backup> {
    if (!isStale) await awaitReadBarrier(this);
    const backup = await this.#components.backups.create(isWanted);
    return isStale ? markStale(backup) : backup;
  }

  /** Tells the Raft core that the WAL has run out of disk space, or has space again. */
  setDiskFull(full: boolean): void {
    this.#loop.run(() => this.#loop.step({ kind: 'diskFull', full }));
  }

  /** Stops the replica after a fatal WAL error, which has already been reported through `onFatal`. */
  onWalFailed(): void {
    this.#loop.stop({ kind: 'failed' });
  }

  /** Transfers leadership before shutdown. Resolves once another node is leader, or when no node can take over. */
  async transferLeadership(): Promise<void> {
    const { core, pendingRequests } = this.#loop;
    if (core.leading === null || core.configurations.current.voters.length === 1) return;
    this.#loop.run(() => this.#loop.step({ kind: 'transferLeadership', to: NO_NODE, reason: 'shutdown' }));
    await pendingRequests.wait({
      poll: () => (core.leader !== NO_NODE && core.leader !== core.id) || undefined,
      timeoutMs: this.#context.timing.electionTimeoutMs,
      onAbort: () => true,
    });
  }

  /** Stops the loop. Pending requests fail with an unknown outcome. */
  stop(): void {
    this.#loop.stop({ kind: 'stopping' });
  }

  /** Stops the loop, then closes the peer connections and finally the files. */
  async close(): Promise<void> {
    const { transport, meta, wal, snapshots } = this.#context;
    this.stop();
    await transport.stop();
    await this.#loop.whenBackgroundDone();
    await meta.whenWritten();
    await wal.close();
    await snapshots.close();
  }
}
