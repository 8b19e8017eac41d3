import type { Input } from '../raft/state/types.ts';
import type { ReplicaContext } from './context.ts';
import type { Loop } from './node-loop.ts';

/**
 * Tracks one kind of entry that the leader appends on its own initiative: a clock entry, a checkpoint or a cluster
 * level increase. It lets the owner avoid appending another until the previous entry is applied. Duplicates are
 * harmless.
 */
export class LeaderEntryTracker {
  readonly #context: ReplicaContext;
  readonly #loop: Loop;
  #term = 0;
  #index = 0;

  constructor(context: ReplicaContext, loop: Loop) {
    this.#context = context;
    this.#loop = loop;
  }

  /** Whether the entry was appended in the current term and has not been applied yet. */
  get isPending(): boolean {
    return this.#term === this.#loop.core.term && this.#context.stateMachine.appliedIndex < this.#index;
  }

  /** Appends the entry. If the core rejects it, `isPending` stays false, so the caller retries later. */
  append(input: Extract<Input, { readonly kind: 'propose' | 'raiseLevel' }>): void {
    if (this.#loop.step(input).proposalRefused) return;
    const { term, log } = this.#loop.core;
    this.#term = term;
    this.#index = log.lastIndex;
  }
}
