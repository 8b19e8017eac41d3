import { describe, expect, it } from 'vitest';
import { removeProperty } from '../../src/config/json-edits.ts';

describe('removing a property', () => {
  it.each([
    ['the first one', '{"x":1,"b":2}', '{"b":2}'],
    ['the last one of strict JSON', '{\n  "a": 1,\n  "x": {\n    "y": 2\n  }\n}', '{\n  "a": 1\n}'],
    ['the only one', '{"x":1}', '{}'],
    ['the only one, with a trailing comma', '{"x":1,}', '{}'],
    [
      'one between comments',
      '{"a":1, // a, b\n/* c */"x":2/* , */,// d\n"b":3}',
      '{"a":1, // a, b\n/* c *//* , */// d\n"b":3}',
    ],
    ['the last one, after a comment', '{\n"a":1, // a\n"x":2\n// z\n}', '{\n"a":1 // a\n// z\n}'],
    ['one whose comma starts a line', '{\n"a":1\n,"x":2\n}', '{\n"a":1\n}'],
    ['one whose name has an escape', '{"\\u0078":1,"b":2}', '{"b":2}'],
    ['one that exists only in a comment', '{/* "x":1 */}', '{/* "x":1 */}'],
  ])('keeps the text around %s', (_, text, expected) => {
    expect(removeProperty(text, ['x'])).toBe(expected);
  });
});
