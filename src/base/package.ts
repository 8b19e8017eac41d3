import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { RaftkvError } from './errors.ts';

/**
 * The version of the program, and the commit that it was built from. `scripts/bundle.js` defines them; code that runs
 * without a bundle has none.
 */
declare const RAFTKV_VERSION: string | undefined;
declare const RAFTKV_COMMIT: string | undefined;

/**
 * The path of a file of this package. The package finds itself by its
 * name, because `src`, `build` and `dist` differ in depth.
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

/** Without a bundle: the version in package.json, once it was asked for. */
let cachedVersion: string | null = null;

/** The version in package.json. To find and read that file would take 3 ms of each start. */
export function readVersion(): string {
  if (typeof RAFTKV_VERSION === 'string') return RAFTKV_VERSION;
  cachedVersion ??= String(JSON.parse(readFileSync(packageFile('package.json'), 'utf8')).version);
  return cachedVersion;
}

/** The commit that the program was built from; empty if it is unknown. */
export function readCommit(): string {
  return typeof RAFTKV_COMMIT === 'string' ? RAFTKV_COMMIT : '';
}

/** The version, and the commit if it is known, as in `0.1.0 (1a2b3c4d5e6f)`. */
export function describeVersion(): string {
  const commit = readCommit();
  return commit === '' ? readVersion() : `${readVersion()} (${commit})`;
}
