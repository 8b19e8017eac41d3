import { build } from 'esbuild';

/**
 * Bundles a program and its imports into one file, for tests that start it many times. A bundle starts faster than the
 * modules compiled by `tsc`, and much faster than with tsx.
 */
export async function bundleProgram(entryPoint: string, outfile: string): Promise<void> {
  await build({
    entryPoints: [entryPoint],
    outfile,
    bundle: true,
    // Its CommonJS build hides its `require` calls from bundlers.
    alias: { 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' },
    platform: 'node',
    format: 'esm',
    target: 'node20.19',
    // CommonJS dependencies need `require` to load Node.js modules.
    banner: { js: "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);" },
    logLevel: 'warning',
  });
}
