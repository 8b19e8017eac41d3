import { expect, it } from 'vitest';
import { type Core, emptyEffects } from '../../../src/raft/state/core.ts';
import type { Effects } from '../../../src/raft/state/types.ts';
import { ReadGate } from '../../../src/replica/reads/read-gate.ts';
import { Expiry } from '../../../src/replica/time/expiry.ts';
import { loopOf, partsOf } from '../support.ts';

/** A leader at which a read has come while an item is due. The core has not taken the entry for that item yet. */
function readAtDueItem() {
  const leading = { firstIndex: 1, transfer: null };
  const parts = partsOf({ stateMachine: { nextEventMs: () => 1000, appliedIndex: 1 } });
  /** The kinds of the inputs, and `turn` for each request for an end of the turn. */
  const events: string[] = [];
  let afterEntry: ((effects: Effects) => void) | undefined;
  const loop = loopOf({ term: 1, leading, log: { lastIndex: 2 } } as Core, {
    enqueue({ kind }, afterwards) {
      events.push(kind);
      afterEntry ??= afterwards;
    },
    scheduleTurn: () => void events.push('turn'),
  });
  const gate = new ReadGate(parts, loop, new Expiry(parts, loop, { now: () => 2000 }));
  gate.expireAndPass(1, { kind: 'read', id: 1 });
  const takeEntry = (proposalRefused: boolean) => afterEntry?.({ ...emptyEffects(), proposalRefused });
  return { leading, gate, events, takeEntry };
}

it('lets a read pass once the entry for an item that is due is in the log', () => {
  const { gate, events, takeEntry } = readAtDueItem();
  expect(events).toEqual(['propose', 'turn']);
  takeEntry(false);
  gate.endTurn();
  expect(events).toEqual(['propose', 'turn', 'read']);
});

it('holds the read if the core refuses that entry, because a handover has come before it', () => {
  const { leading, gate, events, takeEntry } = readAtDueItem();
  Object.assign(leading, { transfer: {} });
  takeEntry(true);
  gate.endTurn();
  expect(events).not.toContain('read');
});
