/** Compares the client library's reference with the built declarations, whose comments an editor shows. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, it } from 'vitest';
import * as library from '../../src/library/main.ts';

const ROOT = resolve(import.meta.dirname, '../..');

/** What precedes the name of a method in its heading, for each interface. */
const HEADING_PREFIXES = {
  Client: '',
  RaftkvClient: '',
  Transaction: 'transaction.',
  RaftkvTransaction: 'transaction.',
  TransactionContext: 'transaction.',
  Copy: 'subscription.',
  Subscription: 'subscription.',
  Lock: 'held.',
  Fenced: 'held.',
  Leadership: 'leadership.',
  Hold: 'ephemeral.',
  Counter: 'counter.',
};

const COMMENT = String.raw`(?:/\*\*((?:(?!\*/)[^])*)\*/\s*)?`;
/** Also matches a property that has the type of a function, or of another type's method. */
const METHOD = new RegExp(String.raw`${COMMENT}^ {4}(?:readonly )?(\w+)\??(?:[(<]|: .*(?:=>|\['))`, 'gm');
const FUNCTION = new RegExp(String.raw`${COMMENT}^export declare function (\w+)`, 'gm');

const firstSentenceOf = (text: string) =>
  text
    .replace(/\s+(?:\*\s+)*/g, ' ')
    .trim()
    .split(/(?<=\.) /)[0];

/** Returns a `name: summary` line for each overload, because an editor shows the comment of the one that is called. */
function declaredSummaries(folder: string): string[] {
  const types = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.d.ts'))
    .map((path) => readFileSync(join(folder, path), 'utf8'))
    .join('\n');
  const methods = Object.entries(HEADING_PREFIXES).flatMap(([type, prefix]) => {
    const [body = ''] = new RegExp(String.raw`^export interface ${type}\b[^]*?^}`, 'm').exec(types) ?? [];
    expect(body, type).not.toBe('');
    return [...body.matchAll(METHOD)].map(([, comment = '', name]) => `${prefix}${name}: ${firstSentenceOf(comment)}`);
  });
  const functions = [...types.matchAll(FUNCTION)]
    .filter(([, , name = '']) => name in library)
    .map(([, comment = '', name]) => `${name}: ${firstSentenceOf(comment)}`);
  return [...new Set([...methods, ...functions])].sort();
}

const page = readFileSync(join(ROOT, 'docs/reference/client-library.md'), 'utf8');
const sections = [...page.matchAll(/^### ([a-z][\w.]*)\n\n(.*)/gm)].map(([, name = '', text = '']) => ({ name, text }));

it.each(['types', 'types-cjs'])('every method and function in dist/%s has a heading with its summary', (folder) => {
  const documented = sections.map(({ name, text }) => `${name}: ${firstSentenceOf(text)}`);
  expect(documented.sort()).toEqual(declaredSummaries(join(ROOT, 'dist', folder)));
});

it('the list at the top of the page links to every method and function', () => {
  const [list = ''] = /^## Methods\n.*?^## /ms.exec(page) ?? [];
  expect(sections.map(({ name }) => name).filter((name) => !list.includes(`[\`${name}\`](#`))).toEqual([]);
});
