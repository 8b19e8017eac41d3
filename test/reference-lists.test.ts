import { readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { configSchema } from '../src/config/schema.ts';

/** Checks that the hand-written lists of errors and limits are complete. */

const root = resolve(import.meta.dirname, '..');
const readText = (path: string) => readFileSync(join(root, path), 'utf8');
const captures = (text: string, pattern: RegExp) => [...text.matchAll(pattern)].map(([, capture = '']) => capture);

const source = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.ts'))
  .map((name) => readText(`src/${name}`).replace(/\/\*[\s\S]*?\*\/|^\s*\/\/.*$/gm, ''))
  .join('\n');

const CODE = /'([A-Z][A-Z_]+)'/g;
/** Words that the search also finds: HTTP methods, a reason phrase, and a code that mimics Node.js's resolver. */
const NOT_CODES = ['GET', 'PUT', 'DELETE', 'POST', 'OK', 'ENOTFOUND'];

function codesInSource(): string[] {
  const declarations = [
    // Union types of upper-case strings, such as `ErrorCode`.
    /\btype \w+ =([^;{]+);/g,
    /\bconst STATUSES = \{([^}]+)\}/g,
    /\bcode: ('\w+')/g,
  ];
  const codes = declarations.flatMap((pattern) => {
    const found = captures(captures(source, pattern).join(), CODE);
    expect(found, `codes in ${pattern}`).not.toEqual([]);
    return found;
  });
  return [...new Set(codes)].filter((code) => !NOT_CODES.includes(code));
}

describe('docs/reference/errors.md', () => {
  it('explains exactly the codes in the source', () => {
    const firstCells = captures(readText('docs/reference/errors.md'), /^\| (`[A-Z_`, ]+`) \| \S.* \|$/gm);
    expect(captures(firstCells.join(), /`(\w+)`/g).sort()).toEqual(codesInSource().sort());
  });
});

describe('docs/reference/memcached-protocol.md', () => {
  it('lists every server error', () => {
    const page = readText('docs/reference/memcached-protocol.md');
    const replies = captures(source, /'(SERVER_ERROR:? [^'\\]+)/g);
    expect(replies.length).toBeGreaterThan(10);
    expect(replies.filter((reply) => !page.includes(`\`${reply}\``))).toEqual([]);
  });
});

describe('docs/reference/limits.md', () => {
  it('names exactly the configurable limits', () => {
    const named = new Set(captures(readText('docs/reference/limits.md'), /`limits\.(\w+)`/g));
    expect([...named].sort()).toEqual(Object.keys(configSchema.shape.limits.def.innerType.shape).sort());
  });
});
