import type { Failure } from '../../replica/failure.ts';
import type { ReadCompletion, Replica } from '../../replica/replica.ts';

/**
 * The linearizable read that the admission verdict `levelUnknown` asks for. Once it is done, the node has caught up
 * with the leader and knows the cluster level.
 */
export class LevelCheck implements ReadCompletion {
  #state: 'idle' | 'pending' | 'done' | { readonly failure: Failure } = 'idle';
  readonly #onSettled: () => void;

  constructor(onSettled: () => void) {
    this.#onSettled = onSettled;
  }

  get isPending(): boolean {
    return this.#state === 'pending';
  }

  get isDone(): boolean {
    return this.#state === 'done';
  }

  start(replica: Pick<Replica, 'read'>): void {
    this.#state = 'pending';
    replica.read(this);
  }

  /** Returns why the read has failed, or null. A failure is reported once, so that the next request tries again. */
  takeFailure(): Failure | null {
    if (typeof this.#state === 'string') return null;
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
