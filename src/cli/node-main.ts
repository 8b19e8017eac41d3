/** Entry point of `raftkv node`. Loads `node-program.ts`, which the build bundles into `node.cjs`. */
import { createRequire } from 'node:module';

const program = createRequire(import.meta.url)('./node.cjs') as typeof import('./node-program.ts');
program.runNodeProgram(process.argv.slice(2)).then(
  (exitCode) => {
    if (exitCode !== null) process.exit(exitCode);
  },
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
