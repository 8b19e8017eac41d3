import { setTimeout as sleep } from 'node:timers/promises';

/**
 * The soak's only deadline. It is long enough that a busy machine does not reach it, and it counts ticks instead of
 * reading a clock, so that a suspended machine does not either.
 */
export const PATIENCE_SECONDS = 180;
const RETRY_MS = 300;

let ticks = 0;
setInterval(() => ticks++, 1000).unref();

/** Returns a function that tells whether the patience for something that starts now has run out. */
export function startWaiting(): () => boolean {
  const deadline = ticks + PATIENCE_SECONDS;
  return () => ticks > deadline;
}

export class NoProgressError extends Error {}

/** Repeats `attempt` until it returns something other than undefined, false or an error. */
export async function eventually<Result>(
  what: string,
  attempt: () => Promise<Result | undefined | false>,
): Promise<Result> {
  const isOverdue = startWaiting();
  let lastError = '';
  for (;;) {
    try {
      const result = await attempt();
      if (result !== undefined && result !== false) return result;
    } catch (error) {
      lastError = `; the last error was ${error}`;
    }
    if (isOverdue()) throw new NoProgressError(`waited ${PATIENCE_SECONDS} seconds for ${what}${lastError}`);
    await sleep(RETRY_MS);
  }
}
