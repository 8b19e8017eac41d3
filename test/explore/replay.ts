/** Runs a saved finding again. */
import { cpSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { loadComparison } from '../sim/comparison/compare.ts';
import { bundleLibraries, bundleLibrary, REFERENCES } from '../sim/comparison/releases.ts';
import { showRun } from '../sim/comparison/show-run.ts';
import { bundleFleetBuilds } from '../sim/fleets/builds.ts';
import { loadFleets } from '../sim/fleets/run.ts';
import { root } from '../sim/mutants/patched.ts';
import { CURRENT, checkOut } from '../sim/release-bundle.ts';
import type { RunResult } from '../sim/run-result.ts';
import { outsideMicrotask } from '../sim/seeds.ts';
import { temporaryFolder } from '../sim/temporary-folder.ts';
import { outputOf, runUnitTests } from '../sim/unit-tests.ts';
import { hasCommit } from '../support/releases.ts';
import type { Finding } from './findings.ts';

interface ReplayOptions {
  /** Whether to test the source that had the problem, instead of the working tree. */
  readonly asFound?: boolean;
  /** Whether to print the costs of each run of a program, or each turn of a fleet. */
  readonly verbose?: boolean;
  /** Reports a program's best-effort weakness only if one of these clients lacks it. */
  readonly baselines?: readonly string[];
  /** A copy of the project, which replaces the working tree. */
  readonly project?: string;
}

const libraryFolder = temporaryFolder();
const fleetBuilds = new Map<string, Promise<string[]>>();

/** Returns the problem, or null if it no longer occurs. */
export async function replay(finding: Finding, options: ReplayOptions): Promise<string | null> {
  const { asFound, verbose, baselines, project: copy } = options;
  if ((asFound || baselines || 'seed' in finding) && !hasCommit(finding.foundIn))
    return `the commit ${finding.foundIn} is missing. After a rebase, set foundIn to the commit's new hash`;
  if (finding.explorer === 'clients') {
    const { foundIn, against, program } = finding;
    const names = asFound ? [foundIn, ...against] : [CURRENT, ...REFERENCES];
    const libraries = await bundleLibraries([...new Set([...names, ...(baselines ?? [])])], libraryFolder);
    if (copy) libraries[0] = await bundleLibrary(CURRENT, temporaryFolder(), copy);
    const comparison = loadComparison(libraries, verbose ? showRun : undefined);
    return (await outsideMicrotask(() => comparison.replay(program, baselines)))?.message ?? null;
  }
  if (finding.explorer === 'fleets') {
    const candidate = asFound ? finding.foundIn : CURRENT;
    const builds = await (copy ? bundleFleetBuilds(CURRENT, temporaryFolder(), copy) : fleetBuildsOf(candidate));
    const { runFleet } = loadFleets(builds, verbose ? console.log : null);
    return (await outsideMicrotask(() => runFleet(finding.fleet))).violation?.message ?? null;
  }
  const project = checkOut(finding.foundIn);
  for (const part of ['node_modules', 'dist']) symlinkSync(join(root, part), join(project, part));
  if (!asFound) {
    rmSync(join(project, 'src'), { recursive: true });
    cpSync(join(copy ?? root, 'src'), join(project, 'src'), { recursive: true });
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

function fleetBuildsOf(candidate: string): Promise<string[]> {
  const builds = fleetBuilds.get(candidate) ?? bundleFleetBuilds(candidate, temporaryFolder());
  fleetBuilds.set(candidate, builds);
  return builds;
}
