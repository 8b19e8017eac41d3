import { join } from 'node:path';
import { LAST_RELEASE } from '../../support/releases.ts';
import { bundleRelease } from '../release-bundle.ts';
import { BUILDS, CANDIDATE } from './fleet.ts';

/** Returns the paths that `loadFleets` takes. `candidate` is a release, a commit or `CURRENT`. */
export function bundleFleetBuilds(candidate: string, folder: string, workingTree?: string): Promise<string[]> {
  const bundle = (entry: string, suffix: string) => (release: string) => {
    const name = release === CANDIDATE ? candidate : LAST_RELEASE.version;
    return bundleRelease(name, entry, join(folder, `${release}-${suffix}.cjs`), workingTree);
  };
  return Promise.all([
    ...BUILDS.map(bundle('test/sim/fleets/library.ts', 'client')),
    ...BUILDS.map(bundle('test/sim/binary.ts', 'node')),
  ]);
}
