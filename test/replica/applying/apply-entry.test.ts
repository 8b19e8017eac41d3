import { beforeEach, describe, expect, it } from 'vitest';
import { createCheckpointBatch } from '../../../src/kv/operations/batch.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { ENTRY_HEADER_BYTES, encodeLevelPayload, sealEntry } from '../../../src/raft/state/entry.ts';
import { applyEntry } from '../../../src/replica/applying/apply-entry.ts';
import { batchOf, beginSession } from '../support.ts';

describe('applying an entry', () => {
  let machine: StateMachine;

  beforeEach(() => {
    machine = new StateMachine();
    beginSession(machine, 1, 1);
  });

  it('passes the results of its commands to the sink, if there is one', () => {
    const codes: string[] = [];
    const sink = { result: (_: number, code: string) => void codes.push(code) };
    expect(applyEntry(machine, sealEntry(batchOf('a', 'x'), 'data', 1, 2), sink)).toBe('applied');
    expect(applyEntry(machine, sealEntry(batchOf('b', 'x', { sequence: 2 }), 'data', 1, 3))).toBe('applied');
    expect([codes, machine.get('a')?.value, machine.get('b')?.value]).toEqual([['stored'], 'x', 'x']);
  });

  it('returns the outcome of other kinds of entries', () => {
    expect(applyEntry(machine, sealEntry(batchOf('a', 'x', { sequence: 5 }), 'data', 1, 2))).toBe('gap');
    expect(applyEntry(machine, sealEntry(createCheckpointBatch(ENTRY_HEADER_BYTES), 'data', 1, 3))).toBe('checkpoint');
  });

  it('can raise the cluster level', () => {
    const level = machine.level + 1;
    expect(applyEntry(machine, sealEntry(encodeLevelPayload(level), 'level', 1, 2))).toBe('applied');
    expect(machine.level).toBe(level);
  });
});
