import { join } from 'node:path';
import { LAST_RELEASE } from '../../support/releases.ts';
import { bundleNode, bundleRelease } from '../release-bundle.ts';
import { BUILDS, CANDIDATE } from './fleet.ts';

/** Returns the paths that `loadFleets` takes. `candidate` is a release, a commit or `CURRENT`. */
export function bundleFleetBuilds(candidate: string, folder: string, workingTree?: string): Promise<string[]> {
  const nameOf = (build: string) => (build === CANDIDATE ? candidate : LAST_RELEASE.version);
  const entry = 'test/sim/fleets/library.ts';
  return Promise.all([
    ...BUILDS.map((build) => bundleRelease(nameOf(build), entry, join(folder, `${build}-client.cjs`), workingTree)),
    ...BUILDS.map((build) => bundleNode(nameOf(build), join(folder, `${build}-node.cjs`), workingTree)),
  ]);
}
