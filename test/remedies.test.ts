import { readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, it } from 'vitest';

/**
 * The remedies in messages must never cause data loss: the data may be intact and the configuration wrong, or the
 * binary too old for it. A message may therefore say to move a data directory aside, but never to empty or delete it.
 */
const src = resolve(import.meta.dirname, '../src');
const TEXT = /'(?:[^'\\\n]|\\.)*'|`(?:[^`\\]|\\.)*`/g;
/** Matches imperatives: at the start of a sentence, or after another instruction. */
const DESTROYS = /(^['`]|[.:;,] |\b(?:and|or|then|to) )(?:empty|delete|wipe|erase|overwrite)\b/i;
const OF_DATA = /\b(?:director|folder|dataDir|disk)/;

it('no message tells users to use an empty directory or to delete data', () => {
  const files = readdirSync(src, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.ts'));
  const texts = files.flatMap((name) => {
    const code = readFileSync(join(src, name), 'utf8').replace(/\/\*[\s\S]*?\*\/|^\s*\/\/.*$/gm, '');
    return (code.match(TEXT) ?? []).map((text) => `${name}: ${text}`);
  });
  expect(texts.length).toBeGreaterThan(1000);
  const isHarmful = (text: string) => {
    const words = text.slice(text.indexOf(': ') + 2);
    return /an empty folder/.test(words) || (DESTROYS.test(words) && OF_DATA.test(words));
  };
  expect(texts.filter(isHarmful)).toEqual([]);
});
