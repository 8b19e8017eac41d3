import type { Input } from '../raft/state/types.ts';
import type { Loop } from './node-loop.ts';
import type { Parts } from './parts.ts';

/**
 * An entry that a leader appends by itself: to let time pass, to compare the states, or to raise the level. One of each
 * kind is enough until it is applied. A second one would do no harm.
 */
export class LeaderEntry {
  readonly #parts: Parts;
  readonly #loop: Loop;
  #term = 0;
  #index = 0;

  constructor(parts: Parts, loop: Loop) {
    this.#parts = parts;
    this.#loop = loop;
  }

  /** This leader has appended it, and not applied it yet. */
  get isPending(): boolean {
    return this.#term === this.#loop.core.term && this.#parts.stateMachine.appliedIndex < this.#index;
  }

  /** If the core refuses it, it is not pending, so its owner appends it again. */
  append(input: Extract<Input, { readonly kind: 'propose' | 'raiseLevel' }>): void {
    if (this.#loop.step(input).proposalRefused) return;
    const { term, log } = this.#loop.core;
    this.#term = term;
    this.#index = log.lastIndex;
  }
}
