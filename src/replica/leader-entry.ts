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
  /** Where it is in the log, or why it is not. */
  #place: number | 'queued' | 'refused' = 'refused';

  constructor(parts: Parts, loop: Loop) {
    this.#parts = parts;
    this.#loop = loop;
  }

  /** Its input waits in the loop. The core may still refuse it, because of an input before it. */
  get isQueued(): boolean {
    return this.#place === 'queued';
  }

  /** It is queued, or this leader has appended it and not applied it yet. */
  get isOnItsWay(): boolean {
    if (this.#term !== this.#loop.core.term || this.#place === 'refused') return false;
    return this.#place === 'queued' || this.#parts.stateMachine.appliedIndex < this.#place;
  }

  /** If the core refuses it, it is not on its way, so its owner appends it again. */
  append(input: Extract<ReplicaInput, { readonly kind: 'propose' | 'raiseLevel' }>): void {
    const { core } = this.#loop;
    this.#term = core.term;
    this.#place = 'queued';
    this.#loop.enqueue(input, ({ proposalRefused }) => {
      this.#place = proposalRefused ? 'refused' : core.log.lastIndex;
    });
  }
}
