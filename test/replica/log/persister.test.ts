import { describe, expect, it } from 'vitest';
import { emptyEffects } from '../../../src/raft/state/core.ts';
import { sealEntry } from '../../../src/raft/state/entry.ts';
import type { AppendReply, Effects, HardState, Input, Message } from '../../../src/raft/state/types.ts';
import { decodeHardState, encodeHardState } from '../../../src/replica/log/hard-state.ts';
import { Persister } from '../../../src/replica/log/persister.ts';
import { coreOf } from '../cores.ts';
import { batchOf, contextOf, FakeWal, loopOf } from '../support.ts';

const HARD_STATE: HardState = { term: 3, vote: 2, commitIndex: 4 };

function entry(index: number, term = 3) {
  return sealEntry(batchOf(`key${index}`, 'value'), 'data', term, index);
}

function ack(index: number): AppendReply {
  const rest = { hintIndex: 0, hintTerm: 0, directoryId: 0, cannotVote: false, diskFull: false };
  return { kind: 'appendReply', from: 1, to: 2, term: 3, success: true, index, ...rest };
}

function effects(parts: Partial<Effects>): Effects {
  return { ...emptyEffects(), ...parts };
}

function setUp() {
  const wal = new FakeWal();
  /** The messages sent and the inputs passed to the core, in order. */
  const events: (Message | Input)[] = [];
  const loop = loopOf(coreOf(1), { onStep: (input) => events.push(input) });
  const persister = new Persister(contextOf({ wal }), loop, { send: (message) => events.push(message) });
  return { wal, events, persister };
}

function sentIn(events: readonly (Message | Input)[]): (Message | Input)[] {
  return events.filter(({ kind }) => kind !== 'persisted');
}

describe('the persister', () => {
  it('holds back a message until the data that it depends on is durable', () => {
    const { wal, events, persister } = setUp();
    persister.persist(effects({ append: [entry(1), entry(2)], sendAfterPersist: [ack(2)] }));
    expect(wal.writes[0]).toMatchObject({ hardState: null, firstIndex: 1 });
    expect(events).toEqual([]);
    wal.complete();
    expect(events).toEqual([ack(2), { kind: 'persisted', term: 3, index: 2, hardState: null }]);
  });

  it('delays a message without a write of its own only until earlier writes complete', () => {
    const { wal, events, persister } = setUp();
    persister.persist(effects({ append: [entry(1)] }));
    persister.persist(effects({ append: [entry(2)], sendAfterPersist: [ack(2)] }));
    persister.persist(effects({ sendAfterPersist: [ack(1)] }));
    wal.complete(1);
    expect(sentIn(events)).toEqual([]);
    wal.complete();
    expect(sentIn(events)).toEqual([ack(2), ack(1)]);
    persister.persist(effects({ sendAfterPersist: [ack(2)] }));
    expect(events.at(-1)).toEqual(ack(2));
  });

  it('queues only one response of each kind for the leader, however long a write takes', () => {
    const { wal, events, persister } = setUp();
    const answer = (round: number): Message => {
      return {
        kind: 'heartbeatReply',
        from: 1,
        to: 2,
        term: 3,
        round,
        directoryId: 0,
        cannotVote: false,
        diskFull: false,
      };
    };
    const refusal = { ...ack(0), success: false };
    persister.persist(effects({ append: [entry(1)], sendAfterPersist: [ack(1)] }));
    persister.persist(effects({ sendAfterPersist: [refusal] }));
    for (let round = 1; round <= 100; round++)
      persister.persist(effects({ sendAfterPersist: [ack(1), answer(round)] }));
    wal.complete();
    expect(sentIn(events)).toEqual([refusal, ack(1), answer(100)]);
  });

  it('resets the log to a snapshot and sends nothing until the reset is durable', () => {
    const { wal, events, persister } = setUp();
    const install = { index: 9, term: 2, resetLog: true };
    persister.persist(effects({ install, hardState: HARD_STATE, sendAfterPersist: [ack(9)] }));
    expect(wal.writes[0]).toMatchObject({ reset: { index: 9, term: 2 }, entries: [] });
    expect(events).toEqual([]);
    wal.complete();
    expect(sentIn(events)).toEqual([ack(9)]);
  });

  it('writes the entries of the step that resets the log after the snapshot', () => {
    const { wal, persister } = setUp();
    const install = { index: 9, term: 2, resetLog: true };
    persister.persist(effects({ install, hardState: HARD_STATE, append: [entry(10)] }));
    expect(wal.writes).toMatchObject([{ reset: { index: 9, term: 2 }, firstIndex: 10, entries: [entry(10).bytes] }]);
  });

  it('leaves the log unchanged if it matches the snapshot', () => {
    const { wal, events, persister } = setUp();
    const install = { index: 9, term: 2, resetLog: false };
    persister.persist(effects({ install, sendAfterPersist: [ack(9)] }));
    expect(wal.writes).toEqual([]);
    expect(sentIn(events)).toEqual([ack(9)]);
  });

  it('writes nothing for a step without persistence effects', () => {
    const { wal, events, persister } = setUp();
    persister.persist(effects({}));
    expect(wal.writes).toEqual([]);
    expect(events).toEqual([]);
  });

  it('reports the last term, last index and hard state of each write, in order', () => {
    const { wal, events, persister } = setUp();
    persister.persist(effects({ hardState: HARD_STATE }));
    persister.persist(effects({ append: [entry(1, 2), entry(2)] }));
    wal.complete();
    expect(events).toEqual([
      { kind: 'persisted', term: 0, index: 0, hardState: HARD_STATE },
      { kind: 'persisted', term: 3, index: 2, hardState: null },
    ]);
  });

  it('decodes an encoded hard state and treats anything else as corruption', () => {
    expect(decodeHardState(encodeHardState(HARD_STATE))).toEqual(HARD_STATE);
    expect(() => decodeHardState(Buffer.alloc(8))).toThrow(expect.objectContaining({ code: 'WAL_DAMAGED' }));
  });
});
