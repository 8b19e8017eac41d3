import { SIGNED_BOUND_LEVEL } from '../../src/base/versions.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import type { BoundRule, MemcachedInput } from '../support/linearizability/memcached-model.ts';
import type { World } from './world.ts';

/** The cluster's level decides the rule by which a bound refuses a sum. */
export class BoundRules {
  readonly #world: World;
  /** The timestamp at which a node first had `SIGNED_BOUND_LEVEL`. */
  #signedSince = Number.POSITIVE_INFINITY;

  constructor(world: World) {
    this.#world = world;
  }

  observe({ level }: StateMachine): void {
    if (level >= SIGNED_BOUND_LEVEL && this.#signedSince === Number.POSITIVE_INFINITY)
      this.#signedSince = this.#world.nextTimestamp();
  }

  /** Adds the rules that may judge a sum that was sent at `call`. Without a reply, it may still take effect later. */
  withRules(input: MemcachedInput, call: number, hasReply: boolean): MemcachedInput {
    if (!('bound' in input) || call > this.#signedSince) return input;
    const isBeforeLevel = hasReply && this.#signedSince === Number.POSITIVE_INFINITY;
    const rules: BoundRule[] = isBeforeLevel ? ['unsigned'] : ['unsigned', 'signed'];
    return { ...input, rules };
  }
}
