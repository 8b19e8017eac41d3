import { describe, expect, it } from 'vitest';
import type { Item } from '../../src/client/api.ts';
import { FollowedItems } from '../../src/client/copy.ts';

const item = (unique: string): Item => ({ value: Buffer.from(unique), unique, flags: 0, ttlSeconds: null });
/** Keys with the cas unique of their items; a dash for one that is gone. */
const plain = (items: ReadonlyMap<string, Item | null> | undefined) =>
  [...(items ?? [])].map(([key, found]) => `${key}${found?.unique ?? '-'}`).join(' ');

function newCopy(...keys: string[]) {
  const copy = new FollowedItems();
  for (const key of keys) copy.change(key, item('1'));
  copy.complete('p1');
  return copy;
}

describe('a copy', () => {
  it('shows nothing before all of it has come', () => {
    const copy = newCopy('a', 'b');
    copy.change('a', item('2'));
    copy.change('b', null);
    expect(plain(copy.items)).toBe('a1 b1');
    copy.complete('p2');
    expect([plain(copy.items), copy.position]).toEqual(['a2', 'p2']);
  });

  it('forgets the news whose rest does not come', () => {
    const copy = newCopy('a');
    copy.replace();
    copy.change('b', item('2'));
    copy.interrupt();
    copy.complete('p2');
    expect(plain(copy.items)).toBe('a1');
  });

  it('is never empty while it is replaced, and tells of what differs only', async () => {
    const copy = newCopy('a', 'b', 'c');
    const loop = copy.loop();
    expect(plain((await loop.next()).value)).toBe('a1 b1 c1');
    copy.change('c', null);
    copy.replace();
    copy.change('b', item('1'));
    copy.change('c', item('3'));
    copy.change('d', null);
    expect(plain(copy.items)).toBe('a1 b1 c1');
    copy.complete('p2');
    expect(plain(copy.items)).toBe('b1 c3');
    expect(plain((await loop.next()).value)).toBe('c3 a-');
  });

  it('has the new value of an item that was written with the same cas unique', () => {
    const copy = newCopy('a', 'b');
    copy.change('a', { ...item('1'), value: Buffer.from('new') });
    copy.change('b', { ...item('1'), flags: 7 });
    copy.complete('p2');
    expect([copy.items.get('a')?.value.toString(), copy.items.get('b')?.flags]).toEqual(['new', 7]);
  });

  it('loses no change between the creation of an iterator and its first next()', async () => {
    const copy = newCopy('a', 'gone');
    const loop = copy.loop();
    copy.change('a', item('2'));
    copy.change('gone', null);
    copy.complete('p2');
    expect(plain((await loop.next()).value)).toBe('a2');
    copy.change('b', item('3'));
    copy.complete('p3');
    expect(plain((await loop.next()).value)).toBe('b3');
  });

  it('lets a program leave a loop that waits for a change', async () => {
    const loop = newCopy('a').loop();
    await loop.next();
    const waiting = loop.next();
    await loop.return(undefined);
    expect(await waiting).toMatchObject({ done: true });
  });

  it('tells a slow loop the newest of each item, and each loop by itself', async () => {
    const copy = newCopy('a');
    const [slow, left] = [copy.loop(), copy.loop()];
    await Promise.all([slow.next(), left.next()]);
    for (const unique of ['2', '3']) {
      copy.change('a', item(unique));
      copy.change('b', unique === '2' ? item('2') : null);
      copy.complete(unique);
    }
    expect(plain((await slow.next()).value)).toBe('a3 b-');
    await left.return(undefined);
    expect(await left.next()).toMatchObject({ done: true });
    const waiting = slow.next();
    copy.complete('4');
    copy.change('c', item('5'));
    copy.complete('5');
    expect(plain((await waiting).value)).toBe('c5');
    const last = slow.next();
    copy.end();
    expect([await last, await copy.loop().next()]).toMatchObject([{ done: true }, { done: true }]);
  });
});
