import { BOUND_LEVEL, SIGNED_BOUND_LEVEL } from '../../src/base/versions.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import { BOUNDS_NOT_READY } from '../../src/memcached/reply-texts.ts';
import type { BoundRule, MemcachedInput } from '../support/linearizability/memcached-model.ts';
import type { World } from './world.ts';

/**
 * A bound may be refused for the cluster's level only if its request was sent before any node had applied
 * `BOUND_LEVEL`. `LevelChecks` checks the converse: that no bound enters the log below that level. The level
 * also decides the rule by which a bound refuses a sum.
 */
export class BoundRefusals {
  count = 0;
  readonly #world: World;
  /** The timestamp at which a node first had the level. */
  #availableSince = Number.POSITIVE_INFINITY;
  /** The same for `SIGNED_BOUND_LEVEL`. */
  #signedSince = Number.POSITIVE_INFINITY;

  constructor(world: World) {
    this.#world = world;
  }

  observe({ level }: StateMachine): void {
    if (level >= BOUND_LEVEL && this.#availableSince === Number.POSITIVE_INFINITY)
      this.#availableSince = this.#world.nextTimestamp();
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

  /** Returns whether `line` is such a refusal, and if so checks it. `call` is the timestamp of the request. */
  recognize(line: string, call: number): boolean {
    if (line !== BOUNDS_NOT_READY) return false;
    this.count++;
    if (call > this.#availableSince)
      this.#world.fail('cluster level compatibility', `a bound was refused after the level had reached ${BOUND_LEVEL}`);
    return true;
  }
}
