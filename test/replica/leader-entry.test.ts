import { expect, it } from 'vitest';
import { emptyEffects } from '../../src/raft/state/core.ts';
import { LeaderEntryTracker } from '../../src/replica/leader-entry.ts';
import { coreOf } from './cores.ts';
import { contextOf, loopOf } from './support.ts';

/** Sets up an entry that the core either appended at index 7 or rejected. */
function appended(proposalRefused = false) {
  const core = coreOf(1, { term: 3 });
  const context = contextOf();
  const step = () => {
    core.log.lastIndex = 7;
    return { ...emptyEffects(), proposalRefused };
  };
  const entry = new LeaderEntryTracker(context, loopOf(core, { step }));
  entry.append({ kind: 'raiseLevel', level: 5 });
  return { core, state: context.stateMachine, entry };
}

it('is pending until it is applied', () => {
  const { state, entry } = appended();
  state.appliedIndex = 6;
  expect(entry.isPending).toBe(true);
  state.appliedIndex = 7;
  expect(entry.isPending).toBe(false);
});

it('is not pending if the core rejected it', () => {
  expect(appended(true).entry.isPending).toBe(false);
});

it('is not pending in a later term', () => {
  const { core, entry } = appended();
  core.term++;
  expect(entry.isPending).toBe(false);
});
