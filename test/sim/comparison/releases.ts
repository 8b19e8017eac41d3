import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import { releasesFrom, requireCommit } from '../../support/releases.ts';
import { root } from '../mutants/patched.ts';

/** The commits of the releases that a client must keep up with. Earlier ones did not keep the order of calls. */
export const RELEASES: Readonly<Record<string, string>> = Object.fromEntries(
  releasesFrom('0.5.0').map(({ version, commit }) => [version, commit]),
);

/** The name of the working tree, including uncommitted changes. */
export const CURRENT = 'current';

const ENTRY = 'test/sim/comparison/library.ts';

/** Bundles the client of a release, a commit or `CURRENT` into `folder`, and returns the bundle's path. */
export async function bundleLibrary(name: string, folder: string, workingTree = root): Promise<string> {
  const outfile = join(folder, `${name}.cjs`);
  const project = name === CURRENT ? workingTree : join(folder, name);
  if (name !== CURRENT) {
    mkdirSync(project, { recursive: true });
    const archive = join(project, 'source.tar');
    execFileSync('git', ['archive', '--output', archive, requireCommit(name), 'src'], { cwd: root });
    execFileSync('tar', ['-xf', archive], { cwd: project });
    cpSync(join(root, ENTRY), join(project, ENTRY));
  }
  await build({
    entryPoints: [join(project, ENTRY)],
    nodePaths: [join(root, 'node_modules')],
    outfile,
    bundle: true,
    platform: 'node',
    target: 'node20',
    logLevel: 'error',
  });
  return outfile;
}
