import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { bundleSimulator } from '../bundle.ts';
import { root } from '../mutants/patched.ts';
import { CURRENT } from '../release-bundle.ts';
import type { RunResult } from '../run-result.ts';
import { outsideMicrotask } from '../seeds.ts';
import { temporaryFolder } from '../temporary-folder.ts';
import { runSeeds } from '../workers.ts';
import { bundleFleetBuilds } from './builds.ts';
import { loadFleets } from './run.ts';

const HELP = `Lets generated fleets of clients and nodes share one lock.

  npm run sim:fleets -- --seeds 1000 [--from N] [--jobs J]
  npm run sim:fleets -- --seed S       reruns a seed, and shows each request and turn

--candidate takes "current", a version or a commit.

Two to ten clients of different kinds, releases and distances take one lock repeatedly. Nodes and clients run the
candidate or the last release. Some clusters are upgraded during the run, and some of those are rolled back.

A client starves if it gets no turn for ten seconds plus three rounds of the others' turns. No client that can queue
may starve. test/sim/fleets/promise.ts leaves out the cases that the manual excludes for polling
(docs/reference/memcached-protocol.md).`;

const { values: options } = parseArgs({
  options: {
    seeds: { type: 'string', default: '1000' },
    from: { type: 'string', default: '1' },
    jobs: { type: 'string', default: `${availableParallelism()}` },
    seed: { type: 'string' },
    candidate: { type: 'string', default: CURRENT },
    help: { type: 'boolean', default: false },
  },
});
if (options.help) {
  console.log(HELP);
  process.exit(0);
}

const folder = temporaryFolder();
const libraries = await bundleFleetBuilds(options.candidate, folder);
const failedSeeds: number[] = [];
const totals: Record<string, number> = {};

if (options.seed === undefined) await runMany();
else report(await outsideMicrotask(() => loadFleets(libraries, console.log).runSeed(Number(options.seed))));
const { seeds = 0, decided = 0, parties = 0 } = totals;
console.log(`${seeds} fleets, ${decided} with a verdict on ${parties} parties; ${failedSeeds.length} findings`);
if (failedSeeds.length > 0)
  console.log(`replay: npm run sim:fleets -- --candidate ${options.candidate} --seed ${failedSeeds[0]}`);
const provesNothing = options.seed === undefined && decided <= seeds / 2;
if (provesNothing) console.log('FAILED: too few fleets have a verdict');
process.exitCode = failedSeeds.length > 0 || provesNothing ? 1 : 0;

async function runMany(): Promise<void> {
  let next = Number(options.from);
  const end = next + Number(options.seeds);
  const simulator = { path: await bundleSimulator(root, folder), kind: 'fleets', libraries } as const;
  const work = () => runSeeds(simulator, () => (next < end ? next++ : null), report);
  await Promise.all(Array.from({ length: Number(options.jobs) }, work));
}

function report({ seed, violation, counts }: RunResult): void {
  for (const [name, count] of Object.entries({ seeds: 1, ...counts })) totals[name] = (totals[name] ?? 0) + count;
  if (violation === null) return;
  failedSeeds.push(seed);
  console.log(`seed ${seed} FAILED:\n${violation.message.replace(/^/gm, '  ')}\n`);
}
