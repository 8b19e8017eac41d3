import type { StateMachine } from '../../src/kv/state-machine.ts';
import type { World } from './world.ts';

export interface MirroredItem {
  readonly value: string;
  readonly unique: number;
}

interface Version extends MirroredItem {
  readonly index: number;
  readonly exists: boolean;
  readonly expiresAtMs: number;
}

/**
 * Checks that at each `EN` line a subscriber's mirror equals the store as of the mirror's position. The items as of
 * each entry are recorded from the first node that applies it; other checks verify that all nodes agree.
 */
export class MirrorChecks {
  /** How many times a mirror was compared with the store. */
  compared = 0;
  /** Whether this run has no subscribers. */
  isDisabled = true;
  readonly #world: World;
  /** By key, oldest first. */
  readonly #versions = new Map<string, Version[]>();
  /** The cluster time by log index; undefined for entries without commands. */
  readonly #timesMs: (number | undefined)[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  /** The keys that have ever existed. */
  get keys(): string[] {
    return [...this.#versions.keys()];
  }

  applied(machine: StateMachine, index: number): void {
    if (this.isDisabled || index < this.#timesMs.length) return;
    this.#timesMs[index] = machine.timeMs;
    const keys = new Set<string>();
    for (const [key, { value, cas, expiresAtMs }] of machine.entries()) {
      keys.add(key);
      this.#add(key, { index, exists: true, value, unique: Number(cas), expiresAtMs });
    }
    for (const [key, versions] of this.#versions) {
      // An expired item is no longer visible, although the store may still hold it.
      const isExpired = (versions.at(-1)?.expiresAtMs ?? 0) <= machine.timeMs;
      if (!keys.has(key) && !isExpired)
        this.#add(key, { index, exists: false, value: '', unique: 0, expiresAtMs: Infinity });
    }
  }

  #add(key: string, version: Version): void {
    const versions = this.#versions.get(key) ?? [];
    if (versions.length === 0) this.#versions.set(key, versions);
    const last = versions.at(-1);
    const isSame = last?.exists === version.exists && last.unique === version.unique && last.value === version.value;
    if (!isSame || last.expiresAtMs !== version.expiresAtMs) versions.push(version);
  }

  /** Checks that `mirror` has exactly the items whose keys are selected, as of entry `index`. */
  check(
    subscriber: string,
    mirror: ReadonlyMap<string, MirroredItem>,
    isSelected: (key: string) => boolean,
    index: number,
  ): void {
    this.compared++;
    const timeMs = this.#timesMs.slice(0, index + 1).findLast((time) => time !== undefined) ?? 0;
    for (const key of new Set([...mirror.keys(), ...this.#versions.keys()])) {
      const version = isSelected(key) ? this.#versions.get(key)?.findLast((each) => each.index <= index) : undefined;
      const item = mirror.get(key);
      const exists = version?.exists === true;
      // An expired item is removed from the mirror when it is removed from the store.
      if (exists && version.expiresAtMs <= timeMs) continue;
      if (exists ? item?.value === version.value && item.unique === version.unique : item === undefined) continue;
      const has = item === undefined ? 'nothing' : `${item.unique}: ${item.value.slice(0, 40)}`;
      const had = exists ? `${version.unique}: ${version.value.slice(0, 40)}` : 'nothing';
      this.#world.fail(
        'mirror consistency',
        `${subscriber} has ${has} for ${key} at index ${index}; the store had ${had}`,
      );
      return;
    }
  }
}
