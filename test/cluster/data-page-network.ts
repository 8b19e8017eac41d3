import { setTimeout as sleep } from 'node:timers/promises';
import type { Page } from 'playwright-core';

const LATENCY_MS = 150;
const API = /\/(items|locks|transactions|whoami)\?/;

export const WRITES = /\/transactions/;

/** Delays every request of the data page, and lets a test hold some for as long as it needs. */
export async function slowDown(page: Page) {
  const holds = new Map<RegExp, Promise<void>>();
  await page.route(API, async (route) => {
    for (const [pattern, released] of holds) if (pattern.test(route.request().url())) await released;
    await sleep(LATENCY_MS);
    // The page may have abandoned the request, or been closed.
    await route.continue().catch(() => {});
  });
  return {
    /** Returns the function that lets the matching requests continue. */
    hold(pattern: RegExp): () => void {
      let release = () => {};
      holds.set(
        pattern,
        new Promise((resolve) => {
          release = resolve;
        }),
      );
      return release;
    },
  };
}
