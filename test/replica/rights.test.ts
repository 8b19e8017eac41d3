import fc from 'fast-check';
import { expect, it } from 'vitest';
import { agreeOnRights, commonRights, includesRight, rightsWithin, toRights } from '../../src/replica/rights.ts';
import { SEED } from '../support/seed.ts';

const right = fc.string({ unit: fc.constantFrom('a', 'b', '😀'), maxLength: 3 });
const list = fc.array(right, { maxLength: 5 });
const allows = (rights: readonly string[], wanted: string) => rights.some((each) => wanted.startsWith(each));
const check = <Values>(property: fc.IProperty<Values>) => fc.assert(property, { seed: SEED, numRuns: 2000 });

it('a right includes those that start with it', () =>
  check(
    fc.property(list, list, right, (a, b, wanted) => {
      expect(includesRight(toRights(a), wanted)).toBe(allows(a, wanted));
      const common = commonRights(toRights(a), toRights(b));
      expect(includesRight(common, wanted)).toBe(allows(a, wanted) && allows(b, wanted));
      expect(rightsWithin(toRights(a), wanted)).toEqual(commonRights(toRights(a), [wanted]));
    }),
  ));

it('with all voters present, the majority decides, and the reference node breaks a tie', () =>
  check(
    fc.property(fc.array(list, { minLength: 1, maxLength: 5 }), right, (lists, wanted) => {
      const votes = new Map(lists.map((rights, index) => [index + 1, toRights(rights)]));
      const lackingCount = lists.filter((rights) => !allows(rights, wanted)).length;
      const isHonored =
        2 * lackingCount === lists.length ? allows(lists[0] ?? [], wanted) : 2 * lackingCount < lists.length;
      expect(includesRight(agreeOnRights(votes, lists.length, [1]), wanted)).toBe(isHonored);
    }),
  ));

it.each([
  { references: [1, 2], agreed: ['both', 'new'] },
  { references: [1, 2, 3], agreed: ['both'] },
  { references: [1], agreed: ['both'] },
])('the reference nodes $references decide what depends on the absent node 1', ({ references, agreed }) => {
  const votes = new Map([
    [2, ['both', 'new']],
    [3, ['both', 'old']],
  ]);
  expect(agreeOnRights(votes, 3, references)).toEqual(agreed);
});
