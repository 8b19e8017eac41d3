import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { RaftkvError } from './errors.ts';

/** Locates the files of the raftkv package, and reports its version. */

/**
 * The raftkv version and the commit that it was built from. `scripts/bundle.js` defines them, so they are undefined in
 * unbundled code.
 */
declare const RAFTKV_VERSION: string | undefined;
declare const RAFTKV_COMMIT: string | undefined;

/**
 * Returns the path of a file in the raftkv package. The package is resolved by name, because `src`, `build` and `dist`
 * are at different depths.
 * @throws RaftkvError FILE_MISSING if this code was bundled into an application that runs without the package
 */
export function packageFile(name: string): string {
  try {
    // `import.meta` is empty in an application's CommonJS bundle.
    return join(dirname(createRequire(import.meta.url ?? __filename).resolve('raftkv/package.json')), name);
  } catch (error) {
    throw new RaftkvError(
      'FILE_MISSING',
      `cannot find ${name} of the raftkv package, which an application bundle does not include`,
      'Install raftkv where the bundle runs, and exclude it from the bundle (for esbuild: --external:raftkv).',
      error,
    );
  }
}

/** The version read from package.json. Used only in unbundled code. */
let cachedVersion: string | null = null;

/** Returns the raftkv version. Bundles have it compiled in, which saves reading package.json at every startup. */
export function readVersion(): string {
  if (typeof RAFTKV_VERSION === 'string') return RAFTKV_VERSION;
  cachedVersion ??= String(JSON.parse(readFileSync(packageFile('package.json'), 'utf8')).version);
  return cachedVersion;
}

/** Returns the commit that this binary was built from, or '' if it is unknown. */
export function readCommit(): string {
  return typeof RAFTKV_COMMIT === 'string' ? RAFTKV_COMMIT : '';
}

/** Returns the version, followed by the commit if it is known, as in `0.1.0 (1a2b3c4d5e6f)`. */
export function describeVersion(): string {
  const commit = readCommit();
  return commit === '' ? readVersion() : `${readVersion()} (${commit})`;
}
