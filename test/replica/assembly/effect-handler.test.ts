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

  beforeEach(() => {
    events = [];
    const says = (event: string) => () => void events.push(event);
    const components = {
      persister: { persist: says('persist') },
      reads: { answered: says('answer reads') },
      applier: { applyCommitted: says('apply'), install: says('install') },
      other: { snapshotInstalled: says('installed'), entriesApplied: says('applied'), leaderChanged: says('leader') },
    } as unknown as Components;
    handler = new EffectHandler(partsOf({ onLeaderChanged() {} }), loopOf(raftOf(2).core), components);
    handler.carryOut({ kind: 'tick' }, emptyEffects());
    events = [];
  });

  it('tell the components of nothing that is as it was', () => {
    handler.carryOut({ kind: 'tick' }, emptyEffects());
    expect(events).toEqual(['persist', 'apply', 'answer reads']);
  });

  it('install a snapshot before anything is applied, and answer reads after that', () => {
    const configuration = raftOf(2).core.configurations.current;
    const state = new StateMachine();
    const input: ReplicaInput = { kind: 'snapshotReceived', index: 9, term: 2, configuration, logDigest: 0, state };
    handler.carryOut(input, { ...emptyEffects(), install: INSTALL, reads: [{ id: 1, index: 9 }] });
    expect(events).toEqual(['persist', 'install', 'installed', 'apply', 'answer reads']);
  });

  it('tell the components of applied entries when the core knows of them', () => {
    handler.carryOut({ kind: 'applied', index: 9 }, emptyEffects());
    expect(events.at(-1)).toBe('applied');
  });

  it('can install no snapshot without its state', () => {
    const carryOut = () => handler.carryOut({ kind: 'tick' }, { ...emptyEffects(), install: INSTALL });
    expect(carryOut).toThrow(expect.objectContaining({ code: 'INVARIANT_BROKEN' }));
    expect(events).not.toContain('apply');
  });
});
