import { onAbort, pause } from '../../../base/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { previewValue, RaftkvError } from '../../../base/errors.ts';
import { earliestExpiryMsOf, type Lock } from '../../../coordination/lock.ts';
import type { ChildCommand } from '../../processes/child-command.ts';
import { machineTimeMs, URGENT_GRACE_MS } from '../../processes/process-tree.ts';

/**
 * Stops a command before its lock can expire. The lock's own signal comes too late for a graceful stop. As fractions
 * of the TTL, from when the last successful renewal was sent:
 *
 *   0 ── 0.25 next renewal ── 0.7 SIGTERM ── 0.85 SIGKILL ── 1 earliest expiry
 */

const TERMINATE_FRACTION = 0.7;
/** The rest of the TTL allows for clock drift, and for finding and killing the processes. */
const KILL_FRACTION = 0.85;
/** A lock that took longer to acquire is renewed first, or the command would be stopped right after its start. */
const START_FRACTION_MAX = 0.5;
/** Bounds how late SIGTERM is sent, and how late the watchdog learns of a renewal. */
const CHECK_FRACTION = 0.02;
const LOST_REMEDY =
  'The work may be incomplete. Check it, and run the command again. A larger --ttl outlasts longer outages.';

export class LeaseGuard {
  readonly #held: Lock;
  readonly #key: string;
  readonly #ttlMs: number;
  #hasRunOut = false;

  constructor(held: Lock, key: string, ttlSeconds: number) {
    this.#held = held;
    this.#key = key;
    this.#ttlMs = ttlSeconds * 1000;
  }

  /** Null if the lock has been held throughout. */
  get loss(): RaftkvError | null {
    const { reason } = this.#held.signal;
    if (!this.#hasRunOut && !(reason instanceof Error)) return null;
    const message = reason?.message ?? `the lock ${previewValue(this.#key)} is lost: it could not be renewed in time`;
    return new RaftkvError('LOCK_LOST', message, LOST_REMEDY);
  }

  /** Resolves when there is enough time to start a command, or the lock is lost. */
  async awaitFreshLease(interrupted: AbortSignal): Promise<void> {
    while (this.#msUntil(START_FRACTION_MAX) <= 0 && !this.#held.signal.aborted && !interrupted.aborted)
      await pause(this.#ttlMs * CHECK_FRACTION, interrupted, systemClock);
  }

  /** Settles as `command.run` does. */
  async run(command: ChildCommand): Promise<number> {
    let killAtMs = Number.POSITIVE_INFINITY;
    const check = () => {
      // After a freeze, the watchdog has killed the command, even if a late renewal has succeeded.
      this.#hasRunOut ||= machineTimeMs() >= killAtMs || this.#msUntil(TERMINATE_FRACTION) <= 0;
      killAtMs = machineTimeMs() + this.#msUntil(KILL_FRACTION);
      command.setDeadline(killAtMs);
      if (this.#hasRunOut) command.stop(this.#msUntil(KILL_FRACTION));
    };
    check();
    const timer = setInterval(check, this.#ttlMs * CHECK_FRACTION);
    const unwatch = onAbort(this.#held.signal, () => command.stop(URGENT_GRACE_MS));
    try {
      return await command.run();
    } finally {
      this.#hasRunOut ||= machineTimeMs() >= killAtMs;
      clearInterval(timer);
      unwatch();
    }
  }

  #msUntil(fraction: number): number {
    return earliestExpiryMsOf(this.#held) - (1 - fraction) * this.#ttlMs - systemClock.monotonicMs();
  }
}
