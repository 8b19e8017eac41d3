import { BOUND_LEVEL } from '../../src/base/versions.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import { BOUNDS_NOT_READY } from '../../src/memcached/reply-texts.ts';
import type { World } from './world.ts';

/**
 * A bound may be refused for the cluster's level only if its request was sent before any node had applied
 * `BOUND_LEVEL`. `LevelChecks` checks the converse: that no bound enters the log below that level.
 */
export class BoundRefusals {
  count = 0;
  readonly #world: World;
  /** The timestamp at which a node first had the level. */
  #availableSince = Number.POSITIVE_INFINITY;

  constructor(world: World) {
    this.#world = world;
  }

  observe({ level }: StateMachine): void {
    if (level >= BOUND_LEVEL && this.#availableSince === Number.POSITIVE_INFINITY)
      this.#availableSince = this.#world.nextTimestamp();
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
