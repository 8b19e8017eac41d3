import { expect, it } from 'vitest';
import type { Core } from '../../../src/raft/state/core.ts';
import { ReadGate } from '../../../src/replica/reads/read-gate.ts';
import { Expiry } from '../../../src/replica/time/expiry.ts';
import { contextOf, loopOf } from '../support.ts';

/**
 * Sets up a leader that receives a read while an item is due to expire. `transfer` is non-null during a leadership
 * transfer.
 */
function readAtDueItem(transfer: object | null) {
  const leading = { firstIndex: 1, transfer };
  const context = contextOf({ stateMachine: { nextEventMs: () => 1000, appliedIndex: 1 } });
  const inputs: string[] = [];
  const loop = loopOf({ term: 1, leading, log: { lastIndex: 2 } } as Core, { onStep: ({ kind }) => inputs.push(kind) });
  const gate = new ReadGate(context, loop, new Expiry(context, loop, { advance: () => 2000 }));
  gate.expireThenRead(1, { kind: 'read', id: 1 });
  return { leading, gate, inputs };
}

it('passes a read to the core after the clock entry for an expired item', () => {
  expect(readAtDueItem(null).inputs).toEqual(['propose', 'read']);
});

it('holds the read until the leader can append that entry', () => {
  const { leading, gate, inputs } = readAtDueItem({});
  gate.onIterationEnd();
  expect(inputs).toEqual([]);
  leading.transfer = null;
  gate.onIterationEnd();
  gate.onIterationEnd();
  expect(inputs).toEqual(['propose', 'read']);
});
