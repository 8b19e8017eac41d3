import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { bundleSimulator } from './bundle.ts';
import { writeMixedProject } from './mixed-project.ts';
import { root } from './mutants/patched.ts';
import type { RunResult } from './run-result.ts';
import { Summary } from './summary.ts';
import { temporaryFolder } from './temporary-folder.ts';
import { runSeeds } from './workers.ts';

const HELP = `Runs clusters on simulated disks, networks and clocks, with injected faults.

  npm run sim -- --seeds 1000 [--from N] [--minutes M] [--jobs J]   runs many seeds on all cores
  npm run sim -- --seed S [--trace]                                 reruns one seed, optionally with a trace

  --applications   runs applications that use the client library (test/sim/applications/run.ts)
  --retries        runs HTTP clients that retry with request IDs (test/sim/retries/run.ts)
  --mixed          runs two versions: the current source and the next release (test/releases/next.ts)
  --stop-early     stops at the first failure
  --json           makes the last line machine-readable`;

const { values: options } = parseArgs({
  options: {
    seeds: { type: 'string', default: '1000' },
    from: { type: 'string', default: '1' },
    minutes: { type: 'string', default: '0' },
    jobs: { type: 'string', default: `${availableParallelism()}` },
    seed: { type: 'string' },
    trace: { type: 'boolean', default: false },
    applications: { type: 'boolean', default: false },
    retries: { type: 'boolean', default: false },
    mixed: { type: 'boolean', default: false },
    'stop-early': { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});
if (options.help) {
  console.log(HELP);
  process.exit(0);
}

const PROGRESS_INTERVAL_MS = 5000;
const FAILURES_SHOWN_MAX = 10;
const folder = temporaryFolder();
if (options.mixed) writeMixedProject(folder);
/** The project whose simulator is run. */
const project = options.mixed ? folder : root;

const kind = (['applications', 'retries'] as const).find((each) => options[each]);

if (options.seed === undefined) await runMany();
else {
  const run = pathToFileURL(join(project, 'test/sim', kind ?? '', 'run.ts'));
  const { runSeed } = (await import(run.href)) as typeof import('./run.ts');
  // Run outside any promise, because the simulation drains microtasks itself.
  setImmediate(() => runOne(Number(options.seed), runSeed));
}

function runOne(seed: number, runSeed: typeof import('./run.ts').runSeed): void {
  const result = runSeed(seed, options.trace ? (line) => process.stdout.write(`${line}\n`) : null);
  const { violation, traceHash, simulatedMs } = result;
  const summary = new Summary();
  summary.add(result);
  console.log(summary.text());
  console.log(`seed ${seed}: ${Math.round(simulatedMs)} ms simulated, trace hash ${traceHash}`);
  console.log(violation === null ? 'no invariant violations' : `VIOLATION ${violation.message}`);
  process.exitCode = violation === null ? 0 : 1;
}

async function runMany(): Promise<void> {
  const first = Number(options.from);
  const end = first + Number(options.seeds);
  const startedMs = performance.now();
  const deadlineMs = Number(options.minutes) > 0 ? startedMs + Number(options.minutes) * 60_000 : Infinity;
  const summary = new Summary();
  let next = first;
  const nextSeed = (): number | null => {
    const stop = options['stop-early'] && summary.failures.length > 0;
    return next < end && performance.now() < deadlineMs && !stop ? next++ : null;
  };
  const progress = setInterval(
    () => printStatus(summary.progress(performance.now() - startedMs)),
    PROGRESS_INTERVAL_MS,
  );
  const report = (result: RunResult) => {
    summary.add(result);
    if (result.violation !== null && summary.failures.length <= FAILURES_SHOWN_MAX) showFailure(result);
  };
  const path = await bundleSimulator(project, folder);
  const simulator = { path, kind: kind ?? 'cluster' } as const;
  await Promise.all(Array.from({ length: Number(options.jobs) }, () => runSeeds(simulator, nextSeed, report)));
  clearInterval(progress);
  printStatus(summary.progress(performance.now() - startedMs));
  printStatus(`\n${summary.text()}`);
  if (summary.failures.length > 0) printStatus(`failed seeds: ${summary.failures.map(({ seed }) => seed).join(' ')}`);
  const never = summary.neverInjected();
  if (never.length > 0) printStatus(`planned often, but never injected: ${never.join(', ')}`);
  if (options.json) console.log(JSON.stringify(summary.failures.map(({ seed, violation }) => ({ seed, violation }))));
  process.exitCode = summary.failures.length + never.length === 0 ? 0 : 1;
}

function showFailure({ seed, violation }: RunResult): void {
  const modes = `${options.mixed ? ' --mixed' : ''}${kind === undefined ? '' : ` --${kind}`}`;
  printStatus(`seed ${seed} FAILED: ${violation?.message}\n  replay: npm run sim -- --seed ${seed}${modes} --trace`);
}

function printStatus(text: string): void {
  process.stderr.write(`${text}\n`);
}
