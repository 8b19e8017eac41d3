import { join } from 'node:path';
import { bundleRelease } from '../release-bundle.ts';
import { CANDIDATE, CLIENT_RELEASES, NODE_RELEASES } from './fleet.ts';

/** Returns the paths that `loadFleets` takes. `candidate` is a release, a commit or `CURRENT`. */
export function bundleFleetBuilds(candidate: string, folder: string, workingTree?: string): Promise<string[]> {
  const bundle = (entry: string, suffix: string) => (release: string) => {
    const name = release === CANDIDATE ? candidate : release;
    return bundleRelease(name, entry, join(folder, `${release}-${suffix}.cjs`), workingTree);
  };
  return Promise.all([
    ...CLIENT_RELEASES.map(bundle('test/sim/fleets/library.ts', 'client')),
    ...NODE_RELEASES.map(bundle('test/sim/binary.ts', 'node')),
  ]);
}
