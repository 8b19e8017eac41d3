import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { LAST_RELEASE } from '../../support/releases.ts';
import { bundleRelease } from '../release-bundle.ts';

/** The releases that a client must keep up with. The fixed one shows a drift that is too slow to see in one release. */
export const REFERENCES: readonly string[] = [...new Set(['2.0.0', LAST_RELEASE.version])];

/** Returns the path of each client's bundle in `folder`, and creates those that are not there yet. */
export async function bundleLibraries(names: readonly string[], folder: string): Promise<string[]> {
  for (const name of names) if (!existsSync(pathOf(name, folder))) await bundleLibrary(name, folder);
  return names.map((name) => pathOf(name, folder));
}

const pathOf = (name: string, folder: string) => join(folder, `${name}.cjs`);

/** Bundles the client of a release, a commit or `CURRENT` into `folder`, and returns the bundle's path. */
export function bundleLibrary(name: string, folder: string, workingTree?: string): Promise<string> {
  return bundleRelease(name, 'test/sim/comparison/library.ts', pathOf(name, folder), workingTree);
}
