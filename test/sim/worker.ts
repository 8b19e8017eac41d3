import { setFlagsFromString } from 'node:v8';
import { runSeed } from './run.ts';
import type { RunResult } from './run-result.ts';

/** A process that runs the seeds it is sent, one after the other. */

// Most code runs seldom here, and V8 would take longer to optimize it than to run it. So it is compiled at once, and
// optimized later than usual.
setFlagsFromString('--always-sparkplug');
// Later releases of Node.js lack this flag, and would print an error.
if (process.versions.node.startsWith('20.')) setFlagsFromString('--interrupt-budget=200000');

const send = (result: RunResult) => process.send?.(result);

process.on('message', (seed: number) => {
  // Not from inside a promise: the world drains microtasks itself.
  setImmediate(() => send(runSeed(seed)));
});
process.on('disconnect', () => process.exit(0));
