import type { Failure } from '../../replica/failure.ts';
import type { ReadCompletion, Replica } from '../../replica/replica.ts';

/**
 * The linearizable read that the admission verdict `levelUnknown` asks for. Once it is done, the node has caught up
 * with the leader and knows the cluster level.
 */
export class LevelCheck implements ReadCompletion {
  #state: 'idle' | 'pending' | 'done' | { readonly failure: Failure } = 'idle';
  readonly #replica: Pick<Replica, 'read'>;
  readonly #onSettled: () => void;

  constructor(replica: Pick<Replica, 'read'>, onSettled: () => void) {
    this.#replica = replica;
    this.#onSettled = onSettled;
  }

  get isPending(): boolean {
    return this.#state === 'pending';
  }

  get isDone(): boolean {
    return this.#state === 'done';
  }

  /**
   * Starts the read and returns null, unless the previous one has failed. That failure is returned once, so the request
   * that waited for it fails, and the next one tries again.
   */
  startUnlessFailed(): Failure | null {
    if (typeof this.#state === 'string') {
      this.#state = 'pending';
      this.#replica.read(this);
      return null;
    }
    const { failure } = this.#state;
    this.#state = 'idle';
    return failure;
  }

  onReadReady(): void {
    this.#state = 'done';
    this.#onSettled();
  }

  onReadFailed(failure: Failure): void {
    this.#state = { failure };
    this.#onSettled();
  }
}
