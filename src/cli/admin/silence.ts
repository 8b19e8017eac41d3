import { printError } from '../terminal/output.ts';

/** Notices that a server has stopped responding, so that a command can say what it is waiting for. */

const CHECK_INTERVAL_MS = 1_000;
/** About when an operator starts to wonder. */
export const SILENCE_WARNING_MS = 3_000;

const reportedServers = new Set<string>();

/** Warns only once per server, because a command may connect to it many times. */
export function warnOfSilence(server: string): void {
  if (!reportedServers.has(server)) printError(`raftkv: warning: ${server} is not responding`);
  reportedServers.add(server);
}

/** Keeps reporting for how long `countReceived` has not changed. Returns a stop function. */
export function watchSilence(countReceived: () => number, onSilence: (silentMs: number) => void): () => void {
  let count = countReceived();
  // Counted in ticks, so that a suspended command does not blame the server.
  let silentMs = 0;
  const timer = setInterval(() => {
    silentMs = countReceived() === count ? silentMs + CHECK_INTERVAL_MS : 0;
    count = countReceived();
    if (silentMs > 0) onSilence(silentMs);
  }, CHECK_INTERVAL_MS).unref();
  return () => clearInterval(timer);
}
