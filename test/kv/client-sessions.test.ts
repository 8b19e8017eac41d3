import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import type { ChangeObserver } from '../../src/kv/changes.ts';
import { createRegistrationBatch, stampBatchTime } from '../../src/kv/operations/batch.ts';
import { BatchBuilder } from '../../src/kv/operations/command-list.ts';
import { Op, type SessionPosition } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { sampleOf } from '../support/sweep.ts';
import { commandOf } from '../support/write-command.ts';
import { describeResult, START_MS, transactionOf } from './harness.ts';
import { drain, load } from './snapshot-harness.ts';

const MINUTE_MS = 60_000;

/** A state machine to which one node proposes commands, each in its own log entry. */
class Store {
  machine = new StateMachine();
  timeMs = START_MS;
  #sequence = 0;

  constructor(level = highestSupportedLevel()) {
    this.machine.apply(createRegistrationBatch(0, 1, 1), 0, 1, null);
    this.machine.raiseLevel(level);
  }

  /** Returns the result code, followed by the number if there is one. */
  run(op: Op, session: SessionPosition | null = null, key = '', value = ''): string {
    const builder = new BatchBuilder(0);
    const command = commandOf(op, key, value, { low: 1 });
    command.session = session;
    builder.add(command);
    const bytes = builder.seal(1, 1, ++this.#sequence, 1024, 1e9);
    stampBatchTime(bytes, 0, this.timeMs);
    let outcome = '';
    this.machine.apply(bytes, 0, this.#sequence, {
      result: (_, code, __, text, detail) => (outcome = `${code} ${describeResult(text, detail)}`.trim()),
    });
    return outcome;
  }

  begin(): SessionPosition {
    const [, sessionId = '', last] = this.run(Op.beginSession).split(' ');
    expect(last).toBe('0');
    return { sessionId: Number(sessionId), epoch: Number(sessionId), number: 0 };
  }

  /** Resumes the session on a new connection. `last` is the last write number that the response reports. */
  resume(session: SessionPosition, next: number): { readonly session: SessionPosition; readonly last: number } {
    const [, epoch, last] = this.run(Op.resumeSession, { ...session, number: next }).split(' ');
    return { session: { ...session, epoch: Number(epoch) }, last: Number(last) };
  }
}

const nth = (session: SessionPosition, number: number): SessionPosition => ({ ...session, number });

describe('a client session', () => {
  it('applies each write once, and returns the cached result for a duplicate', () => {
    const store = new Store();
    const session = store.begin();
    expect(store.run(Op.set, nth(session, 1), 'n', '5')).toBe('stored');
    expect([1, 2, 3].map(() => store.run(Op.incr, nth(session, 2), 'n'))).toEqual(['number 6', 'number 6', 'number 6']);
    expect(store.run(Op.delete, nth(session, 3), 'n')).toBe('deleted');
    expect(store.run(Op.set, null, 'n', 'newer')).toBe('stored');
    // Duplicates have no effect, however late they arrive.
    expect([1, 3].map((number) => store.run(Op.set, nth(session, number), 'n', 'old'))).toEqual(['stored', 'deleted']);
    expect(store.machine.get('n')?.value).toBe('newer');
  });

  it('rejects a write after a gap, and accepts it once the gap is filled', () => {
    const store = new Store();
    const session = store.begin();
    expect(store.run(Op.set, nth(session, 2), 'a', 'x')).toBe('outOfOrder');
    expect(store.run(Op.set, nth(session, 1), 'b', 'x')).toBe('stored');
    expect(store.run(Op.set, nth(session, 2), 'a', 'x')).toBe('stored');
  });

  it('resumes on another connection, and then rejects writes from the old one', () => {
    const store = new Store();
    const before = store.begin();
    store.run(Op.set, nth(before, 1), 'a', 'x');
    const { session, last } = store.resume(before, 1);
    expect(last).toBe(1);
    expect(store.run(Op.delete, nth(before, 2), 'a')).toBe('sessionMoved');
    expect(store.run(Op.set, nth(session, 1), 'a', 'x')).toBe('stored');
    expect(store.run(Op.set, nth(session, 2), 'a', 'y')).toBe('stored');
  });

  it('never applies a write that its client has abandoned', () => {
    const store = new Store();
    const { session, last } = store.resume(store.begin(), 4);
    expect(last).toBe(0);
    expect([1, 3].map((number) => store.run(Op.set, nth(session, number), 'a', 'x'))).toEqual([
      'outOfOrder',
      'outOfOrder',
    ]);
    expect(store.run(Op.set, nth(session, 4), 'a', 'x')).toBe('stored');
  });

  it('cannot be resumed at a write number that would overflow', () => {
    const store = new Store();
    const session = store.begin();
    for (const number of [Number.MAX_SAFE_INTEGER, 1e16])
      expect(store.run(Op.resumeSession, nth(session, number))).toBe('outOfOrder');
    expect(store.run(Op.set, nth(session, 1), 'a', 'x')).toBe('stored');
  });

  it('closes on request or after an idle hour, and no write revives it', () => {
    const store = new Store();
    const [closed, idle] = [store.begin(), store.begin()];
    expect(store.run(Op.endSession, closed)).toBe('ok');
    store.timeMs += 59 * MINUTE_MS;
    expect(store.run(Op.set, nth(idle, 1), 'a', 'x')).toBe('stored');
    store.timeMs += 60 * MINUTE_MS;
    for (const session of [closed, idle, nth(idle, 12345)]) {
      expect(store.run(Op.set, nth(session, 1), 'a', 'y')).toBe('sessionEnded');
      expect(store.run(Op.resumeSession, nth(session, 1))).toBe('sessionEnded');
    }
    expect(store.machine.get('a')?.value).toBe('x');
  });

  it('is rejected at the session limit of level 6, unless an idle session can be evicted', () => {
    const store = new Store(6);
    const sessions = Array.from({ length: 1024 }, () => store.begin());
    expect(store.run(Op.beginSession)).toBe('tooManySessions');
    store.timeMs += 5 * MINUTE_MS;
    const [first, second] = sessions;
    if (first === undefined || second === undefined) throw new Error('there are no sessions');
    store.run(Op.set, nth(first, 1), 'a', 'x');
    store.begin();
    expect(store.run(Op.set, nth(first, 2), 'a', 'x')).toBe('stored');
    expect(store.run(Op.set, nth(second, 1), 'a', 'x')).toBe('sessionEnded');
  });

  it('notifies the change observer once per write', () => {
    const store = new Store();
    const seen: string[] = [];
    store.machine.observer = { onChange: ({ verb, key }) => seen.push(`${verb} ${key}`) } satisfies ChangeObserver;
    const session = store.begin();
    for (const number of [1, 1, 3, 2]) store.run(Op.set, nth(session, number), `k${number}`, 'x');
    expect(seen).toEqual(['set k1', 'set k2']);
  });

  it('stays halted across a snapshot, and keeps its earlier results', () => {
    const store = new Store();
    const session = store.begin();
    store.run(Op.set, nth(session, 1), 'n', '5');
    const [hashBefore, snapshotBefore] = [store.machine.hash(), store.machine.beginSnapshot()];
    const { value } = transactionOf([{ op: Op.guard, key: 'n' }]);
    expect(store.run(Op.transaction, nth(session, 2), '', value)).toBe('notCommitted 1 exists');
    expect(load(drain(snapshotBefore)).hash()).toBe(hashBefore);
    store.machine = load(drain(store.machine.beginSnapshot()));
    for (const number of [2, 3]) expect(store.run(Op.incr, nth(session, number), 'n')).toBe('sessionMoved');
    const resumed = store.resume(session, 1);
    expect(resumed.last).toBe(1);
    const results = [3, 1, 2].map((number) => store.run(Op.incr, nth(resumed.session, number), 'n'));
    expect(results).toEqual(['outOfOrder', 'stored', 'number 6']);
  });

  it('is included in snapshots, with its cached results, and in the digest', () => {
    const step = fc.record({ who: fc.nat(2), number: fc.integer({ min: 1, max: 400 }), resumes: fc.nat(20) });
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), fc.integer({ min: 1, max: 300 }), (steps, first) => {
        const store = new Store();
        const sessions = [store.begin(), store.begin(), store.begin()];
        const [busy] = sessions;
        if (busy === undefined) throw new Error('there are no sessions');
        for (let number = 1; number <= first; number++) store.run(Op.incr, nth(busy, number), 'n');
        const twin = new Store();
        const copyState = () => {
          twin.machine = load(drain(store.machine.beginSnapshot()));
          expect(twin.machine.hash()).toBe(store.machine.hash());
        };
        for (const { who, number, resumes } of steps) {
          const session = sessions[who] ?? busy;
          if (resumes === 0) sessions[who] = store.resume(session, number).session;
          else store.run(Op.set, nth(session, number), 'a', `${number}`);
        }
        copyState();
        const { clients } = { clients: [...sessions] };
        for (const session of clients) {
          const answers = [1, first, first + 1, 400].map((number) => store.run(Op.incr, nth(session, number), 'n'));
          expect(answers.every((answer) => answer !== '')).toBe(true);
        }
      }),
      { numRuns: sampleOf(60) },
    );
  });

  it('treats a transaction as one write, and caches only its overall result', () => {
    const store = new Store();
    const session = store.begin();
    const { value } = transactionOf([{ op: Op.add, key: 'a', value: 'x' }]);
    expect(store.run(Op.transaction, nth(session, 1), '', value)).toBe('committed 2 stored');
    expect(store.run(Op.transaction, nth(session, 2), '', value)).toBe('notCommitted 1 notStored');
    store.run(Op.delete, null, 'a');
    const copies = [1, 2, 1].map((number) => store.run(Op.transaction, nth(session, number), '', value));
    expect(copies).toEqual(['committed 2', 'notCommitted 1 notStored', 'committed 2']);
    store.machine = load(drain(store.machine.beginSnapshot()));
    expect(store.run(Op.transaction, nth(session, 1), '', value)).toBe('committed 2');
    expect(store.machine.get('a')).toBeUndefined();
  });

  it('does not survive a restore into a new cluster', () => {
    const store = new Store();
    const session = store.begin();
    store.machine.resetForNewCluster(1000);
    // The proposer session is gone too, so the node must register again.
    store.machine.apply(createRegistrationBatch(0, 1, 2), 0, 1, null);
    const next = new Store();
    next.machine = store.machine;
    expect(next.run(Op.set, nth(session, 1), 'a', 'x')).toBe('sessionEnded');
  });
});
