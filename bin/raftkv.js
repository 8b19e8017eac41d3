#!/usr/bin/env node
const { existsSync } = require('node:fs');
const { join } = require('node:path');
const { pathToFileURL } = require('node:url');

// Without a listener, SIGUSR1 opens the Node.js debugger to every local user, so install one before anything loads.
process.on('SIGUSR1', () => {});
const [, , command] = process.argv;
const hasOwnBundle = command === 'node' || command === 'cli';
const program = join(__dirname, '../dist', hasOwnBundle ? `${command}-main.cjs` : 'main.js');
if (!existsSync(program)) {
  console.error(
    'raftkv: this copy is not built, because it was installed from its source without scripts.\n' +
      'Install it again with scripts (npm install --ignore-scripts=false), or run `npm ci && npm run build` in a clone.',
  );
  process.exitCode = 1;
} else if (hasOwnBundle) {
  // `import` would take longer (docs/internals/design/performance.md, "Bundling").
  require(program);
} else {
  import(pathToFileURL(program).href).catch((error) => {
    console.error(error);
    process.exit(1);
  });
}
