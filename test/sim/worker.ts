import { setFlagsFromString } from 'node:v8';
import * as applications from './applications/run.ts';
import { loadComparison } from './comparison/compare.ts';
import { loadFleets } from './fleets/run.ts';
import * as retries from './retries/run.ts';
import * as cluster from './run.ts';
import type { RunResult } from './run-result.ts';
import type { Simulator } from './workers.ts';

/** A worker process that runs the seeds it receives, one at a time. */

// Most code runs too rarely here for V8's optimizer to pay off, so use the baseline compiler immediately and optimize
// later than usual.
setFlagsFromString('--always-sparkplug');
// Later releases of Node.js lack this flag, and would print an error.
if (process.versions.node.startsWith('20.')) setFlagsFromString('--interrupt-budget=200000');

const [kind, ...libraries] = process.argv.slice(2);
const SIMULATORS = {
  cluster: () => cluster,
  applications: () => applications,
  retries: () => retries,
  comparison: () => loadComparison(libraries),
  fleets: () => loadFleets(libraries),
};
const { runSeed } = SIMULATORS[kind as Simulator['kind']]();
const send = (result: RunResult) => process.send?.(result);

process.on('message', (seed: number) => {
  // Run outside any promise, because the simulation drains microtasks itself.
  setImmediate(() => send(runSeed(seed)));
});
process.on('disconnect', () => process.exit(0));
