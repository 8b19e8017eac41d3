import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { parseJson } from '../../src/config/json.ts';

function fault(text: string): string {
  try {
    parseJson(text, 'f.json');
  } catch (error) {
    return error instanceof Error ? error.message.replace('f.json is not valid JSON: ', '') : String(error);
  }
  throw new Error('was accepted');
}

describe('parseJson', () => {
  it.each([
    ['', 'line 1, column 1: expected a value'],
    ['{"a": 1,}', 'line 1, column 9: expected a name in double quotes'],
    ['{\r\n  "a": 1\r\n  "b": 2\r\n}', 'line 3, column 3: expected a comma'],
    ["{'a': 1}", 'line 1, column 2: unexpected text outside of double quotes'],
    ['{\n// ports\n}', 'line 2, column 1: comments are not allowed'],
    ['{} /* ports', 'line 1, column 4: comments are not allowed'],
    ['[1, 2', 'line 1, column 6: expected a comma or ]'],
    ['{"a" 1}', 'line 1, column 6: expected a colon'],
    ['{"a": secret}', 'line 1, column 7: unexpected text outside of double quotes'],
    ['{"a": 01}', 'line 1, column 8: expected a comma'],
    ['{"a": "b\n"}', 'line 1, column 7: expected a string that ends with a double quote on the same line'],
    ['{"a": "C:\\data"}', 'line 1, column 7: the string has an invalid escape; write a backslash as \\\\'],
    ['{} {}', 'line 1, column 4: expected the end of the file'],
  ])('%j: %s', (text, expected) => {
    expect(fault(text)).toBe(expected);
  });

  it.each(['', ']'.repeat(100_000)])('refuses deep nesting instead of overflowing the stack (%#)', (end) => {
    expect(fault('['.repeat(100_000) + end)).toBe('line 1, column 66: nested more than 64 deep');
  });

  it('returns the same value as JSON.parse', () => {
    fc.assert(
      fc.property(fc.jsonValue(), (value) => {
        const text = JSON.stringify(value, null, 2);
        expect(parseJson(text, 'f').value).toEqual(JSON.parse(text));
      }),
    );
  });

  it('locates a syntax error in any text that JSON.parse rejects', { tags: 'long' }, () => {
    const intruders = fc.constantFrom(
      '}',
      ']',
      ',',
      '"',
      ':',
      'x',
      '1',
      '\n',
      '\\',
      '-',
      '.',
      '/',
      '\t',
      '\f',
      '\0',
      '\u00a0',
      '\ufeff',
      'e',
      '0',
    );
    fc.assert(
      fc.property(fc.jsonValue(), fc.nat(), intruders, (value, at, intruder) => {
        const text = JSON.stringify(value);
        const position = at % (text.length + 1);
        const damaged = text.slice(0, position) + intruder + text.slice(position);
        if (isJson(damaged)) return;
        expect(fault(damaged)).toMatch(/^line \d+, column \d+: /);
      }),
      { numRuns: 1000 },
    );
  });
});

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
