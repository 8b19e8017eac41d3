import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { readWords } from '../../../../src/cli/commands/cli/quoting.ts';
import { parseRequest, quoteWordIfNeeded } from '../../../../src/cli/commands/cli/words.ts';
import { UsageError } from '../../../../src/cli/terminal/output.ts';

describe('a raftkv cli input line', () => {
  it.each([
    ['  get   a ', ['get', 'a']],
    ['', []],
    // An unquoted word is literal.
    [`set j {"a":[1,2],"b":"C:\\\\new"}`, ['set', 'j', `{"a":[1,2],"b":"C:\\\\new"}`]],
    [`set a it's`, ['set', 'a', `it's`]],
    ['delete C:\\new', ['delete', 'C:\\new']],
    [`set a pre"x"`, ['set', 'a', 'pre"x"']],
    ['set a\u00a0b c\u2028d', ['set', 'a\u00a0b', 'c\u2028d']],
    // A word that starts with a quote follows shell rules.
    [`set a "two words"`, ['set', 'a', 'two words']],
    [`set a 'a "b" \\n'`, ['set', 'a', 'a "b" \\n']],
    [`set a "line1\\nline2\\t\\u00fc \\d+"`, ['set', 'a', 'line1\nline2\tü \\d+']],
    [`set a "say \\"hi\\" \\\\"`, ['set', 'a', 'say "hi" \\']],
    [`set a 'it'\\''s'`, ['set', 'a', `it's`]],
    [`set a 'it'"'"'s mine'`, ['set', 'a', `it's mine`]],
    [`set a ""`, ['set', 'a', '']],
    [`set a 'Monday:\ndelete payroll'`, ['set', 'a', 'Monday:\ndelete payroll']],
    [`set a --file="my cat.jpg"`, ['set', 'a', '--file=my cat.jpg']],
  ])('%j', (line, words) => {
    expect(readWords(line)).toEqual(words);
  });

  it('continues on the next line if a quote is unclosed', () => {
    for (const line of ['get "a', "get 'a", "get 'a'b'", 'set a "x\\"', '--file="a'])
      expect(readWords(line), line).toBeNull();
  });

  it('may have options, and is rejected if invalid', () => {
    expect(parseRequest('set a x --ttl 60')).toMatchObject({ words: ['set', 'a', 'x'], ttlSeconds: 60 });
    expect(parseRequest('set a -- -5').words).toEqual(['set', 'a', '-5']);
    for (const line of ['get "a', 'get a --no', 'set a x --ttl soon'])
      expect(() => parseRequest(line), line).toThrow(UsageError);
  });
});

it('any word survives quoting and parsing unchanged', () => {
  // fast-check's built-in unit for all characters builds a table first, which takes a second.
  const character = fc.oneof(fc.integer({ max: 0xd7ff, min: 0 }), fc.integer({ min: 0xe000, max: 0x10ffff }));
  const word = fc.string({ unit: character.map((code) => String.fromCodePoint(code)) });
  fc.assert(
    fc.property(fc.array(word, { maxLength: 4 }), (words) => {
      expect(readWords(words.map(quoteWordIfNeeded).join(' '))).toEqual(words);
    }),
  );
});
