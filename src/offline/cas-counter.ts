import { RaftkvError } from '../base/errors.ts';
import { COUNTER_VALUE_MAX } from '../base/uint64.ts';

/**
 * Chooses where the CAS counter starts after a restore or a recovery. CAS values double as fencing tokens, so the
 * counter must start above every value issued so far, including those that the restored state knows nothing about.
 *
 * Two restores of the same backup share nothing but the time of day, so the start depends on the clock alone: it is the
 * current value of a ceiling that rises faster than any cluster issues CAS values. Adding a margin to the restored
 * counter would not work: it starts both restores at the same value. See docs/internals/design/membership.md, "CAS
 * values increase across restores", for the assumptions.
 *
 * The ceiling is `2^48 + 1024t`, with t in Unix milliseconds, and no cluster exceeds it. A new cluster starts at 0, a
 * restored or recovered one at the ceiling, and both count more slowly than the ceiling rises. Release 0.1.0 keeps the
 * restored counter and 0.2.0 starts at `max(counter + 2^40, 1024t)`, so 256 successive restores by those releases also
 * stay below it.
 */

/** How fast the ceiling rises. A million writes per second is far beyond what a cluster sustains. */
const CAS_VALUES_PER_MS_MAX = 1024;
/** More CAS values than a cluster issues between two backups. Version 0.2.0 adds this much with every restore. */
const CAS_VALUES_BETWEEN_BACKUPS_MAX = 2 ** 40;
/** Keeps the ceiling above a counter that has been through up to 256 successive restores by version 0.2.0. */
const CAS_CEILING_OFFSET = 256 * CAS_VALUES_BETWEEN_BACKUPS_MAX;

export interface InitialCasCounter {
  readonly casCounter: number;
  /**
   * The restored counter is above the ceiling, so this clock is slow or the clock of an earlier restore was fast.
   * Values are then only guaranteed to exceed those of the cluster that the state came from.
   */
  readonly isAheadOfClock: boolean;
}

/** @throws RaftkvError CLOCK_WRONG if the clock is so far ahead that the counter would leave no space for writes */
export function chooseInitialCasCounter(restoredCounter: number, wallMs: number): InitialCasCounter {
  const ceiling = CAS_CEILING_OFFSET + Math.floor(wallMs) * CAS_VALUES_PER_MS_MAX;
  if (ceiling > COUNTER_VALUE_MAX) {
    throw new RaftkvError(
      'CLOCK_WRONG',
      `the clock of this machine reads ${new Date(wallMs).toISOString()}, which is too far ahead to derive CAS values from; nothing was written`,
      'Set the clock, then run the command again.',
    );
  }
  const isAheadOfClock = restoredCounter > ceiling;
  return { casCounter: isAheadOfClock ? restoredCounter + CAS_VALUES_BETWEEN_BACKUPS_MAX : ceiling, isAheadOfClock };
}
