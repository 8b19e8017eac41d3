import { expect, it } from 'vitest';
import { isLock } from '../../../src/base/lock-id.ts';
import { INLINE_VALUE_BYTES_MAX, NewValue } from '../../../src/kv/items/new-value.ts';
import { Store } from '../../../src/kv/items/store.ts';
import { Random } from '../../support/random.ts';
import { SEED } from '../../support/seed.ts';

const ID = '10cc10cc-0000-8000-0000-000000000000';
const VALUES = ['', `${ID}x`, ID, `${ID} ${'x'.repeat(4000)}`, `${ID} ${'x'.repeat(INLINE_VALUE_BYTES_MAX)}`];
const KEYS = Array.from({ length: 1000 }, (_, i) => Buffer.from(`${i}`));

it('the lock index has each lock once, however items change during and after its build', () => {
  const [random, store, value] = [new Random(SEED, 0), new Store(), new NewValue()];
  function change(): void {
    const key = random.pick(KEYS);
    const item = store.find(key, 0, key.length);
    const expiresAtMs = random.pick([1, 2, Number.POSITIVE_INFINITY]);
    value.setToText(random.pick(VALUES));
    if (item === undefined) store.insert(key, 0, key.length, value, 0, expiresAtMs, 1, 0);
    else
      random.pick([
        () => store.update(item, value, 0, expiresAtMs, 1, 0),
        () => store.update(item, value.setToConcatenation(item, true, key, 0, 1), 0, expiresAtMs, 1, 0),
        () => store.setExpiry(item, expiresAtMs),
        () => store.remove(item),
      ])();
    store.compactStep();
  }
  for (let round = 1; round <= 60; round++) {
    if (round === 55) store.clear();
    if (round % 10 === 0) {
      store.dropUnusedKeyOrder();
      store.dropUnusedKeyOrder();
      expect(store.keyOrderBytes).toBe(0);
    }
    while (!store.buildKeyOrder(5, true)) change();
    KEYS.forEach(change);
    const listed: string[] = [];
    store.forEachInKeyOrder(Buffer.alloc(0), ({ key }) => listed.push(key) > 0, true);
    expect(listed).toEqual([...store.entries()].flatMap(([key, item]) => (isLock(item) ? [key] : [])).sort());
  }
});
