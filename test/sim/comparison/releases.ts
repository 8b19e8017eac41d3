import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import { LAST_RELEASE, requireCommit } from '../../support/releases.ts';
import { root } from '../mutants/patched.ts';

/** The releases that a client must keep up with: the first that promised compatibility, and the latest. */
export const REFERENCES: readonly string[] = ['1.0.0-rc.1', LAST_RELEASE.version];

/** The name of the working tree, including uncommitted changes. */
export const CURRENT = 'current';

const ENTRY = 'test/sim/comparison/library.ts';

/** Returns the path of each client's bundle in `folder`, and creates those that are not there yet. */
export async function bundleLibraries(names: readonly string[], folder: string): Promise<string[]> {
  for (const name of names) if (!existsSync(pathOf(name, folder))) await bundleLibrary(name, folder);
  return names.map((name) => pathOf(name, folder));
}

const pathOf = (name: string, folder: string) => join(folder, `${name}.cjs`);

/** Bundles the client of a release, a commit or `CURRENT` into `folder`, and returns the bundle's path. */
export async function bundleLibrary(name: string, folder: string, workingTree = root): Promise<string> {
  const outfile = pathOf(name, folder);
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
