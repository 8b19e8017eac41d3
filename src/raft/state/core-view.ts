import type { ConfigurationTracker } from './configuration-tracker.ts';
import type { Core, Leadership } from './core.ts';
import type { RaftLog } from './log.ts';
import type { Progress } from './progress.ts';
import type { NodeId } from './types.ts';

/** A read-only view of `Core` for code outside this module, which must change the state only through `Raft.step`. */
export interface CoreView
  extends Readonly<Omit<Core, 'log' | 'configurations' | 'leading' | 'eligibility' | 'votes' | 'effects'>> {
  readonly log: LogView;
  readonly configurations: Readonly<
    Pick<
      ConfigurationTracker,
      'current' | 'newest' | 'committed' | 'isCommitted' | 'entries' | 'possibleMembers' | 'asOf'
    >
  >;
  readonly leading: LeadershipView | null;
  readonly eligibility: Readonly<Core['eligibility']>;
}

type LogView = Readonly<
  Pick<
    RaftLog,
    | 'snapshotIndex'
    | 'snapshotTerm'
    | 'lastIndex'
    | 'lastTerm'
    | 'commitIndex'
    | 'persistedIndex'
    | 'unpersistedBytes'
    | 'firstCachedIndex'
    | 'termAt'
    | 'digestAt'
    | 'cachedEntryAt'
    | 'slice'
  >
>;

export interface LeadershipView extends Readonly<Omit<Leadership, 'progress' | 'reads'>> {
  readonly progress: ReadonlyMap<NodeId, Readonly<Progress>>;
  readonly reads: Readonly<Leadership['reads']>;
}
