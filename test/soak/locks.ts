/** How the client processes hold the lock that they all compete for. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { lockIdOf } from '../../src/base/lock-id.ts';
import type { LockHold } from './checks.ts';

/** Shorter than the longer freezes, so that holders lose their locks. */
export const LOCK_SECONDS = 4;
export const LOCK_WAIT_MS_MAX = 15_000;
const HOLD_MS = 20;

/** Returns null if the lock did not become free in time. */
export type LockHandlers = { holdLock(key: string): Promise<LockHold | null> };

/** Returns the times by the system's monotonic clock, which all processes share. */
export async function workUnderLock(): Promise<Pick<LockHold, 'from' | 'to'>> {
  const nowMicroseconds = () => Number(process.hrtime.bigint() / 1000n);
  const from = nowMicroseconds();
  await sleep(HOLD_MS);
  return { from, to: nowMicroseconds() };
}

interface LockRequests {
  /** Sends one waiting `add`, and returns the token if it has taken the lock. */
  acquire(key: string, value: string, waitedMs: number): Promise<string | null>;
  release(key: string, token: string): Promise<unknown>;
}

/** Follows docs/guides/other-languages.md, "Lock format". */
export function plainLockHandlers({ acquire, release }: LockRequests): LockHandlers {
  return {
    async holdLock(key) {
      const startMs = performance.now();
      for (let waitedMs = 0; waitedMs < LOCK_WAIT_MS_MAX; waitedMs = Math.round(performance.now() - startMs)) {
        const token = await acquire(key, lockIdOf(randomUUID()), waitedMs);
        if (token === null) continue;
        const period = await workUnderLock();
        // The clock decides, or a lock that the cluster has given to someone else too would count as lost.
        const mayHaveExpired = performance.now() - startMs - waitedMs > 0.9 * 1000 * LOCK_SECONDS;
        await release(key, token);
        return { token: Number(token), ...period, wasLost: mayHaveExpired };
      }
      return null;
    },
  };
}
