import { describe, expect, it } from 'vitest';
import { DESCENDING } from '../../../src/kv/items/direction.ts';
import {
  ensureKeyOrder,
  findResumeKey,
  type ItemWriter,
  type KeySelection,
  MirrorCursor,
  writeSelectedItems,
} from '../../../src/kv/items/mirror-cursor.ts';
import type { Store } from '../../../src/kv/items/store.ts';
import type { StoredItem } from '../../../src/kv/items/stored-item.ts';
import { Random } from '../../support/random.ts';
import { sampleOf } from '../../support/sweep.ts';
import { StoreWriter } from './store-writer.ts';

const select = (key: string, isExact = false): KeySelection => ({ key: Buffer.from(key, 'latin1'), isExact });

/** A subscriber's mirror, which accepts a limited number of items per step. */
class Mirror implements ItemWriter {
  readonly items = new Map<string, string>();
  restarts = 0;
  budget = 0;
  readonly bytesMax = 500;

  get isFull(): boolean {
    return this.budget <= 0;
  }

  onExpiredItemSkipped(): void {
    this.budget -= 0.1;
  }

  item(item: StoredItem): void {
    this.items.set(item.key, item.value);
    this.budget--;
  }

  changed(key: string, item: StoredItem | null): void {
    if (item === null) this.items.delete(key);
    else this.items.set(key, item.value);
    this.budget--;
  }

  restart(): void {
    this.items.clear();
    this.restarts++;
  }
}

/** Returns the items that an up-to-date mirror must contain. */
function selected(store: Store, { key, isExact }: KeySelection, nowMs: number): (readonly [string, string])[] {
  const prefix = key.toString('latin1');
  const isSelected = (name: string) => (isExact ? name === prefix : name.startsWith(prefix));
  const entries = [...store.entries()].filter(([name, item]) => isSelected(name) && item.expiresAtMs > nowMs);
  return entries.map(([name, item]) => [name, item.value] as const).toSorted(([a], [b]) => (a < b ? -1 : 1));
}

/** Makes one random change to the store. Keys use all byte values. */
function change(writer: StoreWriter, below: (limit: number) => number, nowMs: number): void {
  const key = String.fromCharCode(97 + below(3), below(256)).repeat(1 + below(2)) + below(30);
  const kind = below(1000);
  if (kind < 600) {
    // Some values are too large to be stored inline.
    const expiresAtMs = kind % 3 === 0 ? nowMs + 1 + below(200) : Number.POSITIVE_INFINITY;
    writer.set(key, String(nowMs).repeat(kind < 5 ? 5000 : below(40)), expiresAtMs);
  } else if (kind < 900) {
    writer.remove(key);
  } else if (kind < 999) {
    writer.store.removeExpired(nowMs, below(10));
  } else if (below(4) === 0) {
    writer.store.clear();
  }
}

describe('a mirror', () => {
  it('matches the store whenever it has caught up, no matter how far it lagged', () => {
    let completions = 0;
    for (let seed = 1; seed <= sampleOf(5); seed++) {
      const random = new Random(seed);
      const below = (limit: number) => Math.floor(random.next() * limit);
      const writer = new StoreWriter();
      const { store } = writer;
      const begin = () => {
        const selection = below(4) === 0 ? select('b5', true) : select(['', 'a', 'b', 'c\xff', 'x'][below(5)] ?? '');
        return { copy: new MirrorCursor(selection, store, null), items: new Mirror() };
      };
      const copies = Array.from({ length: 5 }, begin);
      for (let nowMs = 1; nowMs < 2500; nowMs++) {
        store.changes.beginLogEntry(nowMs);
        for (let i = below(4); i > 0; i--) change(writer, below, nowMs);
        if (below(200) === 0) store.dropUnusedKeyOrder();
        const index = below(5);
        const { copy, items } = copies[index] ?? begin();
        if (below(3) > 0) continue;
        items.budget = below(50);
        if (!copy.step(store, nowMs, items)) continue;
        completions++;
        expect(copy.changeOffset).toBe(store.changes.end);
        // The mirror may still contain expired items.
        for (const [key] of items.items) if ((store.get(key)?.expiresAtMs ?? 0) <= nowMs) items.items.delete(key);
        const sorted = [...items.items].toSorted(([a], [b]) => (a < b ? -1 : 1));
        expect(JSON.stringify(sorted)).toBe(JSON.stringify(selected(store, copy.selection, nowMs)));
        if (below(20) === 0) copies[index] = begin();
      }
    }
    expect(completions).toBeGreaterThan(sampleOf(300));
  });

  it('resumes after the changes it has seen, and starts over if later ones were dropped', () => {
    const writer = new StoreWriter();
    const { store } = writer;
    store.changes.beginLogEntry(1);
    for (const key of ['a', 'b', 'c']) writer.set(key, '1');
    store.changes.beginLogEntry(2);
    writer.set('b', '2');
    writer.remove('c');
    const items = new Mirror();
    items.budget = 100;
    for (const key of ['a', 'b', 'c']) items.items.set(key, '1');
    const copy = new MirrorCursor(select(''), store, store.changes.offsetAfter(1));
    expect(copy.step(store, 0, items)).toBe(true);
    expect([...items.items]).toEqual([
      ['a', '1'],
      ['b', '2'],
    ]);
    store.clear();
    expect(copy.step(store, 0, items)).toBe(true);
    expect(items.items.size).toBe(0);
    expect(items.restarts).toBe(1);
  });

  it('receives an item once per step, no matter how often it has changed', () => {
    const writer = new StoreWriter();
    const copy = new MirrorCursor(select('hot', true), writer.store, null);
    const items = new Mirror();
    items.budget = 10;
    expect(copy.step(writer.store, 0, items)).toBe(true);
    for (let i = 0; i < 50; i++) writer.set('hot', `${i}`);
    expect(copy.step(writer.store, 0, items)).toBe(true);
    expect(items.items.get('hot')).toBe('49');
    expect(items.budget).toBeGreaterThan(0);
  });
});

describe('the key order', () => {
  it('is bytewise, even if one key is a prefix of another', () => {
    const random = new Random(1);
    const writer = new StoreWriter();
    for (let i = 0; i < 3000; i++) {
      const length = 1 + Math.floor(random.next() * 14);
      writer.set(Array.from({ length }, () => random.pick(['\0', '\0', 'a', '\xff'])).join(''), '\0a');
    }
    while (!writer.store.buildKeyOrder(100));
    const keys: string[] = [];
    writer.store.forEachInKeyOrder(Buffer.alloc(0), (item) => keys.push(item.key) > 0);
    expect(keys).toEqual([...writer.content().keys()].toSorted());
  });

  it('stays correct while the store changes and its records move', { tags: 'long' }, () => {
    for (let seed = 1; seed <= sampleOf(10); seed++) {
      const random = new Random(seed);
      const below = (limit: number) => Math.floor(random.next() * limit);
      const writer = new StoreWriter();
      const { store } = writer;
      let isComplete = false;
      for (let i = 0; i < 30_000; i++) {
        const key = `${below(5000)}`.padStart(1 + below(2) * 5, '0');
        if (below(10) < (i < 20_000 ? 7 : 2)) writer.set(key, 'x'.repeat(below(500)));
        else writer.remove(key);
        if (i === 15_000 && below(2) === 0) store.clear();
        if (i > 10_000 && below(50) === 0) isComplete = store.buildKeyOrder(below(100));
        if (!isComplete || below(1000) > 0) continue;
        const keys: string[] = [];
        const from = `${below(5000)}`;
        store.forEachInKeyOrder(Buffer.from(from), (item) => keys.push(item.key) > 0);
        const all = [...store.entries()].map(([name]) => name);
        expect(keys).toEqual(all.filter((name) => name >= from).toSorted());
      }
      expect(isComplete).toBe(true);
      expect(store.keyOrderBytes).toBeLessThan(20 * store.items + 4096);
    }
  });
});

describe('a page of a listing', () => {
  it('contains items in key order, and gives the key at which the next page starts', () => {
    const writer = new StoreWriter();
    const { store } = writer;
    for (const key of ['b2', 'a', 'b1', 'b', 'b3', 'c', 'b\xff']) writer.set(key, key, key === 'b1' ? 5 : 100);
    const selection = select('b');
    while (!ensureKeyOrder(store, selection));
    const pages: string[][] = [];
    for (let from: Buffer | null = Buffer.alloc(0); from !== null; ) {
      const page = new Mirror();
      page.budget = 2;
      from = writeSelectedItems(store, selection, from, 5, page);
      pages.push([...page.items.keys()]);
    }
    expect(pages).toEqual([
      ['b', 'b2'],
      ['b3', 'b\xff'],
    ]);
  });

  it('resumes at the first matching item, even one inserted into the scanned range', () => {
    const writer = new StoreWriter();
    const { store } = writer;
    store.changes.beginLogEntry(1);
    for (const key of ['b1', 'b2', 'b3', 'b9']) writer.set(key, '', key === 'b9' ? 100 : 5);
    const from = Buffer.from('b2');
    const passed = { nextKey: Buffer.from('b9'), changeOffset: store.changes.end };
    const place = () => findResumeKey(store, select('b'), from, 5, passed).toString();
    // None of these count: expired, removed, outside the prefix, before the start, or not scanned yet.
    writer.set('b4', '', 5);
    for (const key of ['b2', 'a5']) writer.remove(key);
    for (const key of ['a5', 'b1', 'b99', 'c']) writer.set(key, '');
    expect(place()).toBe('b9');
    for (const key of ['b7', 'b5', 'b6']) writer.set(key, '');
    expect(place()).toBe('b5');
    store.clear();
    expect(place()).toBe('b2');
  });

  it('in descending order resumes at the highest item that was inserted into the scanned range', () => {
    const writer = new StoreWriter();
    const { store } = writer;
    store.changes.beginLogEntry(1);
    const selection = { ...select('b'), direction: DESCENDING };
    const passed = { nextKey: Buffer.from('b2'), changeOffset: store.changes.end };
    const place = () => findResumeKey(store, selection, Buffer.from('b8'), 5, passed).toString();
    // Neither counts: before the start, or not scanned yet.
    for (const key of ['b9', 'b1']) writer.set(key, '');
    expect(place()).toBe('b2');
    for (const key of ['b5', 'b7', 'b6']) writer.set(key, '');
    expect(place()).toBe('b7');
  });
});
