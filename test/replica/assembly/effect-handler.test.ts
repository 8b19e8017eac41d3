import { beforeEach, describe, expect, it } from 'vitest';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { emptyEffects } from '../../../src/raft/state/core.ts';
import { EffectHandler } from '../../../src/replica/assembly/effect-handler.ts';
import type { ReplicaInput } from '../../../src/replica/node-loop.ts';
import { raftOf } from '../cores.ts';
import { loopOf, partsOf } from '../support.ts';

type Components = ConstructorParameters<typeof EffectHandler>[2];

const INSTALL = { index: 9, term: 2, resetLog: true };

describe('the effects of a step', () => {
  /** What the components were told, in this order. */
  let events: string[];
  let handler: EffectHandler;
  let stateMachine: StateMachine;

  beforeEach(() => {
    events = [];
    const says = (event: string) => () => void events.push(event);
    const components = {
      persister: { persist: says('persist') },
      reads: { answered: says('answer reads') },
      applier: { applyCommitted: says('apply'), install: says('install') },
      other: { snapshotInstalled: says('installed'), entriesApplied: says('applied'), leaderChanged: says('leader') },
    } as unknown as Components;
    stateMachine = new StateMachine();
    const loop = loopOf(raftOf(2).core, {
      enqueue: ({ kind }) => events.push(`input ${kind}`),
      scheduleTurn: says('turn'),
    });
    handler = new EffectHandler(partsOf({ stateMachine, onLeaderChanged() {} }), loop, components);
    handler.carryOut({ kind: 'tick' }, emptyEffects());
    events = [];
  });

  it('tell the components of nothing that is as it was', () => {
    handler.carryOut({ kind: 'tick' }, emptyEffects());
    handler.applyCommitted();
    expect(events).toEqual(['persist', 'answer reads', 'apply']);
  });

  it('install a snapshot before anything is applied, and answer reads after that', () => {
    const configuration = raftOf(2).core.configurations.current;
    const state = new StateMachine();
    const input: ReplicaInput = { kind: 'snapshotReceived', index: 9, term: 2, configuration, logDigest: 0, state };
    handler.carryOut(input, { ...emptyEffects(), install: INSTALL, reads: [{ id: 1, index: 9 }] });
    expect(events).toEqual(['persist', 'install', 'installed', 'answer reads']);
  });

  it('tell the core and the components of applied entries, once', () => {
    stateMachine.appliedIndex = 9;
    handler.applyCommitted();
    handler.applyCommitted();
    expect(events).toEqual(['apply', 'input applied', 'applied', 'turn', 'apply']);
  });

  it('can install no snapshot without its state', () => {
    const carryOut = () => handler.carryOut({ kind: 'tick' }, { ...emptyEffects(), install: INSTALL });
    expect(carryOut).toThrow(expect.objectContaining({ code: 'INVARIANT_BROKEN' }));
    expect(events).not.toContain('apply');
  });
});
