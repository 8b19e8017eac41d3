import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { bundleSimulator } from '../bundle.ts';
import { writeMixedProject } from '../mixed-project.ts';
import { temporaryFolder } from '../temporary-folder.ts';
import { runSeeds } from '../workers.ts';
import { allMutants, changesOf, patched } from './all-mutants.ts';
import type { Mutant } from './mutant.ts';
import { copyProject, root, writeSources } from './patched.ts';

/**
 * npm run sim:mutants [-- --only name,name] [--seeds 5000] [--from N] [--jobs J]
 *
 * Plants each bug in a copy of the source, and verifies that the simulator, or the unit test that the mutant names,
 * detects it. An undetected bug means that the simulator lacks a fault or a check. The production code is not changed.
 */
const { values: options } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    seeds: { type: 'string', default: '5000' },
    from: { type: 'string', default: '1' },
    jobs: { type: 'string', default: `${availableParallelism()}` },
  },
});

interface Finding {
  readonly mutant: Mutant;
  /** How many seeds it took to detect the mutant; null if none did. */
  readonly seeds: number | null;
  /** The check that detected the mutant. Otherwise, why it could not be run, or empty. */
  readonly check: string;
}

const only = options.only === '' ? null : options.only.split(',');
const mutants = allMutants.filter(({ name }) => only?.includes(name) ?? true);

// Fail early: a mutant that no longer applies to the source must be fixed, not skipped.
for (const mutant of mutants) patched(mutant);
const waiting = [...mutants];
const findings: Finding[] = [];
await Promise.all(Array.from({ length: Number(options.jobs) }, work));
report();

/** Runs mutants one by one in the same copy of the project, so that type checking is incremental. */
async function work(): Promise<void> {
  const copy = temporaryFolder();
  copyProject(copy, new Map());
  const { seeds, check } = await firstViolation(copy, 1);
  if (seeds !== null) throw new Error(`the source fails without a fault: ${check}`);
  for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
    const finding = await hunt(mutant, copy);
    findings.push(finding);
    process.stderr.write(`${line(finding)}\n`);
  }
}

async function hunt(mutant: Mutant, copy: string): Promise<Finding> {
  const files = patched(mutant);
  try {
    const folder = mutant.mixed === undefined ? copy : temporaryFolder();
    if (mutant.mixed === undefined) writeSources(folder, files);
    else writeMixedProject(folder, { [mutant.mixed]: changesOf(mutant) });
    return { mutant, ...(await tryOut(mutant, folder)) };
  } catch (error) {
    return { mutant, seeds: null, check: error instanceof Error ? error.message : String(error) };
  } finally {
    writeSources(copy, new Map([...files.keys()].map((file) => [file, readFileSync(join(root, 'src', file), 'utf8')])));
  }
}

type Outcome = Omit<Finding, 'mutant'>;

async function tryOut({ test }: Mutant, folder: string): Promise<Outcome> {
  await checkTypes(folder);
  return test === undefined ? await firstViolation(folder, Number(options.seeds)) : await foundBy(test, folder);
}

/**
 * Throws if the mutant refers to names that no longer exist. The simulator would report the resulting crash as a
 * detection.
 */
async function checkTypes(folder: string): Promise<void> {
  // A planted bug may leave unreachable or unused code behind.
  const allowed = ['--allowUnreachableCode', 'true', '--noUnusedLocals', 'false', '--noUnusedParameters', 'false'];
  const known = ['--incremental', '--tsBuildInfoFile', 'types.json'];
  const tsc = join(root, 'node_modules/typescript/bin/tsc');
  const output = await outputOf([tsc, '--noEmit', '-p', 'tsconfig.json', ...known, ...allowed], folder);
  if (output !== '') throw new Error(`not valid TypeScript:\n${output}`);
}

/** Runs a unit test to see whether it detects the mutant. A detection counts as one seed. */
async function foundBy(test: string, folder: string): Promise<Outcome> {
  const vitest = join(root, 'node_modules/vitest/vitest.mjs');
  const output = await outputOf([vitest, 'run', '--project', 'unit', test, '--reporter=json'], folder);
  const { numFailedTests, numTotalTests } = JSON.parse(output.slice(output.indexOf('{'))) as TestReport;
  if (numTotalTests === 0) throw new Error(`${test} has no tests`);
  return numFailedTests > 0 ? { seeds: 1, check: test } : { seeds: null, check: '' };
}

interface TestReport {
  readonly numFailedTests: number;
  readonly numTotalTests: number;
}

async function outputOf(args: readonly string[], cwd: string): Promise<string> {
  const child = spawn(process.execPath, args, { cwd, stdio: ['ignore', 'pipe', 'ignore'] });
  let output = '';
  for await (const bytes of child.stdout) output += bytes;
  return output;
}

async function firstViolation(folder: string, seeds: number): Promise<Outcome> {
  const first = Number(options.from);
  const end = first + seeds;
  let next = first;
  let found: Outcome | null = null;
  await runSeeds(
    await bundleSimulator(folder, folder),
    () => (next < end && found === null ? next++ : null),
    ({ seed, violation }) => {
      if (violation !== null) found = { seeds: seed - first + 1, check: violation.check };
    },
  );
  return found ?? { seeds: null, check: '' };
}

function line({ mutant, seeds, check }: Finding): string {
  const missed = check === '' ? 'SURVIVES' : `FAILS: ${check}`;
  return `${mutant.name.padEnd(32)} ${seeds === null ? missed : `${String(seeds).padStart(5)} seeds  ${check}`}`;
}

function report(): void {
  const caught = findings.flatMap(({ seeds }) => (seeds === null ? [] : [seeds])).sort((a, b) => a - b);
  const inOrder = mutants.map((mutant) => findings.find((finding) => finding.mutant === mutant));
  console.log(inOrder.map((finding) => (finding === undefined ? '' : line(finding))).join('\n'));
  const median = caught[Math.floor((caught.length - 1) / 2)];
  console.log(`caught ${caught.length} of ${mutants.length}, median ${median} seeds, most ${caught.at(-1)} seeds`);
  process.exitCode = caught.length === mutants.length ? 0 : 1;
}
