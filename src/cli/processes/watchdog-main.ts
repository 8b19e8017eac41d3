import { createInterface } from 'node:readline';
import { systemClock } from '../../base/clock.ts';
import { machineTimeMs, ProcessTree, URGENT_GRACE_MS } from './process-tree.ts';
import type { WatchOrder } from './watchdog.ts';

/**
 * The watchdog process. It stops a command whose supervisor cannot: because it was killed, which closes this process's
 * input, or because it is frozen, and lets the deadline pass. Each line of input replaces the previous order.
 */

// `pkill -f raftkv` and `killall node` must not kill the watchdog together with the supervisor.
process.title = `watchdog ${process.ppid}`;
for (const signal of ['SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGHUP', 'SIGUSR1', 'SIGUSR2']) process.on(signal, () => {});

let order: WatchOrder | null = null;
let cancelDeadline = (): void => {};

function stopCommand(): void {
  cancelDeadline();
  if (order === null) return;
  const killAtMs = Math.min(machineTimeMs() + URGENT_GRACE_MS, order.killAtMs ?? Number.POSITIVE_INFINITY);
  void new ProcessTree(order.tree, order.method).stop({ terminateAtMs: 0, killAtMs });
}

function receive(line: string): void {
  order = JSON.parse(line);
  cancelDeadline();
  if (order?.killAtMs === undefined) return;
  const current = order;
  // After a stall of this process, timers run before the input is read, which may have a later deadline.
  const stopUnlessReplaced = () => setImmediate(() => order === current && stopCommand());
  cancelDeadline = systemClock.after(Math.max(0, order.killAtMs - machineTimeMs()), stopUnlessReplaced);
}

createInterface({ input: process.stdin }).on('line', receive).on('close', stopCommand).on('error', stopCommand);
process.stdout.on('error', () => {}).write('ready\n');
