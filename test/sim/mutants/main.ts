import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { FIXED, readFinding } from '../../explore/findings.ts';
import { replay } from '../../explore/replay.ts';
import { bundleSimulator } from '../bundle.ts';
import { bundleLibrary } from '../comparison/releases.ts';
import { bundleFleetBuilds } from '../fleets/builds.ts';
import { writeMixedProject } from '../mixed-project.ts';
import { CURRENT } from '../release-bundle.ts';
import { temporaryFolder } from '../temporary-folder.ts';
import { runUnitTests } from '../unit-tests.ts';
import { runSeeds } from '../workers.ts';
import { allMutants, changesOf, patched } from './all-mutants.ts';
import type { Mutant } from './mutant.ts';
import { copyProject, root, writeSources } from './patched.ts';
import { typeErrorsIn } from './type-check.ts';

const HELP = `npm run sim:mutants [-- --only name,name] [--sample N] [--seeds 5000] [--from N] [--jobs J]

Plants each bug in a copy of the source, and verifies that the simulator, or the saved finding that the bug names,
detects it. Only a bug in src/raft may name a test instead. An undetected bug means that the simulator lacks a fault or
a check.

The seed that last detected a bug is tried first. Those seeds are only a cache, which Git ignores.`;

const { values: options } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    sample: { type: 'string' },
    seeds: { type: 'string', default: '5000' },
    from: { type: 'string', default: '1' },
    jobs: { type: 'string', default: `${availableParallelism()}` },
    help: { type: 'boolean', default: false },
  },
});
if (options.help) {
  console.log(HELP);
  process.exit(0);
}

interface Finding {
  readonly mutant: Mutant;
  /** How many seeds it took to detect the mutant; null if none did. */
  readonly seeds: number | null;
  /** The simulator seed that detected the mutant, if any. */
  readonly seed?: number;
  /** The check that detected the mutant. Otherwise, why it could not be run, or empty. */
  readonly check: string;
}

const KNOWN_SEEDS_FILE = join(root, 'build/planted-bug-seeds.json');
const knownSeeds: Record<string, number> = existsSync(KNOWN_SEEDS_FILE)
  ? JSON.parse(readFileSync(KNOWN_SEEDS_FILE, 'utf8'))
  : {};

const only = options.only === '' ? null : options.only.split(',');
const named = allMutants.filter(({ name }) => only?.includes(name) ?? true);
const mutants = options.sample === undefined ? named : sampleOf(named, Number(options.sample));
const unknown = only?.filter((name) => !named.some((mutant) => mutant.name === name)) ?? [];
if (unknown.length > 0) throw new Error(`no such planted bug: ${unknown.join(', ')}`);

// Fail early: a mutant that no longer applies to the source must be fixed, not skipped.
for (const mutant of mutants) patched(mutant);
const waiting = [...mutants];
const findings: Finding[] = [];
await requirePassingTests([...new Set(mutants.flatMap(({ test }) => test ?? []))]);
await Promise.all(Array.from({ length: Number(options.jobs) }, work));
report();

/** Chooses by the hash of each name, so that the sample covers many files and rarely changes. */
function sampleOf(all: readonly Mutant[], size: number): Mutant[] {
  if (!(size >= 1)) throw new Error('--sample must be a positive number');
  const rank = ({ name }: Mutant) => createHash('sha256').update(name).digest().readUInt32BE();
  return all.toSorted((one, other) => rank(one) - rank(other)).slice(0, size);
}

/** A test that fails in any copy of the project, such as for lack of a file, would seem to detect every bug. */
async function requirePassingTests(tests: readonly string[]): Promise<void> {
  if (tests.length === 0) return;
  const copy = temporaryFolder();
  copyProject(copy, new Map());
  const { failures } = await runUnitTests(tests, copy);
  if (failures.length > 0) throw new Error(`tests fail without a fault: ${failures.map(({ file }) => file)}`);
}

/** Runs mutants one by one in the same copy of the project. */
async function work(): Promise<void> {
  const copy = temporaryFolder();
  copyProject(copy, new Map());
  const { seeds, check } = await firstViolation(copy, [Number(options.from)]);
  if (seeds !== null) throw new Error(`the source fails without a fault: ${check}`);
  for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
    const finding = await hunt(mutant, copy);
    findings.push(finding);
    if (finding.seed !== undefined) recordSeed(mutant, finding.seed);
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

async function tryOut(mutant: Mutant, folder: string): Promise<Outcome> {
  // The simulator would report the crash on a name that no longer exists as a detection.
  const errors = await typeErrorsIn(
    folder,
    changesOf(mutant).map(({ file }) => file),
  );
  if (errors !== '') throw new Error(`not valid TypeScript:\n${errors}`);
  if (mutant.finding !== undefined) return foundByFinding(mutant.finding, folder);
  return mutant.test === undefined ? firstViolation(folder, seedsFor(mutant), mutant) : foundBy(mutant.test, folder);
}

function seedsFor({ name }: Mutant): number[] {
  const seeds = Array.from({ length: Number(options.seeds) }, (_, i) => Number(options.from) + i);
  const known = knownSeeds[name];
  return known === undefined ? seeds : [...new Set([known, ...seeds])];
}

function recordSeed(mutant: Mutant, seed: number): void {
  knownSeeds[mutant.name] = seed;
  mkdirSync(dirname(KNOWN_SEEDS_FILE), { recursive: true });
  writeFileSync(KNOWN_SEEDS_FILE, JSON.stringify(knownSeeds));
}

/** Runs a unit test to see whether it detects the mutant. A detection counts as one seed. */
async function foundBy(test: string, folder: string): Promise<Outcome> {
  const { failedTests, totalTests } = await runUnitTests([test, '--bail=1'], folder);
  if (totalTests === 0) throw new Error(`${test} has no tests`);
  return failedTests > 0 ? { seeds: 1, check: test } : { seeds: null, check: '' };
}

async function foundByFinding(name: string, project: string): Promise<Outcome> {
  const finding = readFinding(join(FIXED, name));
  if ((await replay(finding, {})) !== null) throw new Error(`${name} fails without a fault`);
  return (await replay(finding, { project })) === null ? { seeds: null, check: '' } : { seeds: 1, check: name };
}

async function firstViolation(folder: string, seeds: readonly number[], mutant?: Mutant): Promise<Outcome> {
  const kinds = ['comparison', 'applications', 'retries', 'fleets'] as const;
  const kind = kinds.find((each) => mutant?.[each]) ?? 'cluster';
  const trees = kind === 'comparison' ? [folder, root] : [];
  const libraries = await (kind === 'fleets'
    ? bundleFleetBuilds(CURRENT, folder, folder)
    : Promise.all(trees.map((tree, i) => bundleLibrary(CURRENT, join(folder, `client${i}`), tree))));
  let tried = 0;
  let found: Outcome | null = null;
  await runSeeds(
    { path: await bundleSimulator(folder, folder), kind, libraries },
    () => (found === null ? (seeds[tried++] ?? null) : null),
    ({ seed, violation }) => {
      if (violation !== null) found = { seeds: tried, seed, check: violation.check };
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
