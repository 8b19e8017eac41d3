import { expect, it } from 'vitest';
import { KeyPattern } from '../../src/base/key-pattern.ts';
import { Random } from '../support/random.ts';
import { SEED } from '../support/seed.ts';

it('agrees with a regular expression on repetitive keys', () => {
  const random = new Random(SEED);
  const textOf = (letters: string, lengthMax: number) =>
    Array.from({ length: random.below(lengthMax) }, () => random.pick([...letters])).join('');
  const mismatches = Array.from({ length: 20_000 }, () => [textOf('aaab**', 10), textOf('aab', 14)] as const).filter(
    ([pattern, key]) =>
      new KeyPattern(Buffer.from(pattern)).matches(Buffer.from(`a${key}a`), 1, key.length + 1) !==
      new RegExp(`^${pattern.replace(/\*+/g, '.*')}$`).test(key),
  );
  expect(mismatches).toEqual([]);
});

it.each([
  ['a long part', `*${'a'.repeat(120)}b*`],
  ['many wildcards', `${'*a'.repeat(120)}*b*`],
])('reads each byte of a key once, despite %s', (_, pattern) => {
  let reads = 0;
  const key = new Proxy(Buffer.alloc(250, 'a'), { get: (bytes, at) => ++reads && Reflect.get(bytes, at) });
  expect([new KeyPattern(Buffer.from(pattern)).matches(key, 0, 250), reads]).toEqual([false, 250]);
});
