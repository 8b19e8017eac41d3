#!/usr/bin/env node
const { existsSync } = require('node:fs');
const { join } = require('node:path');

// Without a listener, SIGUSR1 opens the Node.js debugger to every local user, so install one before anything loads.
process.on('SIGUSR1', () => {});
const isNode = process.argv[2] === 'node';
const program = join(__dirname, '../dist', isNode ? 'node-main.cjs' : 'main.cjs');
if (!existsSync(program)) {
  console.error(
    'raftkv: this copy is not built, because it was installed from its source without scripts.\n' +
      'Install it again with scripts (npm install --ignore-scripts=false), or run `npm ci && npm run build` in a clone.',
  );
  process.exitCode = 1;
} else {
  // `import` would take longer (docs/internals/design/performance.md, "Bundling").
  require(program);
}
