import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';

/**
 * The compiler checks lazy imports against the source, but bundling can change what they return: a CommonJS package
 * loses its named exports, for example. These tests evaluate each lazy import as it is written in `dist/`.
 */
const DIST = join(import.meta.dirname, '../dist');
const { files }: { files: string[] } = JSON.parse(readFileSync(join(DIST, 'build.json'), 'utf8'));

/** `import()`, and what esbuild turns it into in CommonJS, for another file or for a module in the same file. */
const LAZY_IMPORT =
  /\bimport\("[^"]+"\)|Promise\.resolve\(\)\.then\(\(\) => (?:__toESM\w*\(\w+\([^)]*\)(?:, 1)?\)|\(init_\w+\(\), \w+\))\)/g;

/** Evaluates the expressions from stdin in the scope of their files, and prints those that are undefined. */
const EVALUATE = `
  import { readFileSync } from 'node:fs';
  import { createRequire } from 'node:module';
  import { dirname } from 'node:path';
  import { pathToFileURL } from 'node:url';
  for (const { path, uses } of JSON.parse(readFileSync(0, 'utf8'))) {
    const evaluate = path.endsWith('.cjs')
      ? new Function('require', 'module', '__filename', '__dirname',
          readFileSync(path, 'utf8') + '\\nreturn (code) => eval(code);')(createRequire(path), {}, path, dirname(path))
      : (code) => eval(code.replace(/(?<=import\\(")[^"]+/, (name) => new URL(name, pathToFileURL(path))));
    for (const use of uses) if ((await evaluate('(async () => ' + use + ')()')) === undefined) console.log(path, use);
  }`;

/** Returns the property paths that the code around a lazy import reads from it. */
function namesUsed(before: string, after: string): string[] {
  const member = /^\)((?:\.\w+)+)/.exec(after)?.[1] ?? '';
  // `const { a } = await import()`, or `const [{ a }, { b }] = await Promise.all([import(), import()])`.
  const patterns = /const (\[?\{.*\}\]?) = \(?await /.exec(before)?.[1]?.match(/\{.*?\}/g);
  const pattern = patterns?.[before.match(LAZY_IMPORT)?.length ?? 0];
  if (pattern !== undefined) return (pattern.match(/(?<=[{,] )\w+/g) ?? []).map((name) => `${member}.${name}`);
  if (member !== '') return [member];
  // `const tls = await import()`, which is used until the end of the top-level function.
  const variable = /const (\w+) = await $/.exec(before)?.[1];
  return after.slice(0, after.indexOf('\n}')).match(new RegExp(`(?<=[\\s(]${variable})\\.\\w+`, 'g')) ?? [];
}

/** Returns an expression for each name that a built file takes from a lazy import. */
function usesIn(path: string): string[] {
  const code = readFileSync(path, 'utf8');
  return [...code.matchAll(LAZY_IMPORT)].flatMap(({ 0: load, index }) => {
    const names = namesUsed(code.slice(code.lastIndexOf('\n', index), index), code.slice(index + load.length));
    expect(names, `cannot tell which names ${path} takes from ${load}`).not.toEqual([]);
    return names.map((name) => `(await ${load})${name}`);
  });
}

describe('every lazy import provides the names that its importer uses', () => {
  it.each([
    ['the ES modules', /\.js$/],
    ['the CommonJS library', /(?<!^node)\.cjs$/],
    ["a node's single file", /^node\.cjs$/],
  ])('in %s', (_, pattern) => {
    const importers = files
      .filter((file) => pattern.test(file))
      .map((file) => ({ path: join(DIST, file), uses: usesIn(join(DIST, file)) }))
      .filter(({ uses }) => uses.length > 0);
    expect(importers).not.toEqual([]);
    // In a process of its own, because vitest's loader makes up named exports that Node.js does not provide.
    const options = { input: JSON.stringify(importers), encoding: 'utf8' } as const;
    expect(execFileSync(process.execPath, ['--input-type=module', '--eval', EVALUATE], options)).toBe('');
  });
});
