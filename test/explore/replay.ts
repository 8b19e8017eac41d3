/** Runs a saved finding again. */
import { execFileSync } from 'node:child_process';
import { cpSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { loadComparison } from '../sim/comparison/compare.ts';
import { bundleLibraries, CURRENT, REFERENCES } from '../sim/comparison/releases.ts';
import { showRun } from '../sim/comparison/show-run.ts';
import { root } from '../sim/mutants/patched.ts';
import type { RunResult } from '../sim/run-result.ts';
import { outsideMicrotask } from '../sim/seeds.ts';
import { temporaryFolder } from '../sim/temporary-folder.ts';
import { outputOf, runUnitTests } from '../sim/unit-tests.ts';
import { hasCommit, requireCommit } from '../support/releases.ts';
import type { Finding } from './findings.ts';

export interface ReplayOptions {
  /** Whether to test the source that had the problem, instead of the working tree. */
  readonly asFound: boolean;
  /** Whether to print the costs of each run of a program. */
  readonly verbose: boolean;
}

const libraryFolder = temporaryFolder();

/** Returns the problem, or null if it no longer occurs. */
export async function replay(finding: Finding, { asFound, verbose }: ReplayOptions): Promise<string | null> {
  if ((asFound || finding.explorer !== 'clients') && !hasCommit(finding.foundIn))
    return `the commit ${finding.foundIn} is missing. After a rebase, set foundIn to the commit's new hash`;
  if (finding.explorer === 'clients') {
    const { foundIn, against, program } = finding;
    const names = asFound ? [foundIn, ...against] : [CURRENT, ...REFERENCES];
    const comparison = loadComparison(await bundleLibraries(names, libraryFolder), verbose ? showRun : undefined);
    return (await outsideMicrotask(() => comparison.replay(program)))?.message ?? null;
  }
  const project = checkOut(finding.foundIn);
  if (!asFound) {
    rmSync(join(project, 'src'), { recursive: true });
    cpSync(join(root, 'src'), join(project, 'src'), { recursive: true });
  }
  if (finding.explorer !== 'tests') return replaySeed(finding.explorer, finding.seed, project);
  const { totalTests, failures } = await runUnitTests([finding.file], project, finding.seed);
  return failures[0]?.problem ?? (totalTests === 0 ? `${finding.file} has no tests` : null);
}

async function replaySeed(explorer: string, seed: number, project: string): Promise<string | null> {
  const mode = explorer === 'cluster' ? [] : [`--${explorer}`];
  const options = [...mode, '--from', `${seed}`, '--seeds', '1', '--jobs', '1', '--json'];
  const output = await outputOf(['--import', 'tsx', 'test/sim/main.ts', ...options], project);
  if (output === '') return 'its simulator no longer runs with this source. Replace the finding with a test';
  const [failure]: RunResult[] = JSON.parse(output);
  return failure?.violation?.message ?? null;
}

/** Returns a temporary copy of a commit, with this repository's dependencies and build. */
function checkOut(commit: string): string {
  const project = temporaryFolder();
  const archive = join(project, 'source.tar');
  execFileSync('git', ['archive', '--output', archive, requireCommit(commit)], { cwd: root });
  execFileSync('tar', ['-xf', archive], { cwd: project });
  for (const part of ['node_modules', 'dist']) symlinkSync(join(root, part), join(project, part));
  return project;
}
