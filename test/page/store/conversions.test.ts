import fc from 'fast-check';
import { expect, it, vi } from 'vitest';
import { encodeUtf8, keyText, unescapeBytes } from '../../../src/page/store/bytes.ts';
import { fromEditable, toEditable } from '../../../src/page/store/editable.ts';
import { ttlText } from '../../../src/page/store/formatting.ts';
import { formatJson } from '../../../src/page/store/json.ts';
import { linkTo, parseRoute, routeOfSearch, SEPARATORS, searchTextOf } from '../../../src/page/store/route.ts';
import { SEED } from '../../support/seed.ts';

const PIECES = [...'\r\n\t\0 \\:/&#+=é😀\ufeff\u202e\u200d\u00a0', '\r\n', '\\x41', '%41'].map(encodeUtf8);
const bytes = fc.string({ unit: fc.constantFrom(...PIECES, '\xff') });
const RUNS = { seed: SEED, numRuns: 500 };

it('keeps every byte of a value through an editor', () => {
  fc.assert(
    fc.property(bytes, (value) => {
      const editable = toEditable(value);
      expect(editable.text).not.toMatch(/[\r\0\ufeff\u202e]/);
      expect(fromEditable(editable)).toBe(value);
    }),
    RUNS,
  );
});

it('does not escape ordinary text', () => {
  const text = 'C:\\é\t👩\u200d🔬\n';
  expect(toEditable(encodeUtf8(text))).toEqual({ text, notation: 'lf' });
  expect(toEditable('a\r\nb')).toEqual({ text: 'a\nb', notation: 'crlf' });
});

it('keeps a byte order mark out of the text, so that backslashes stay as typed', () => {
  const text = '"C:\\\\new"';
  expect(fromEditable({ ...toEditable(encodeUtf8('\ufeff{}')), text })).toBe(encodeUtf8(`\ufeff${text}`));
});

it('keeps every token of JSON through formatting, and the spaces of any other text', () => {
  fc.assert(
    fc.property(fc.json({ maxDepth: 3 }), fc.constantFrom('', ' '), (json, space) => {
      const value = encodeUtf8(`[${json},${space}1.0,"\\u0041 \\" ,"]`);
      expect(fromEditable(toEditable(value, true))).toBe(value);
    }),
    { seed: SEED },
  );
  expect(fromEditable({ ...toEditable('{}', true), text: 'Closed today' })).toBe('Closed today');
});

it('keeps the backslashes of text that replaces any value', () => {
  const text = '"C:\\\\new\\n\\\\\\"\\xyz"';
  fc.assert(
    fc.property(bytes, (value) => {
      expect(fromEditable({ ...toEditable(`a${value}`), text })).toBe(text);
    }),
    RUNS,
  );
});

it('formats one-line JSON with any spacing, and changes only the values that were edited', () => {
  const space = fc.string({ unit: fc.constantFrom(' ', '\t'), maxLength: 2 });
  const string = fc.constantFrom('', ', :', '\\"\\\\x41', '\xff', '\x7f', encodeUtf8('à\u00ad\u2028\u202e'));
  const start = fc.constantFrom('', encodeUtf8('\ufeff'), '\n');
  const end = fc.constantFrom('', '\n', '\r\n', '\r', ' \n\n');
  fc.assert(
    fc.property(fc.infiniteStream(space), string, start, end, (spaces, content, before, after) => {
      const json = '_{_"a"_:_[_11_,_22_,_[_]_,_{_}_]_,_"b"_:_"?"_}_'.replace(/_/g, () => spaces.next().value);
      const value = before + json.replace('?', content) + after;
      const editable = toEditable(value, true);
      const edit = (text: string) => text.replace('22', '33').replace('11', '22');
      expect(editable.text.split('\n')).toHaveLength(9);
      expect(fromEditable(editable)).toBe(value);
      expect(fromEditable({ ...editable, text: edit(editable.text) })).toBe(edit(value));
    }),
    RUNS,
  );
});

it.each([
  ['{"a": 1}\n', '{"a": 1, "b": [2, {}]}\n'],
  ['[1, 2]', '[{"a": 1}, 2]'],
  ['{"a":[]}\r\n', '{"a":[1,2]}\r\n'],
  ['{ "a" : 1, "b" : [1, 2] }', '{ "b" : [1, 2, 3], "c" : { "d" : {} } }'],
  ['{"a":1,  "b" :2,"c":   3}', '{"new":0,  "a":1,  "b" :2,"c":   3}'],
  ['{"x":0,"a":1,  "b" :2,"c":   [ 3 ]}', '{"a":1,  "b" :2,"c":   [ 3,4 ]}'],
])('gives new JSON the spacing of %j', (original, edited) => {
  expect(fromEditable({ ...toEditable(original, true), text: formatJson(edited) ?? '' })).toBe(edited);
});

it('keeps the spacing of a line that is pasted over formatted JSON, and the ending of the value', () => {
  expect(fromEditable({ ...toEditable('{"a":1}\r\n', true), text: '{"a": 2, "b":3}' })).toBe('{"a": 2, "b":3}\r\n');
});

it('keeps the spacing of a large array that is replaced by another', { tags: ['long'] }, () => {
  const arrayOf = (length: number, step: number) =>
    `[${Array.from({ length }, (_, i) => (i * step) % 997).join(', ')}]`;
  const edited = arrayOf(100_001, 7);
  expect(fromEditable({ ...toEditable(arrayOf(100_000, 3), true), text: formatJson(edited) ?? '' })).toBe(edited);
});

it('saves an edit to repetitive JSON without searching it again for each token', () => {
  const zeros = '0, '.repeat(3000);
  const edited = `[[1], ${zeros}2]`;
  const editable = { ...toEditable(`[3, ${zeros}4]`, true), text: formatJson(edited) ?? '' };
  const searches = vi.spyOn(String.prototype, 'indexOf');
  const saved = fromEditable(editable);
  const count = searches.mock.calls.length;
  searches.mockRestore();
  expect(saved).toBe(edited);
  expect(count).toBeLessThan(100);
});

it('does not format JSON that indentation would make many megabytes larger', () => {
  const nested = (depth: number) => '['.repeat(depth) + ']'.repeat(depth);
  expect(toEditable(nested(200_000), true).text.length).toBe(400_000);
  expect(toEditable(nested(1000), true).formattedFrom).toBeDefined();
  expect(toEditable(JSON.stringify([`"${nested(200_000)}`]), true).formattedFrom).toBeDefined();
});

it('does not take a folder with an asterisk for a pattern', () => {
  const route = parseRoute('#prefix=a*:');
  expect(routeOfSearch(route, searchTextOf(route))).toEqual(route);
});

it('shows the hours of a long TTL', () => {
  expect(ttlText(7 * 86_400 - 1)).toBe('6 days 23 h');
});

it('shows every key as it can be typed', () => {
  fc.assert(
    fc.property(bytes, (key) => {
      expect(keyText(key)).not.toMatch(/[\p{Cc}\u202e]| $/u);
      expect(unescapeBytes(keyText(key))).toBe(key);
    }),
    RUNS,
  );
});

it('links to every key and prefix', () => {
  fc.assert(
    fc.property(bytes, bytes, fc.constantFrom(...SEPARATORS), (key, prefix, separator) => {
      const route = { view: 'keys', key, prefix, match: key + prefix, separator, pages: [prefix, key] } as const;
      expect(parseRoute(new URL(linkTo(route), 'http://localhost').hash)).toEqual(route);
    }),
    RUNS,
  );
});

it('indents JSON like JSON.stringify', () => {
  fc.assert(
    fc.property(fc.array(fc.jsonValue({ maxDepth: 4 })), (value) => {
      expect(formatJson(JSON.stringify(value))).toBe(JSON.stringify(value, null, 2));
    }),
    { seed: SEED },
  );
});

it('keeps the large numbers and duplicate keys of JSON, and bounds its indentation', () => {
  expect(formatJson('{"a":9007199254740993,"a":1.0}')).toBe('{\n  "a": 9007199254740993,\n  "a": 1.0\n}');
  expect(formatJson('{"a":')).toBeNull();
  expect(formatJson('['.repeat(2000) + ']'.repeat(2000))?.length).toBeLessThan(200_000);
});
