import { expect, it } from 'vitest';
import { powerShellQuote } from '../../src/base/shell.ts';

it.each([
  ['config:flags', 'config:flags'],
  ['C:\\My Data\\cluster.json', '"C:\\My Data\\cluster.json"'],
  ['--', '"--"'],
  ['@a,b', '"@a,b"'],
  ['$(date)`', '"`$(date)``"'],
  ['a"&b”', '"a""&b`”"'],
  ['a\nb', '"a$([char]10)b"'],
])('quotes %j as one literal PowerShell argument', (text, quoted) => {
  expect(powerShellQuote(text)).toBe(quoted);
});
