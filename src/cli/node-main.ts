/** Entry point of `raftkv node`. Loads `node-program.ts`, which the build bundles into `node.cjs`. */
import { createRequire } from 'node:module';
import { runProcess } from './terminal/standard-streams.ts';

runProcess((args) => {
  const program = createRequire(import.meta.url)('./node.cjs') as typeof import('./node-program.ts');
  return program.runNodeProgram(args);
});
