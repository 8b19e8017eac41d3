import { beforeEach, describe, expect, it } from 'vitest';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { emptyEffects } from '../../../src/raft/state/core.ts';
import { EffectHandler } from '../../../src/replica/assembly/effect-handler.ts';
import { raftOf } from '../cores.ts';
import { contextOf, loopOf } from '../support.ts';

type Components = ConstructorParameters<typeof EffectHandler>[2];

const INSTALL = { index: 9, term: 2, resetLog: true };

describe('the effects of a step', () => {
  /** The events that the components received, in order. */
  let events: string[];
  let handler: EffectHandler;
  let stateMachine: StateMachine;

  beforeEach(() => {
    events = [];
    const says = (event: string) => () => void events.push(event);
    const components = {
      persister: { persist: says('persist') },
      reads: { handleReadResults: says('answer reads') },
      applier: { applyCommitted: says('apply') },
      transfers: { afterStep() {} },
      early: { deadlineMs: () => 5 },
      late: { deadlineMs: () => 7 },
      other: {
        onSnapshotInstalled: says('installed'),
        onEntriesApplied: says('applied'),
        onLeaderChanged: says('leader'),
      },
    } as unknown as Components;
    stateMachine = new StateMachine();
    const loop = loopOf(raftOf(2).core, {
      onStep: ({ kind }) => events.push(`input ${kind}`),
      scheduleIterationEnd: says('turn'),
    });
    handler = new EffectHandler(contextOf({ stateMachine, onLeaderChanged() {} }), loop, components);
    handler.notify(emptyEffects());
    events = [];
  });

  it('do not notify the components if nothing has changed', () => {
    handler.notify(emptyEffects());
    handler.applyCommitted();
    expect(events).toEqual(['answer reads', 'apply']);
  });

  it('are persisted without notifying other components', () => {
    handler.sendAndPersist({ ...emptyEffects(), install: INSTALL, reads: [{ id: 1, index: 9 }] });
    expect(events).toEqual(['persist']);
  });

  it('report an installed snapshot before resolving reads', () => {
    handler.notify({ ...emptyEffects(), install: INSTALL, reads: [{ id: 1, index: 9 }] });
    expect(events).toEqual(['installed', 'answer reads']);
  });

  it('report applied entries once to the core and the components', () => {
    stateMachine.appliedIndex = 9;
    handler.applyCommitted();
    handler.applyCommitted();
    expect(events).toEqual(['apply', 'input applied', 'applied', 'turn', 'apply']);
  });

  it('are followed by the earliest component deadline', () => {
    expect(handler.deadlineMs()).toBe(5);
  });
});
