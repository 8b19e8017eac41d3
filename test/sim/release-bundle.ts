import { execFileSync } from 'node:child_process';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import { requireCommit } from '../support/releases.ts';
import { root } from './mutants/patched.ts';
import { temporaryFolder } from './temporary-folder.ts';

/** The name of the working tree, including uncommitted changes. */
export const CURRENT = 'current';

/** Extracts `paths` of a release or commit, or all of it, into a temporary folder. */
export function checkOut(name: string, ...paths: readonly string[]): string {
  const project = temporaryFolder();
  const archive = join(project, 'source.tar');
  execFileSync('git', ['archive', '--output', archive, requireCommit(name), ...paths], { cwd: root });
  execFileSync('tar', ['-xf', archive], { cwd: project });
  return project;
}

/** Bundles today's `entry` with the source of a release, a commit or `CURRENT`. Returns `outfile`. */
export function bundleRelease(name: string, entry: string, outfile: string, workingTree = root): Promise<string> {
  const project = projectOf(name, workingTree);
  if (name !== CURRENT) cpSync(join(root, entry), join(project, entry));
  return bundle(project, entry, outfile);
}

/**
 * Like `bundleRelease`, with the release's own `binary.ts`, because today's may name modules that the release lacks.
 */
export function bundleNode(name: string, outfile: string, workingTree = root): Promise<string> {
  return bundle(projectOf(name, workingTree), 'test/sim/binary.ts', outfile);
}

function projectOf(name: string, workingTree: string): string {
  return name === CURRENT ? workingTree : checkOut(name, 'src', 'test/sim');
}

async function bundle(project: string, entry: string, outfile: string): Promise<string> {
  await build({
    entryPoints: [join(project, entry)],
    nodePaths: [join(root, 'node_modules')],
    outfile,
    bundle: true,
    // Its CommonJS build hides its `require` calls from bundlers.
    alias: { 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' },
    platform: 'node',
    target: 'node20',
    define: { RAFTKV_VERSION: '"0.0.0"' },
    logLevel: 'error',
  });
  return outfile;
}
