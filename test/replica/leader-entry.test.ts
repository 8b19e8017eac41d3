import { expect, it } from 'vitest';
import { emptyEffects } from '../../src/raft/state/core.ts';
import type { Effects } from '../../src/raft/state/types.ts';
import { LeaderEntry } from '../../src/replica/leader-entry.ts';
import { coreOf } from './cores.ts';
import { loopOf, partsOf } from './support.ts';

/** An entry whose input waits until `take` is called. */
function waitingEntry() {
  const core = coreOf(1, { term: 3 });
  const parts = partsOf();
  let afterwards: ((effects: Effects) => void) | undefined;
  const entry = new LeaderEntry(
    parts,
    loopOf(core, {
      enqueue: (_, given) => {
        afterwards = given;
      },
    }),
  );
  entry.append({ kind: 'raiseLevel', level: 5 });
  const take = (proposalRefused: boolean) => afterwards?.({ ...emptyEffects(), proposalRefused });
  return { core, state: parts.stateMachine, entry, take };
}

it('is on its way from its input until it is applied, also if other entries come before it', () => {
  const { core, state, entry, take } = waitingEntry();
  expect(entry.isOnItsWay).toBe(true);
  core.log.lastIndex = 7;
  take(false);
  state.appliedIndex = 6;
  expect(entry.isOnItsWay).toBe(true);
  state.appliedIndex = 7;
  expect(entry.isOnItsWay).toBe(false);
});

it('is not on its way if the core has refused it', () => {
  const { core, entry, take } = waitingEntry();
  core.log.lastIndex = 7;
  take(true);
  expect(entry.isOnItsWay).toBe(false);
});

it('is not on its way in a later term', () => {
  const { core, entry } = waitingEntry();
  core.term++;
  expect(entry.isOnItsWay).toBe(false);
});
