import { RaftkvError } from '../../base/errors.ts';
import { durationText } from '../../base/format.ts';
import type { TimeOption } from '../../replay/times.ts';
import type { NodeReport } from '../admin/node-status.ts';

/**
 * Relates the user's times to the log's timestamps. If this machine's clock differs from the nodes', durations are
 * counted back from theirs. If the log is ahead of the nodes' clocks, nothing can be measured: cluster time then runs
 * at half speed, and stands still between leaders (docs/internals/design/time.md).
 */

/** Each field is 0 unless it exceeds the tolerance. */
export interface ClockSkew {
  /** The nodes' clocks minus this machine's. */
  readonly offsetMs: number;
  /** How far the log's latest timestamp is ahead of the nodes' clocks. */
  readonly aheadMs: number;
}

export const NO_SKEW: ClockSkew = { offsetMs: 0, aheadMs: 0 };

/** A node reports its clock in whole seconds. */
const RESOLUTION_MS = 1_000;
/** A leader may be a second off without being overruled, and a reported time may be slightly stale. */
const SKEW_MS_MAX = 2_000;

/** Returns the smallest offset that explains a node's `timeMs`, requested at `sinceMs` by this machine's clock. */
export function clockOffsetMs(timeMs: number, sinceMs: number): number {
  const offsetMs = Math.max(timeMs - Date.now(), Math.min(0, timeMs + RESOLUTION_MS - sinceMs));
  return Math.abs(offsetMs) > SKEW_MS_MAX ? offsetMs : 0;
}

export function leadMs(clusterTimeMs: number, nowMs: number): number {
  const aheadMs = clusterTimeMs - nowMs;
  return aheadMs > RESOLUTION_MS + SKEW_MS_MAX ? aheadMs : 0;
}

/** Like cluster time, this follows a majority of the voters, so that one wrong clock has no effect. */
export function measureSkew(reports: readonly NodeReport[], sinceMs: number): ClockSkew {
  const skews = reports.flatMap(({ node, response, serverTimeMs }) =>
    serverTimeMs && response?.replica?.voters.includes(node.id)
      ? [
          {
            offsetMs: clockOffsetMs(serverTimeMs, sinceMs),
            aheadMs: leadMs(response.replica.clusterTimeMs, serverTimeMs),
          },
        ]
      : [],
  );
  const ofMajority = (field: keyof ClockSkew) =>
    skews.map((skew) => skew[field]).sort((a, b) => b - a)[Math.floor(skews.length / 2)] ?? 0;
  return { offsetMs: ofMajority('offsetMs'), aheadMs: ofMajority('aheadMs') };
}

/** Returns the time to compare with the log's timestamps. */
export function resolveTime({ timeMs, isRelative }: TimeOption, { offsetMs }: ClockSkew): number {
  return isRelative ? Math.max(0, timeMs + offsetMs) : timeMs;
}

export function describeLead(aheadMs: number): string {
  return `cluster time is ${durationText(aheadMs / 1000)} ahead of the clocks, probably because they were set back`;
}

export function* skewWarnings({ offsetMs, aheadMs }: ClockSkew): Generator<string> {
  const difference = `${durationText(Math.abs(offsetMs) / 1000)} ${offsetMs > 0 ? 'ahead of' : 'behind'}`;
  if (offsetMs !== 0)
    yield `Warning: the nodes' clocks are ${difference} this machine's. All times and durations refer to theirs.`;
  if (aheadMs > 0) yield `Warning: ${describeLead(aheadMs)}. Recent changes were made earlier than their times say.`;
}

export function clockAheadError({ aheadMs }: ClockSkew, remedy: string): RaftkvError {
  const message = `this time may select the wrong changes: ${describeLead(aheadMs)}; nothing was written`;
  return new RaftkvError('CLOCK_WRONG', message, remedy);
}
