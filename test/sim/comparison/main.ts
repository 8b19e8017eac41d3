import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { bundleSimulator } from '../bundle.ts';
import { root } from '../mutants/patched.ts';
import type { RunResult } from '../run-result.ts';
import { outsideMicrotask } from '../seeds.ts';
import { temporaryFolder } from '../temporary-folder.ts';
import { runSeeds } from '../workers.ts';
import { loadComparison } from './compare.ts';
import type { Outcome } from './execute.ts';
import { bundleLibrary, CURRENT, RELEASES } from './releases.ts';

/**
 * Compares the client with the released clients, on generated programs.
 *
 * npm run sim:clients -- --seeds 1000 [--from N] [--jobs J] [--stop-early]
 * npm run sim:clients -- --seed S[,S…]      reruns seeds, and shows the costs of each run
 *
 * `--candidate` and `--against` take `current`, versions and commits.
 */
const { values: options } = parseArgs({
  options: {
    seeds: { type: 'string', default: '1000' },
    from: { type: 'string', default: '1' },
    jobs: { type: 'string', default: `${availableParallelism()}` },
    seed: { type: 'string' },
    candidate: { type: 'string', default: CURRENT },
    against: { type: 'string', default: Object.keys(RELEASES).join() },
    'stop-early': { type: 'boolean', default: false },
  },
});

const folder = temporaryFolder();
const libraries: string[] = [];
for (const name of [options.candidate, ...options.against.split(',')])
  libraries.push(await bundleLibrary(name, folder));
const failedSeeds: number[] = [];
let [seedCount, completedCount] = [0, 0];

if (options.seed === undefined) await runMany();
else {
  const { runSeed } = loadComparison(libraries, showRun);
  for (const seed of options.seed.split(',')) report(await outsideMicrotask(() => runSeed(Number(seed))));
}
console.log(
  `${seedCount} programs, of which the candidate completed ${completedCount} comfortably; ${failedSeeds.length} regressions`,
);
if (failedSeeds.length > 0) {
  const { candidate, against } = options;
  console.log(`replay: npm run sim:clients -- --candidate ${candidate} --against ${against} --seed ${failedSeeds}`);
}
// If no client can complete most programs, the generator is broken, and finding no regression proves nothing.
const isConclusive = options.seed !== undefined || completedCount > seedCount / 2;
process.exitCode = failedSeeds.length === 0 && isConclusive ? 0 : 1;

async function runMany(): Promise<void> {
  let next = Number(options.from);
  const end = next + Number(options.seeds);
  const nextSeed = () => (next < end && !(options['stop-early'] && failedSeeds.length > 0) ? next++ : null);
  const simulator = { path: await bundleSimulator(root, folder), kind: 'comparison', libraries } as const;
  await Promise.all(Array.from({ length: Number(options.jobs) }, () => runSeeds(simulator, nextSeed, report)));
}

function report({ seed, violation, counts }: RunResult): void {
  seedCount++;
  completedCount += counts['completed'] ?? 0;
  if (violation === null) return;
  failedSeeds.push(seed);
  console.log(`seed ${seed} FAILED:\n${violation.message.replace(/^/gm, '  ')}\n`);
}

function showRun(name: string, { failure, bytes, flows }: Outcome): void {
  const costs = flows.map(
    ({ calls, totalMs, slowestMs, functionRuns }) =>
      `mean ${Math.round(totalMs / calls)} ms, slowest ${Math.round(slowestMs)} ms, ${functionRuns} function runs`,
  );
  console.log(`${name}: ${failure ?? [`${bytes} bytes`, ...costs].join('; ')}`);
}
