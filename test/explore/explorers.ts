/** The generators that `npm run explore` runs with fresh seeds. */
import { readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { bundleSimulator } from '../sim/bundle.ts';
import { programOf } from '../sim/comparison/program.ts';
import { bundleLibraries, REFERENCES } from '../sim/comparison/releases.ts';
import { bundleFleetBuilds } from '../sim/fleets/builds.ts';
import { fleetOf } from '../sim/fleets/fleet.ts';
import { writeMixedProject } from '../sim/mixed-project.ts';
import { root } from '../sim/mutants/patched.ts';
import { CURRENT } from '../sim/release-bundle.ts';
import { temporaryFolder } from '../sim/temporary-folder.ts';
import { runUnitTests } from '../sim/unit-tests.ts';
import { runSeeds, type Simulator } from '../sim/workers.ts';
import { Random } from '../support/random.ts';
import { type Finding, withoutPseudocode } from './findings.ts';

export interface Exploration {
  /** The commit that is being explored. */
  readonly foundIn: string;
  /** Returns null when the exploration is over. */
  nextSeed(): number | null;
  /** `check` names what a program or fleet has failed. */
  report(seed: number, finding: Finding, check?: string): void;
}

/** Enough to outweigh the start of vitest, and few enough to end soon after the deadline. */
const TEST_FILES_PER_SEED = 8;

export const EXPLORERS: Readonly<Record<Finding['explorer'], (exploration: Exploration) => Promise<void>>> = {
  cluster: (exploration) => exploreSimulator('cluster', exploration),
  mixed: (exploration) => exploreSimulator('mixed', exploration),
  applications: (exploration) => exploreSimulator('applications', exploration),
  retries: (exploration) => exploreSimulator('retries', exploration),
  clients: exploreClients,
  fleets: exploreFleets,
  tests: exploreTests,
};

async function exploreSimulator(
  explorer: 'cluster' | 'mixed' | 'applications' | 'retries',
  { foundIn, nextSeed, report }: Exploration,
): Promise<void> {
  const folder = temporaryFolder();
  if (explorer === 'mixed') writeMixedProject(folder);
  const path = await bundleSimulator(explorer === 'mixed' ? folder : root, folder);
  await runOnAllCores({ path, kind: explorer === 'mixed' ? 'cluster' : explorer }, nextSeed, (seed, problem) =>
    report(seed, { explorer, problem, foundIn, seed }),
  );
}

async function exploreClients({ foundIn, nextSeed, report }: Exploration): Promise<void> {
  const folder = temporaryFolder();
  const libraries = await bundleLibraries([CURRENT, ...REFERENCES], folder);
  const path = await bundleSimulator(root, folder);
  await runOnAllCores({ path, kind: 'comparison', libraries }, nextSeed, (seed, message, check) => {
    const problem = withoutPseudocode(message);
    report(seed, { explorer: 'clients', problem, foundIn, against: [...REFERENCES], program: programOf(seed) }, check);
  });
}

async function exploreFleets({ foundIn, nextSeed, report }: Exploration): Promise<void> {
  const folder = temporaryFolder();
  const libraries = await bundleFleetBuilds(CURRENT, folder);
  const path = await bundleSimulator(root, folder);
  await runOnAllCores({ path, kind: 'fleets', libraries }, nextSeed, (seed, message, check) =>
    report(seed, { explorer: 'fleets', problem: withoutPseudocode(message), foundIn, fleet: fleetOf(seed) }, check),
  );
}

async function runOnAllCores(
  simulator: Simulator,
  nextSeed: () => number | null,
  onProblem: (seed: number, problem: string, check: string) => void,
): Promise<void> {
  const work = () =>
    runSeeds(
      simulator,
      nextSeed,
      ({ seed, violation }) => violation && onProblem(seed, violation.message, violation.check),
    );
  await Promise.all(Array.from({ length: availableParallelism() }, work));
}

/** Runs the unit tests that generate their input, a few files for each seed. */
async function exploreTests({ foundIn, nextSeed, report }: Exploration): Promise<void> {
  const generated = readdirSync(join(root, 'test'), { recursive: true, encoding: 'utf8' })
    .map((file) => join('test', file))
    .filter((file) => /(?<!\.(long|gate|runtimes))\.test\.ts$/.test(file))
    .filter((file) => /'fast-check'|\/seed\.ts'/.test(readFileSync(join(root, file), 'utf8')))
    .sort();
  for (let seed = nextSeed(); seed !== null; seed = nextSeed()) {
    const random = new Random(seed);
    const files = Array.from({ length: TEST_FILES_PER_SEED }, () => random.pick(generated));
    const { failures } = await runUnitTests(files, root, seed);
    for (const { file, problem } of failures) report(seed, { explorer: 'tests', problem, foundIn, seed, file });
  }
}
