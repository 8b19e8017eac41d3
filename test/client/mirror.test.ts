import { describe, expect, it } from 'vitest';
import type { Item } from '../../src/client/api.ts';
import { Mirror } from '../../src/client/mirror.ts';

const item = (unique: string): Item => ({ value: Buffer.from(unique), unique, flags: 0, ttlSeconds: null });
/** Lists keys with their CAS values, or with a dash if the item was deleted. */
const plain = (items: ReadonlyMap<string, Item | null> | undefined) =>
  [...(items ?? [])].map(([key, found]) => `${key}${found?.unique ?? '-'}`).join(' ');

function newMirror(...keys: string[]) {
  const mirror = new Mirror();
  for (const key of keys) mirror.stage(key, item('1'));
  mirror.commit('p1');
  return mirror;
}

describe('a mirror', () => {
  it('shows no change before the commit', () => {
    const mirror = newMirror('a', 'b');
    mirror.stage('a', item('2'));
    mirror.stage('b', null);
    expect(plain(mirror.items)).toBe('a1 b1');
    mirror.commit('p2');
    expect([plain(mirror.items), mirror.position]).toEqual(['a2', 'p2']);
  });

  it('discards staged changes that are never committed', () => {
    const mirror = newMirror('a');
    mirror.beginSnapshot();
    mirror.stage('b', item('2'));
    mirror.discardStaged();
    mirror.commit('p2');
    expect(plain(mirror.items)).toBe('a1');
  });

  it('applies a snapshot atomically, and reports only the differences', async () => {
    const mirror = newMirror('a', 'b', 'c');
    const loop = mirror.changes();
    expect(plain((await loop.next()).value)).toBe('a1 b1 c1');
    mirror.stage('c', null);
    mirror.beginSnapshot();
    mirror.stage('b', item('1'));
    mirror.stage('c', item('3'));
    mirror.stage('d', null);
    expect(plain(mirror.items)).toBe('a1 b1 c1');
    mirror.commit('p2');
    expect(plain(mirror.items)).toBe('b1 c3');
    expect(plain((await loop.next()).value)).toBe('c3 a-');
  });

  it('has the new value of an item that was rewritten with the same CAS value', () => {
    const mirror = newMirror('a', 'b');
    mirror.stage('a', { ...item('1'), value: Buffer.from('new') });
    mirror.stage('b', { ...item('1'), flags: 7 });
    mirror.commit('p2');
    expect([mirror.items.get('a')?.value.toString(), mirror.items.get('b')?.flags]).toEqual(['new', 7]);
  });

  it('loses no change between the creation of an iterator and its first next()', async () => {
    const mirror = newMirror('a', 'gone');
    const loop = mirror.changes();
    mirror.stage('a', item('2'));
    mirror.stage('gone', null);
    mirror.commit('p2');
    expect(plain((await loop.next()).value)).toBe('a2');
    mirror.stage('b', item('3'));
    mirror.commit('p3');
    expect(plain((await loop.next()).value)).toBe('b3');
  });

  it('lets the application leave a loop that waits for a change', async () => {
    const loop = newMirror('a').changes();
    await loop.next();
    const waiting = loop.next();
    await loop.return(undefined);
    expect(await waiting).toMatchObject({ done: true });
  });

  it('gives each iterator the latest state of every changed item', async () => {
    const mirror = newMirror('a');
    const [slow, left] = [mirror.changes(), mirror.changes()];
    await Promise.all([slow.next(), left.next()]);
    for (const unique of ['2', '3']) {
      mirror.stage('a', item(unique));
      mirror.stage('b', unique === '2' ? item('2') : null);
      mirror.commit(unique);
    }
    expect(plain((await slow.next()).value)).toBe('a3 b-');
    await left.return(undefined);
    expect(await left.next()).toMatchObject({ done: true });
    const waiting = slow.next();
    mirror.commit('4');
    mirror.stage('c', item('5'));
    mirror.commit('5');
    expect(plain((await waiting).value)).toBe('c5');
    const last = slow.next();
    mirror.end();
    expect([await last, await mirror.changes().next()]).toMatchObject([{ done: true }, { done: true }]);
  });
});
