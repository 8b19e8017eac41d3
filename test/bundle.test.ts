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
          readFileSync(path, 'utf8').replace(/^runProcess/m, 'void ') + '\\nreturn (code) => eval(code);')(createRequire(path), {}, path, dirname(path))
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
    // A statement with several imports may span several lines.
    const start = Math.max(...[';\n', '{\n', '}\n'].map((end) => code.lastIndexOf(end, index)));
    const names = namesUsed(code.slice(start, index), code.slice(index + load.length));
    expect(names, `cannot tell which names ${path} takes from ${load}`).not.toEqual([]);
    return names.map((name) => `(await ${load})${name}`);
  });
}

describe('every lazy import provides the names that its importer uses', () => {
  it.each([
    ['the ES modules', /\.js$/],
    ['the CommonJS library', /(?<!^node|^cli-main)\.cjs$/],
    ['the single file of raftkv cli, lock and status', /^cli-main\.cjs$/],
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

describe('the software bill of materials', () => {
  const readJson = (path: string) => JSON.parse(readFileSync(join(DIST, path), 'utf8'));
  const sbom: { components: { name: string; version: string }[] } = readJson('sbom.cdx.json');
  const locked: Record<string, { version: string; license: string }> = readJson('../package-lock.json').packages;
  /** esbuild names each source file in a comment, except in the pages, which are minified. */
  const IN_PAGES = [
    ...Object.keys(locked).filter((folder) =>
      /\/(@codemirror|@lezer|@marijn|crelt|style-mod|w3c-keyname)\b/.test(folder),
    ),
    'node_modules/diff',
    'node_modules/preact',
    'node_modules/uplot',
    'node_modules/@fontsource-variable/atkinson-hyperlegible-next',
  ];

  it('lists exactly the libraries that the bundles and pages contain, with their locked versions', () => {
    const bundles = files.filter((file) => /\.c?js$/.test(file)).map((file) => readFileSync(join(DIST, file), 'utf8'));
    const folders = bundles.flatMap((code) => code.match(/(?<=^\/\/ )(node_modules\/(@[^/]+\/)?[^/]+\/)+/gm) ?? []);
    const expected = [...IN_PAGES, ...folders.map((folder) => folder.slice(0, -1))].map(
      (folder) => `${folder.replace(/.*node_modules\//, '')} ${locked[folder]?.version}`,
    );
    expect(sbom.components.map(({ name, version }) => `${name} ${version}`).sort()).toEqual(
      [...new Set(expected)].sort(),
    );
  });

  it('gives scanners the package URL and license of a library', () => {
    const { version, license } = locked['node_modules/@pinojs/redact'] ?? {};
    expect(sbom).toMatchObject({ bomFormat: 'CycloneDX', metadata: { component: { name: 'raftkv' } } });
    expect(sbom.components).toContainEqual(
      expect.objectContaining({
        purl: `pkg:npm/%40pinojs/redact@${version}`,
        licenses: [{ license: { id: license } }],
      }),
    );
  });

  it('depends on neither the time nor the registry of the build', () => {
    expect(JSON.stringify(sbom)).not.toMatch(/timestamp|serialNumber|:\/\//);
  });
});

it('the package has no script that npm asks to approve when it installs the tarball', () => {
  const { scripts } = JSON.parse(readFileSync(join(DIST, '../package.json'), 'utf8'));
  expect(['preinstall', 'install', 'postinstall', 'prepare'].filter((name) => name in scripts)).toEqual([]);
});
