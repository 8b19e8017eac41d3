import type { BackgroundScheduler } from '../../src/base/background-scheduler.ts';
import type { Item, Op, WriteCommand } from '../../src/kv/operations/operations.ts';
import type { MemberChange } from '../../src/raft/state/types.ts';
import type {
  Backup,
  CheckOutcome,
  MembersView,
  ReadCompletion,
  Replica,
  ReplicaStatus,
  WriteCompletion,
} from '../../src/replica/replica.ts';
import type { StoreView } from '../../src/replica/store-view.ts';
import type { Incarnation } from './incarnation.ts';
import type { World } from './world.ts';

/**
 * Wraps the replica that the client port uses, and checks that a read sees every entry that was committed when the read
 * arrived.
 */
export class CheckedReads implements Replica {
  readonly #replica: Replica;
  readonly #incarnation: Incarnation;
  readonly #world: World;
  readonly #lastCommitted: () => number;

  /** `lastCommitted` is the last index that any node has committed. */
  constructor(replica: Replica, incarnation: Incarnation, world: World, lastCommitted: () => number) {
    this.#replica = replica;
    this.#incarnation = incarnation;
    this.#world = world;
    this.#lastCommitted = lastCommitted;
  }

  read(completion: ReadCompletion): void {
    const committed = this.#lastCommitted();
    const readable = () => {
      // Building the full status would be too slow.
      const appliedIndex = this.#replica.view.index ?? this.#replica.status().appliedIndex;
      if (this.#incarnation.alive && appliedIndex < committed) {
        const { nodeId } = this.#incarnation;
        const message = `node ${nodeId} serves a read at index ${appliedIndex}, although it arrived after ${committed} was committed`;
        this.#world.fail('no stale reads', message);
      }
      completion.onReadReady();
    };
    this.#replica.read({ onReadReady: readable, onReadFailed: (failure) => completion.onReadFailed(failure) });
  }

  propose(command: WriteCommand, completion: WriteCompletion): void {
    this.#replica.propose(command, completion);
  }

  get(key: string): Item | undefined {
    return this.#replica.get(key);
  }

  get lockWaiters(): Replica['lockWaiters'] {
    return this.#replica.lockWaiters;
  }

  get scheduler(): BackgroundScheduler {
    return this.#replica.scheduler;
  }

  mayPropose(op: Op): boolean {
    return this.#replica.mayPropose(op);
  }

  canAcceptWrites(): boolean {
    return this.#replica.canAcceptWrites();
  }

  whenAcceptingWrites(callback: () => void): void {
    this.#replica.whenAcceptingWrites(callback);
  }

  onClientConnected(): void {
    this.#replica.onClientConnected();
  }

  clusterTimeMs(): number {
    return this.#replica.clusterTimeMs();
  }

  status(): ReplicaStatus {
    return this.#replica.status();
  }

  get view(): StoreView {
    return this.#replica.view;
  }

  changeMembers(change: MemberChange): Promise<void> {
    return this.#replica.changeMembers(change);
  }

  raiseLevel(): Promise<void> {
    return this.#replica.raiseLevel();
  }

  check(): Promise<CheckOutcome> {
    return this.#replica.check();
  }

  members(): MembersView {
    return this.#replica.members();
  }

  backup(): Promise<Backup> {
    return this.#replica.backup();
  }
}
