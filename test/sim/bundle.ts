import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';

/** Provides `require` to the bundled CommonJS modules. */
const REQUIRE = "import * as nodeModule from 'node:module'; const require = nodeModule.createRequire(import.meta.url);";

/**
 * Bundles the simulator worker of `project` into one file in `folder`, and returns its path. The bundle starts much
 * faster than hundreds of modules that each have to be resolved and transformed.
 */
export async function bundleSimulator(project: string, folder: string): Promise<string> {
  const outfile = join(folder, 'simulator.mjs');
  await build({
    entryPoints: [join(project, 'test/sim/worker.ts')],
    outfile,
    bundle: true,
    // Its CommonJS build hides its `require` calls from bundlers.
    alias: { 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' },
    platform: 'node',
    format: 'esm',
    target: 'node20',
    sourcemap: true,
    banner: { js: REQUIRE },
    logLevel: 'error',
  });
  // A node reads its version from package.json.
  if (project !== folder) copyFileSync(join(project, 'package.json'), join(folder, 'package.json'));
  return outfile;
}
