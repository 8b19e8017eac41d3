/** Throttles the processes whose ids are its arguments. The timers of a busy benchmark would be too late for that. */
import { throttle } from '../../test/support/slowness.ts';

const restores = process.argv.slice(2).map((pid) => throttle({ pid: () => Number(pid), isRunning: () => true }, 0));
process.on('disconnect', () => {
  for (const restore of restores) restore();
});
process.send?.('started');
