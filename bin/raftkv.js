#!/usr/bin/env node
const { exitAsUnsupported, isSupported } = require('./node-version.js');

const [, , command] = process.argv;
if (!isSupported) {
  // Most of `raftkv cli` works from Node.js 18.14 on, so it is refused only when it needs the missing function.
  // biome-ignore lint/style/useNodejsImportProtocol: Node.js 12 does not know the prefix.
  if (command === 'cli' && require('buffer').isUtf8) process.getBuiltinModule = exitAsUnsupported;
  else exitAsUnsupported();
}

const { existsSync } = require('node:fs');
const { join } = require('node:path');
const { pathToFileURL } = require('node:url');

// Without a listener, SIGUSR1 opens the Node.js debugger to every local user, so install one before anything loads.
process.on('SIGUSR1', () => {});
/** The commands that start from a single file. */
const BUNDLES = new Map([
  ['node', 'node-main.cjs'],
  ['cli', 'cli-main.cjs'],
  ['lock', 'cli-main.cjs'],
  ['status', 'cli-main.cjs'],
]);
const program = join(__dirname, '../dist', BUNDLES.get(command) || 'main.js');
if (!existsSync(program)) {
  console.error(
    'raftkv: this copy is not built, because it was installed from its source without scripts.\n' +
      'Install it again with scripts (npm install --ignore-scripts=false), or run `npm ci && npm run build` in a clone.',
  );
  process.exitCode = 1;
} else if (BUNDLES.has(command)) {
  // `import` would take longer (docs/internals/design/performance.md, "Bundling").
  require(program);
} else {
  import(pathToFileURL(program).href).catch((error) => {
    console.error(error);
    process.exit(1);
  });
}
