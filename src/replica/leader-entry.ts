import type { Loop, ReplicaInput } from './node-loop.ts';
import type { Parts } from './parts.ts';

/**
 * An entry that a leader appends by itself: to let time pass, to compare the states, or to raise the level. One of each
 * kind is enough until it is applied. A second one would do no harm.
 */
export class LeaderEntry {
  readonly #parts: Parts;
  readonly #loop: Loop;
  #term = 0;
  /** Infinity until the core has taken its input, and 0 if the core has refused it. */
  #index = 0;

  constructor(parts: Parts, loop: Loop) {
    this.#parts = parts;
    this.#loop = loop;
  }

  /** This leader has appended it, and it is not applied yet. */
  get isOnItsWay(): boolean {
    return this.#term === this.#loop.core.term && this.#parts.stateMachine.appliedIndex < this.#index;
  }

  /** If the core refuses it, it is not on its way, so its owner appends it again. */
  append(input: Extract<ReplicaInput, { readonly kind: 'propose' | 'raiseLevel' }>): void {
    const { core } = this.#loop;
    this.#term = core.term;
    this.#index = Number.POSITIVE_INFINITY;
    this.#loop.enqueue(input, ({ proposalRefused }) => {
      this.#index = proposalRefused ? 0 : core.log.lastIndex;
    });
  }
}
