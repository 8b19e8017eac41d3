/** Entry point of a `startCluster` node. Loads `child-program.ts`, which the build bundles into `node.cjs`. */
import { createRequire } from 'node:module';

const program = createRequire(import.meta.url)('./node.cjs') as typeof import('./child-program.ts');
program.runChild();
