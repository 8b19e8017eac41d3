import { RaftkvError } from '../../base/errors.ts';
import type { NodeId } from '../../raft/state/types.ts';
import { type Sample, SKEW_MS_MAX } from './peer-clocks.ts';

interface WrongClock {
  readonly peer: NodeId;
  readonly aheadMs: number;
  readonly error: RaftkvError;
}

/**
 * The clocks that differ from the one that the cluster goes by, `used`. If no majority of the voters agrees with that
 * one, it may be the wrong one itself, so the message names both nodes.
 */
export function findWrongClocks(samples: ReadonlyMap<NodeId, Sample>, used: Sample, voters: number): WrongClock[] {
  const clocks = [...samples].map(([peer, { offsetMs }]) => ({ peer, aheadMs: Math.round(offsetMs - used.offsetMs) }));
  const wrong = clocks.filter(({ aheadMs }) => Math.abs(aheadMs) > SKEW_MS_MAX);
  const others =
    2 * (clocks.length - wrong.length) > voters
      ? 'those of a majority'
      : `that of node ${clocks.find(({ aheadMs }) => aheadMs === 0)?.peer}; either may be wrong`;
  return wrong.map(({ peer, aheadMs }) => {
    const seconds = (Math.abs(aheadMs) / 1000).toFixed(1);
    const error = new RaftkvError(
      'CLOCK_WRONG',
      `the clock of node ${peer} is ${seconds} s ${aheadMs > 0 ? 'ahead of' : 'behind'} ${others}`,
      'Synchronize the clocks, for example with NTP. The times at which items expire do not depend on this clock alone.',
    );
    return { peer, aheadMs, error };
  });
}
