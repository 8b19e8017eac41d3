/** Entry point of a `startCluster` node. Loads `child-program.ts`, which the build bundles into `node.cjs`. */
import { join } from 'node:path';
import { requireWithCodeCache } from '../node/code-cache.ts';

const program = requireWithCodeCache(join(import.meta.dirname, 'node.cjs')) as typeof import('./child-program.ts');
program.runChild();
