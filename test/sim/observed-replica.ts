import type { Effects, Entry, HardState, Input } from '../../src/raft/state/types.ts';
import type { ReplicaObserver, ReplicaView } from '../../src/replica/observer.ts';
import type { LogBase } from '../../src/storage/wal/types.ts';
import type { ClusterChecks, StateBefore } from './checks.ts';
import type { SimDisk } from './disk.ts';
import type { Incarnation } from './incarnation.ts';

/**
 * Observes the replica of one incarnation, and reports its events to the cluster-wide checks. A replica on a directory
 * from a different cluster is not checked directly, but only through its effects on the cluster's nodes and clients.
 */
export class ObservedReplica implements ReplicaObserver {
  readonly #incarnation: Incarnation;
  readonly #disk: SimDisk;
  /** False once the replica's memory has been deliberately corrupted, after which its state is not checked. */
  isStateChecked = true;
  readonly #checks: ClusterChecks | null;
  readonly #onOpened: (view: ReplicaView) => void;
  #view: ReplicaView | null = null;
  /** Null if the process is dead, because its steps no longer have any effect. */
  #before: StateBefore | null = null;

  constructor(
    incarnation: Incarnation,
    disk: SimDisk,
    checks: ClusterChecks | null,
    onOpened: (view: ReplicaView) => void,
  ) {
    this.#incarnation = incarnation;
    this.#disk = disk;
    this.#checks = checks;
    this.#onOpened = onOpened;
  }

  get view(): ReplicaView {
    if (this.#view === null) throw new Error(`the replica of node ${this.#incarnation.nodeId} is not open`);
    return this.#view;
  }

  onOpened(view: ReplicaView): void {
    this.#view = view;
    this.#onOpened(view);
    this.#checks?.opened(this.#incarnation, view, this.isStateChecked);
  }

  beforeStep(input: Input): void {
    const { core } = this.view;
    this.#checks?.durability.wrote(core, input);
    this.#before = (this.#incarnation.alive ? this.#checks?.stepping(core, input) : null) ?? null;
  }

  afterStep(input: Input, effects: Effects): void {
    if (this.#before === null) return;
    this.#checks?.stepped(this.#incarnation, this.#disk, this.view.core, input, effects, this.#before);
  }

  onWalWrite(reset: LogBase | null, hardState: HardState | null, entries: readonly Entry[]): void {
    this.#checks?.durability.writing(this.view.core, reset, hardState, entries);
  }

  onEntryApplied(entry: Entry): void {
    if (this.#incarnation.alive && this.isStateChecked)
      this.#checks?.applied(this.#incarnation, this.view.stateMachine, entry);
  }

  beforeSnapshot(index: number): void {
    if (this.isStateChecked) this.#checks?.snapshots.begins(this.#incarnation, this.view.stateMachine, index);
  }

  onSnapshotInstalled(index: number): void {
    if (this.isStateChecked) this.#checks?.snapshots.replaced(this.#incarnation, this.view.stateMachine, index);
  }
}
