import type { LongWork } from '../../base/long-work.ts';
import { type Item, type Op, opTraits, type WriteCommand } from '../../kv/operations/operations.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import type { Raft } from '../../raft/raft.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type MemberChange, NO_NODE } from '../../raft/state/types.ts';
import type { Recovered } from '../log/recovery.ts';
import { NodeLoop } from '../node-loop.ts';
import type { StepObserver } from '../observer.ts';
import type { MutableContext } from '../parts.ts';
import type { PeerMonitor } from '../peers/peer-monitor.ts';
import type {
  Backup,
  BackupOptions,
  CheckOutcome,
  MembersView,
  ReadCompletion,
  Replica,
  ReplicaStatus,
  WriteCompletion,
} from '../replica.ts';
import { awaitReadBarrier, markStale } from '../snapshots/backup.ts';
import type { StoreView } from '../store-view.ts';
import { type Components, createComponents } from './components.ts';
import { EffectHandler } from './effect-handler.ts';
import { PeerEvents } from './peer-events.ts';
import { describeStatus } from './status.ts';

/**
 * One node of the cluster: the loop in which the Raft core, the log file, the links to the peers and the state machine
 * meet. This folder promises that a write is answered only once it is durable on a majority and applied, and that it is
 * applied exactly once; and that a read sees every write that had been answered when it came.
 *
 *   clients ─ write ─▶ write-path.ts ─┐                              ┌─▶ persister.ts ─▶ log file ─▶ "persisted"
 *   clients ─ read ──▶ read-path.ts ──┼─▶ node-loop.ts ─ Raft.step ─▶┼─▶ sender.ts ────▶ peers
 *   peers ─── frames ▶ peer-events.ts ┘                              └─▶ applier.ts ───▶ state machine ─▶ results
 *
 * These words are not in the Raft paper (for *action*, *turn* and *tick*, see `node-loop.ts`):
 *
 * - *batch*: the writes of one node's clients in one turn of the event loop. It becomes one entry.
 * - *incarnation*: one run of a node's process, named by a random number.
 * - *level*: the version of the features that the whole cluster uses. It rises once all nodes are upgraded.
 * - *rights*: a data directory has them if its votes and acknowledgements count. One that was wiped has none.
 * - *history*: one cluster from its beginning on, named by a random id. A restored backup begins another.
 * - *link*: the connection to one peer. It delivers messages in order, or breaks.
 *
 * In which order to read the folder: docs/architecture.md, "How to read `replica/`".
 */
export class NodeReplica implements Replica {
  /** For tests and the simulator to look at. */
  readonly core: CoreView;
  readonly stateMachine: StateMachine;
  readonly view: StoreView;
  readonly longWork: LongWork;
  /** For those who watch the whole cluster. */
  readonly monitor: PeerMonitor;
  /** The core's unit of time. */
  readonly tickMs: number;
  /** What the transport calls. */
  readonly peerEvents: PeerEvents;
  readonly #parts: MutableContext;
  readonly #loop: NodeLoop;
  readonly #components: Components;

  /** @param bytesSinceSnapshot the length of the log after the newest snapshot */
  constructor(parts: MutableContext, raft: Raft, bytesSinceSnapshot: number) {
    const { stateMachine, observer, wal, incarnation } = parts;
    this.#parts = parts;
    this.stateMachine = stateMachine;
    this.longWork = parts.longWork;
    this.tickMs = parts.timing.tickMs;
    this.core = raft.core;
    // The one circle: the loop calls the handler, the handler calls the components, and they call `loop.step`.
    this.#loop = new NodeLoop(raft, parts, () => effectHandler);
    this.#components = createComponents(parts, this.#loop, bytesSinceSnapshot);
    const effectHandler = new EffectHandler(parts, this.#loop, this.#components);
    this.peerEvents = new PeerEvents(parts, this.#loop, this.#components);
    const { view, monitor, writes } = this.#components;
    this.view = view;
    this.monitor = monitor;
    if (observer === undefined) return;
    this.observeSteps(observer);
    observer.opened({ core: raft.core, stateMachine, wal, incarnation, batches: writes.batches });
  }

  /** Opens the links. @throws as `Transport.start` does */
  async start({ logReset, hardState }: Recovered): Promise<void> {
    const { persister, membership } = this.#components;
    if (logReset !== null) persister.writeHardState(hardState, logReset);
    if (this.#parts.wal.full) this.diskFull(true);
    await this.#parts.transport.start(this.peerEvents);
    this.#loop.run(() => membership.listen());
  }

  observeSteps(observer: StepObserver): void {
    this.#loop.observers.push(observer);
  }

  propose(command: WriteCommand, completion: WriteCompletion): void {
    this.#components.writes.propose(command, completion);
  }

  clientConnected(): void {
    this.longWork.accepted();
    this.#components.writes.clientConnected();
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

  accepting(): boolean {
    return this.#components.writes.hasCapacity;
  }

  onceAccepting(callback: () => void): void {
    this.#components.writes.onceCapacity(callback);
  }

  /** Whether a write is under way that this node has proposed or, if it leads, has in its log. */
  isWriting(): boolean {
    const { log, leading } = this.core;
    return (
      this.#components.writes.pendingCommands > 0 ||
      (leading !== null && log.lastIndex > this.stateMachine.appliedIndex)
    );
  }

  status(): ReplicaStatus {
    return describeStatus(this.#parts, this.#loop, this.#components);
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

  /** The log file has, or no longer has, room to go on. */
  diskFull(full: boolean): void {
    this.#loop.run(() => this.#loop.step({ kind: 'diskFull', full }));
  }

  /** The log file has failed, and has reported that. */
  logFailed(): void {
    this.#loop.stop({ kind: 'failed' });
  }

  /** Transfers leadership before a shutdown. Resolves once another node leads, or if none can take over. */
  async handOver(): Promise<void> {
    const { core, pendingRequests } = this.#loop;
    if (core.leading === null || core.configurations.current.voters.length === 1) return;
    this.#loop.run(() => this.#loop.step({ kind: 'transferLeadership', to: NO_NODE, reason: 'shutdown' }));
    await pendingRequests.wait({
      poll: () => (core.leader !== NO_NODE && core.leader !== core.id) || undefined,
      timeoutMs: this.#parts.timing.electionTimeoutMs,
      onAbort: () => true,
    });
  }

  /** Ends the loop. Pending requests learn that their outcome is unknown. */
  stop(): void {
    this.#loop.stop({ kind: 'stopping' });
  }

  /** Stops, and closes the links and then the files. */
  async close(): Promise<void> {
    const { transport, meta, wal, snapshots } = this.#parts;
    this.stop();
    await transport.stop();
    await this.#loop.whenBackgroundDone();
    await meta.whenWritten();
    await wal.close();
    await snapshots.close();
  }
}
