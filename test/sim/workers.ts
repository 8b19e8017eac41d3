import { type ChildProcess, fork } from 'node:child_process';
import { cpuMs } from '../support/stored-data.ts';
import { failedRun, type RunResult } from './run-result.ts';

/**
 * A seed that uses this much CPU time is stuck in a loop. The slowest need about a minute. Elapsed time says little,
 * because `.ci/run` gives them the lowest priority, which can be 1% of a core.
 */
const SEED_CPU_MS_MAX = 10 * 60_000;
const WATCHDOG_INTERVAL_MS = 10_000;

export interface Simulator {
  /** As returned by `bundleSimulator`. */
  readonly path: string;
  readonly kind: 'cluster' | 'applications' | 'retries' | 'comparison' | 'fleets';
  /** For a comparison, the bundles of the candidate and then of its references. For fleets, see `loadFleets`. */
  readonly libraries?: readonly string[];
}

/**
 * Runs the seeds from `nextSeed` until it returns null, in one worker process at a time. Call once per CPU core.
 */
export async function runSeeds(
  simulator: Simulator,
  nextSeed: () => number | null,
  report: (result: RunResult) => void,
): Promise<void> {
  for (let seed = nextSeed(); seed !== null; ) seed = await runUntilItEnds(simulator, seed, nextSeed, report);
}

/**
 * Runs seeds in one worker. A worker that dies or hangs fails its current seed. Resolves to the seed to continue with.
 */
function runUntilItEnds(
  { path, kind, libraries = [] }: Simulator,
  first: number,
  nextSeed: () => number | null,
  report: (result: RunResult) => void,
): Promise<number | null> {
  return new Promise((resolve, reject) => {
    const worker: ChildProcess = fork(path, [kind, ...libraries], {
      execArgv: ['--enable-source-maps', '--min-semi-space-size=32'],
    });
    let seed: number | null = first;
    let watchdog: NodeJS.Timeout | undefined;
    const give = () => {
      clearInterval(watchdog);
      if (seed === null) {
        worker.disconnect();
        return;
      }
      watchdog = startWatchdog(worker);
      worker.send(seed);
    };
    worker.on('message', (result) => {
      report(result as RunResult);
      seed = nextSeed();
      give();
    });
    worker.on('exit', (code, signal) => {
      clearInterval(watchdog);
      if (signal === 'SIGTERM' || signal === 'SIGINT') {
        reject(new Error('stopped from outside'));
        return;
      }
      if (seed !== null) report(failedRun(seed, 'progress', `the run ended by ${signal ?? `exit code ${code}`}`));
      resolve(seed === null ? null : nextSeed());
    });
    give();
  });
}

function startWatchdog(worker: ChildProcess): NodeJS.Timeout {
  let startMs: number | undefined;
  return setInterval(() => {
    // Without /proc, elapsed time has to do.
    const usedMs = process.platform === 'linux' && worker.pid ? cpuMs(worker.pid) : performance.now();
    startMs ??= usedMs;
    if (usedMs - startMs > SEED_CPU_MS_MAX) worker.kill('SIGKILL');
  }, WATCHDOG_INTERVAL_MS);
}
