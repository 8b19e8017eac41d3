import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import nodeVersion from '../bin/node-version.js';
import { bundledPackages, licensesOf, sbomOf } from './bundled-packages.js';
import { buildDataPage, buildLessons, buildPage } from './page.js';

/**
 * Bundles the modules in `build/` and their dependencies into a few files, because Node.js takes longer to resolve and
 * open hundreds of modules than to compile them. Code that a command imports lazily stays in a separate chunk.
 *
 * `raftkv cli`, `lock` and `status` share a single file, because scripts call them in loops. That enlarges the package,
 * but loading fewer chunks gains only about half as much. Each further command in that file would slow these down. The
 * compile cache adds little, is missing in Node.js 20, and needs a directory that no other user can write.
 */
const [, , OUT] = process.argv;
const manifest = JSON.parse(readFileSync('package.json', 'utf8'));
const { version, peerDependencies, exports } = manifest;

/**
 * Writes a `.cjs` file next to each of `entries` and each chunk that they load, for loaders that cannot `require` an ES
 * module, such as Jest. Node.js and bundlers get the ES modules for `require` too (the conditions `module-sync` and
 * `module` in package.json), so that an application has one copy of each class.
 *
 * esbuild splits only ES modules into chunks. Converting those one by one keeps the entries sharing their classes, and
 * the server unloaded until it is needed.
 */
async function convertToCommonJs(entries) {
  const files = new Set(entries);
  for (const file of files)
    for (const { path, external } of metafile.outputs[file].imports) if (!external) files.add(path);
  const keepImports = ({ kind, path }) =>
    kind === 'entry-point' ? undefined : { path: path.replace(/^(\..*)\.js$/, '$1.cjs'), external: true };
  await build({
    ...options,
    entryPoints: [...files],
    outbase: OUT,
    outExtension: { '.js': '.cjs' },
    splitting: false,
    format: 'cjs',
    banner: {},
    define: { 'import.meta.url': '__filename' },
    // Jest has no `import()` without a flag.
    supported: { 'dynamic-import': false },
    plugins: [{ name: 'keep-imports', setup: ({ onResolve }) => onResolve({ filter: /./ }, keepImports) }],
  });
}

/**
 * V8 keeps a program's source in memory, and needs two bytes per character if a single one is outside Latin-1. esbuild
 * escapes such characters except in comments and regular expressions, where an escape is valid too.
 */
function escapeNonAscii(file) {
  const toEscape = (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  writeFileSync(file, readFileSync(file, 'utf8').replace(/[\u0080-\uffff]/g, toEscape));
}

/** For applications, which load the library without the command's check. Any chunk may be the first to run. */
const CHECK_NODE_VERSION = `if (!process.getBuiltinModule) throw new Error(\`raftkv cannot run on Node.js \${process.versions.node}. ${nodeVersion.REQUIREMENT}\`);`;

/** jsonc-parser's formatter is unused, but would fill its tables at every start. */
const withoutJsonFormatter = {
  name: 'without-json-formatter',
  setup: ({ onResolve }) =>
    onResolve({ filter: /^\.\/impl\/(format|edit)$/ }, ({ path, resolveDir }) =>
      resolveDir.includes('jsonc-parser') ? { path: join(resolveDir, `${path}.js`), sideEffects: false } : undefined,
    ),
};

/**
 * Loads these built-in modules when one of their exports is first used. Each takes milliseconds to load, and most runs
 * of a command use few of them. The proxy is a prototype, because esbuild copies a module's own properties at once.
 */
const withLazyBuiltins = {
  name: 'with-lazy-builtins',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^node:(child_process|crypto|dns|tls|zlib)$/ }, ({ path, namespace }) =>
      namespace === 'lazy' ? { path, external: true } : { path, namespace: 'lazy' },
    );
    onLoad({ filter: /./, namespace: 'lazy' }, ({ path }) => ({
      contents: `let loaded;
        const get = (_, name) => (name === '__esModule' ? undefined : (loaded ??= require('${path}'))[name]);
        module.exports = Object.create(new Proxy({}, { get }));`,
    }));
  },
};

const options = {
  outdir: OUT,
  bundle: true,
  splitting: true,
  // Peer dependencies are provided by the application.
  external: Object.keys(peerDependencies),
  // Its CommonJS build hides its `require` calls from bundlers.
  alias: { 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' },
  plugins: [withoutJsonFormatter],
  platform: 'node',
  format: 'esm',
  target: 'node20.19',
  define: { RAFTKV_VERSION: JSON.stringify(version), RAFTKV_COMMIT: JSON.stringify(process.env.RAFTKV_COMMIT ?? '') },
  // Bundled CommonJS packages load built-in modules with it, so any base path will do. `import.meta.url` would be
  // undefined after an application has bundled these files as CommonJS. Without /proc, `process.execPath`
  // can be relative.
  banner: { js: `${CHECK_NODE_VERSION}\nconst require = process.getBuiltinModule('node:module').createRequire('/');` },
  metafile: true,
  // For debuggers and `npm run profile` in a clone. The package has no `src`, so package.json leaves the maps out.
  sourcemap: 'linked',
  sourcesContent: false,
  logLevel: 'warning',
};
const adapters = Object.values(exports).flatMap((entry) => /adapters\/[\w-]+(?=\.js$)/.exec(entry.default) ?? []);
const { metafile } = await build({
  ...options,
  entryPoints: {
    main: 'build/cli/main.js',
    library: 'build/library/main.js',
    ...Object.fromEntries(adapters.map((name) => [name, `build/${name}.js`])),
  },
});
await convertToCommonJs(['library', ...adapters].map((name) => `${OUT}/${name}.js`));
const commonJs = {
  ...options,
  splitting: false,
  format: 'cjs',
  // Modules are strict. `Buffer` is an accessor of the global object, which V8 would call at each use.
  banner: { js: "'use strict'; const { Buffer } = globalThis;" },
  define: { ...options.define, 'import.meta.url': '__filename', 'import.meta.dirname': '__dirname' },
  // `import()` would start the ES module loader, which these programs do not otherwise need.
  supported: { 'dynamic-import': false },
};
// A node runs from a single file, which `require` loads faster than `import`. esbuild wraps every module that is
// reached through `import()` in a function, so its constants and classes become variables that V8 must load and check
// on each use. The hot path must therefore be imported statically (src/cli/node-program.ts).
const node = await build({
  ...commonJs,
  stdin: {
    contents: "export * from './cli/node-program.js'; export * from './library/child-program.js';",
    resolveDir: 'build',
  },
  outdir: undefined,
  outfile: `${OUT}/node.cjs`,
});
escapeNonAscii(`${OUT}/node.cjs`);
const launchers = await build({
  ...commonJs,
  plugins: [...options.plugins, withLazyBuiltins],
  outExtension: { '.js': '.cjs' },
  entryPoints: {
    'cli-main': 'build/cli/cli-main.js',
    'node-main': 'build/cli/node-main.js',
    'child-main': 'build/library/child-main.js',
    'watchdog-main': 'build/cli/processes/watchdog-main.js',
  },
});
escapeNonAscii(`${OUT}/cli-main.cjs`);
const pages = [
  await buildPage(`${OUT}/page.html`),
  await buildDataPage(`${OUT}/data.html`),
  await buildLessons(`${OUT}/learn.html`),
];

const programs = [metafile, node.metafile, launchers.metafile].map(({ inputs }) => Object.keys(inputs));
const packages = bundledPackages([...programs, ...pages].flat());
writeFileSync(`${OUT}/licenses.txt`, licensesOf(packages));
writeFileSync(`${OUT}/sbom.cdx.json`, `${JSON.stringify(sbomOf(manifest, packages), null, 2)}\n`);

// The man page is generated from the CLI itself.
writeFileSync(`${OUT}/raftkv.1`, execFileSync(process.execPath, [`${OUT}/main.js`, 'man']));
