import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { bundleSimulator } from '../bundle.ts';
import { root } from '../mutants/patched.ts';
import { CURRENT } from '../release-bundle.ts';
import type { RunResult } from '../run-result.ts';
import { outsideMicrotask } from '../seeds.ts';
import { temporaryFolder } from '../temporary-folder.ts';
import { runSeeds } from '../workers.ts';
import { loadComparison } from './compare.ts';
import { MEAN_COST_RATIO_MAX, meanCostRatios } from './costs.ts';
import { bundleLibraries, REFERENCES } from './releases.ts';
import { showRun } from './show-run.ts';

const HELP = `Compares the client with the released clients, on generated programs.

  npm run sim:clients -- --seeds 1000 [--from N] [--jobs J] [--stop-early]
  npm run sim:clients -- --seed S[,S…]      reruns seeds, and shows the costs of each run

--candidate and --against take "current", versions and commits. --against '' checks only the promises, and
--against current tests for false alarms.

A seed generates a program with its load and faults. Some programs hold thousands of locks, with short TTLs and holders
that wait. A client's connections share its link, or each gets the full bandwidth, unless that is less than a packet
per round trip. The seed fails, and prints the program, if the candidate:

  breaks a promise   such as by returning a wrong value or letting two clients hold a lock
  does not recover   a steady load with bandwidth to spare still fails three timeouts after a spike or outage
  collapses          a rush of locks or transactions halves their goodput, stalls, or costs a held lock
  regresses          a call fails that a release completes within 80% of the timeout, or takes over 500 ms and over
                     twice as long as the release's slowest call (test/sim/comparison/rule.ts)

Over all seeds, the geometric means of the time and byte ratios must not exceed ${MEAN_COST_RATIO_MAX}.`;

const { values: options } = parseArgs({
  options: {
    seeds: { type: 'string', default: '1000' },
    from: { type: 'string', default: '1' },
    jobs: { type: 'string', default: `${availableParallelism()}` },
    seed: { type: 'string' },
    candidate: { type: 'string', default: CURRENT },
    against: { type: 'string', default: REFERENCES.join() },
    'stop-early': { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});
if (options.help) {
  console.log(HELP);
  process.exit(0);
}

const folder = temporaryFolder();
const references = options.against.split(',').filter(Boolean);
const libraries = await bundleLibraries([options.candidate, ...references], folder);
const failedSeeds: number[] = [];
const totals: Record<string, number> = {};

if (options.seed === undefined) await runMany();
else {
  const { runSeed } = loadComparison(libraries, showRun);
  for (const seed of options.seed.split(',')) report(await outsideMicrotask(() => runSeed(Number(seed))));
}
const { seeds = 0, finished = 0, flawless = 0 } = totals;
console.log(
  `${seeds} programs, of which the candidate finished ${finished}, ${flawless} without a failed call; ${failedSeeds.length} findings`,
);
if (failedSeeds.length > 0) {
  const { candidate, against } = options;
  console.log(`replay: npm run sim:clients -- --candidate ${candidate} --against '${against}' --seed ${failedSeeds}`);
}
const areTotalsGood = options.seed !== undefined || judgeTotals();
process.exitCode = failedSeeds.length === 0 && areTotalsGood ? 0 : 1;

function judgeTotals(): boolean {
  const problems: string[] = [];
  for (const name of references) {
    const { time, bytes } = meanCostRatios(name, totals);
    console.log(`mean cost ratio to ${name}: time ${time.toFixed(3)}, bytes ${bytes.toFixed(3)}`);
    if (Math.max(time, bytes) > MEAN_COST_RATIO_MAX)
      problems.push(`a mean cost ratio to ${name} exceeds ${MEAN_COST_RATIO_MAX}`);
  }
  // If no client can complete the programs, the generator is broken, and finding no regression proves nothing.
  if (flawless <= seeds / 3) problems.push('too few programs ran without a failed call');
  for (const problem of problems) console.log(`FAILED: ${problem}`);
  return problems.length === 0;
}

async function runMany(): Promise<void> {
  let next = Number(options.from);
  const end = next + Number(options.seeds);
  const nextSeed = () => (next < end && !(options['stop-early'] && failedSeeds.length > 0) ? next++ : null);
  const simulator = { path: await bundleSimulator(root, folder), kind: 'comparison', libraries } as const;
  await Promise.all(Array.from({ length: Number(options.jobs) }, () => runSeeds(simulator, nextSeed, report)));
}

function report({ seed, violation, counts }: RunResult): void {
  for (const [name, count] of Object.entries({ seeds: 1, ...counts })) totals[name] = (totals[name] ?? 0) + count;
  if (violation === null) return;
  failedSeeds.push(seed);
  console.log(`seed ${seed} FAILED:\n${violation.message.replace(/^/gm, '  ')}\n`);
}
