/** Tries the function under "Newest first" with unusual ids. examples.gate.test.ts runs the whole example. */
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';

const page = readFileSync(new URL('../../docs/reference/client-library.md', import.meta.url), 'utf8');
const [source] = /^function buildKey\(.*?^}/ms.exec(page) ?? [];
const buildKey: (id: unknown) => string = new Function(`return ${source}`)();

it('keys sort as their ids do, whether those are numbers or bigints', () => {
  const ids = [0, 9n, 10, 2 ** 53 - 1, 2n ** 53n, 2n ** 53n + 1n, 2n ** 64n - 1n, 10n ** 20n - 1n];
  const keys = ids.map(buildKey);
  expect([...new Set(keys)].sort()).toEqual(keys);
  expect(buildKey(7)).toBe(buildKey(7n));
});

it.each([-1, -1n, 0.5, 2 ** 53, 1e21, 10n ** 20n, Number.NaN, 'abc', '', null, undefined])(
  'the id %s, which could sort wrongly or collide, is refused',
  (id) => expect(() => buildKey(id)).toThrow(RangeError),
);
