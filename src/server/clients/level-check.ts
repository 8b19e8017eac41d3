import type { Failure } from '../../replica/failure.ts';
import type { ReadCompletion, Replica } from '../../replica/replica.ts';
import type { Request } from '../../requests/request.ts';
import { lacksLevel } from '../access/admission.ts';

/**
 * A node that has just started may not have applied the cluster's latest level entry yet. It would then propose a
 * write that asks to keep the old value as memcached's `set`, which removes the value if the store is full. So the
 * first such write of a connection waits for a linearizable read, after which the node knows the level. Once the node
 * has the level, nothing waits.
 */
export class LevelCheck implements ReadCompletion {
  readonly #replica: Replica;
  readonly #resume: () => void;
  #state: 'unchecked' | 'pending' | 'checked' = 'unchecked';
  #failure: Failure | null = null;

  /** @param resume called when the write that had to wait should be offered again */
  constructor(replica: Replica, resume: () => void) {
    this.#replica = replica;
    this.#resume = resume;
  }

  /** Whether the write that the parser holds has to wait. A session has already caught up when it was opened. */
  mustWait(parser: Request): boolean {
    if (this.#state === 'pending') return true;
    if (this.#state === 'checked' || this.#failure !== null) return false;
    if (parser.number > 0 || !lacksLevel(parser.command, this.#replica)) return false;
    this.#state = 'pending';
    this.#replica.read(this);
    return true;
  }

  /** Returns why the write that waited must fail instead of being proposed, or null. The next write checks again. */
  takeFailure(): Failure | null {
    const failure = this.#failure;
    this.#failure = null;
    return failure;
  }

  readable(): void {
    this.#state = 'checked';
    this.#resume();
  }

  readFailed(failure: Failure): void {
    this.#state = 'unchecked';
    this.#failure = failure;
    this.#resume();
  }
}
