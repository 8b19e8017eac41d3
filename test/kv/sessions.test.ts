import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { MetaMode } from '../../src/kv/operations/meta.ts';
import { type ApplyOutcome, isMetaOp, Op } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { sampleOf } from '../support/sweep.ts';
import {
  applyTo,
  type BatchFields,
  batchOf,
  type Command,
  clockBatchAt,
  HEADROOM_BYTES,
  metaValue,
  registrationOf,
  START_MS,
} from './harness.ts';

const FIELDS = { timeMs: START_MS, itemBytesMax: 1024, storeBytesMax: 100_000 };
const INCR: readonly Command[] = [{ op: Op.incr, key: 'n', arg: 1n }];

const batch = (proposer: number, sessionId: number, sequence: number, commands = INCR, timeMs = START_MS): Buffer =>
  batchOf(commands, { ...FIELDS, timeMs, proposer, sessionId, sequence } satisfies BatchFields);

interface Counter {
  readonly machine: StateMachine;
  /** Applies an `incr`, and returns the outcome and the value of the counter. */
  readonly send: (proposer: number, sessionId: number, sequence: number) => string;
  readonly register: (proposer: number, incarnation: number, index: number) => ApplyOutcome;
}

function counter(): Counter {
  const machine = new StateMachine();
  applyTo(machine, batch(9, 1, 1, [{ op: Op.set, key: 'n', value: '0' }]));
  return {
    machine,
    send: (...fields) => {
      const results: unknown[] = [];
      const outcome = machine.apply(batch(...fields), HEADROOM_BYTES, 1, {
        result: (...result) => results.push(result),
      });
      expect(results.length).toBe(outcome === 'applied' ? 1 : 0);
      return `${outcome} ${machine.get('n')?.value}`;
    },
    register: (proposer, incarnation, index) =>
      machine.apply(registrationOf(proposer, incarnation, START_MS), HEADROOM_BYTES, index, null),
  };
}

describe('proposer sessions', () => {
  it('apply only the next batch of a session, and skip duplicates and batches after a gap', () => {
    const { machine, send, register } = counter();
    expect(send(1, 5, 2)).toBe('staleSession 0');
    expect(machine.session(1)).toBeUndefined();
    expect(register(1, 77, 5)).toBe('registered');
    expect(machine.session(1)).toEqual({ sessionId: 5, incarnation: 77, lastSequence: 0 });
    expect(send(1, 5, 2)).toBe('gap 0');
    expect(send(1, 5, 1)).toBe('applied 1');
    expect(send(1, 5, 1)).toBe('duplicate 1');
    expect(send(1, 5, 3)).toBe('gap 1');
    expect(send(1, 5, 2)).toBe('applied 2');
    expect(send(1, 5, 1)).toBe('duplicate 2');
    expect(send(1, 5, 3)).toBe('applied 3');
    expect(machine.session(1)).toEqual({ sessionId: 5, incarnation: 77, lastSequence: 3 });
  });

  it('are permanently replaced when another incarnation registers', () => {
    const { machine, send, register } = counter();
    register(1, 77, 5);
    send(1, 5, 1);
    expect(register(1, 78, 9)).toBe('registered');
    expect(send(1, 5, 2)).toBe('staleSession 1');
    expect(send(1, 9, 1)).toBe('applied 2');
    expect(register(1, 77, 12)).toBe('registered');
    expect([send(1, 5, 2), send(1, 9, 2)]).toEqual(['staleSession 2', 'staleSession 2']);
    expect(send(1, 12, 1)).toBe('applied 3');
    expect(machine.session(1)).toEqual({ sessionId: 12, incarnation: 77, lastSequence: 1 });
  });

  it('ignore a duplicate registration', () => {
    const { send, register, machine } = counter();
    register(1, 77, 5);
    send(1, 5, 1);
    expect(register(1, 77, 9)).toBe('duplicate');
    expect(send(1, 5, 2)).toBe('applied 2');
    expect(machine.session(1)?.sessionId).toBe(5);
  });

  it('have separate sequence numbers for each proposer', () => {
    const { machine, send, register } = counter();
    register(1, 77, 1);
    register(2, 77, 2);
    expect(send(1, 1, 1)).toBe('applied 1');
    expect(send(2, 2, 1)).toBe('applied 2');
    expect(send(1, 1, 2)).toBe('applied 3');
    expect([...machine.sessions()].map(([proposer]) => proposer).sort()).toEqual([1, 2, 9]);
  });

  it('advance cluster time even for a skipped batch', () => {
    const { machine } = counter();
    applyTo(machine, batch(1, 1, 1, [{ op: Op.set, key: 'e', value: 'x', exptime: 1 }]));
    expect(applyTo(machine, batch(1, 1, 1, INCR, START_MS + 1000)).outcome).toBe('duplicate');
    expect(machine.get('e')).toBeUndefined();
    expect(machine.timeMs).toBe(START_MS + 1000);
  });

  it('are not involved in a clock batch', () => {
    const { machine } = counter();
    expect(applyTo(machine, clockBatchAt(START_MS + 5))).toEqual({ outcome: 'clock', results: [] });
    expect([...machine.sessions()].length).toBe(1);
    expect(machine.timeMs).toBe(START_MS + 5);
  });
});

describe('replicas', () => {
  const key = fc.constantFrom('a', 'b', 'c', 'd');
  const plainCommand = fc.record({
    op: fc.constantFrom(...Object.values(Op).filter((one) => one <= Op.get)),
    key,
    value: fc.constantFrom('1', '99', 'text', ''),
    flags: fc.nat(3),
    exptime: fc.constantFrom(0, 0, 1, 2, -1),
    arg: fc.constantFrom(0n, 1n, 2n, 5n),
  });
  const meta = fc.record({
    flagBits: fc.nat(1023),
    mode: fc.constantFrom(...Object.values(MetaMode)),
    vivifySeconds: fc.constantFrom(0, 1, 5),
    recacheSeconds: fc.constantFrom(0, 1, 2),
    newCasHigh: fc.constantFrom(0, 0x8000_0000),
    newCasLow: fc.nat(5),
    deltaLow: fc.nat(3),
  });
  const command: fc.Arbitrary<Command> = fc
    .tuple(plainCommand, meta)
    .map(([one, block]) => (!isMetaOp(one.op) ? one : { ...one, value: metaValue(block, one.value) }));
  const step = fc.record({
    proposer: fc.integer({ min: 1, max: 3 }),
    restart: fc.nat(9).map((n) => n === 0),
    passMs: fc.constantFrom(0, 0, 1, 400, 1500),
    commands: fc.array(command, { maxLength: 5 }),
    /** The earlier batches that are resent right after this one. */
    again: fc.array(fc.nat(1000), { maxLength: 3 }),
  });

  it('have the same state after the same batches, no matter how many are duplicated', () => {
    const run = (
      steps: { proposer: number; restart: boolean; passMs: number; commands: Command[]; again: number[] }[],
    ) => {
      const [clean, replayed] = [new StateMachine(), new StateMachine()];
      for (const machine of [clean, replayed]) machine.raiseLevel(highestSupportedLevel());
      const sessions = new Map<number, { sessionId: number; sequence: number }>();
      const sent: ((timeMs: number) => Buffer)[] = [];
      let timeMs = START_MS;
      for (const { proposer, restart, passMs, commands, again } of steps) {
        timeMs += passMs;
        const at = sessions.get(proposer) ?? { sessionId: 1, sequence: 0 };
        const next = restart ? { sessionId: at.sessionId + 1, sequence: 1 } : { ...at, sequence: at.sequence + 1 };
        sessions.set(proposer, next);
        const { sessionId, sequence } = next;
        const encode = (ms: number) => batch(proposer, sessionId, sequence, commands, ms);
        sent.push(encode);
        const results = applyTo(clean, encode(timeMs));
        expect(applyTo(replayed, encode(timeMs))).toEqual(results);
        expect(results.outcome).toBe('applied');
        for (const which of again) {
          const { outcome } = applyTo(replayed, sent[which % sent.length]?.(timeMs) ?? clockBatchAt(timeMs));
          expect(outcome === 'duplicate' || outcome === 'staleSession').toBe(true);
        }
        expect(replayed.hash()).toBe(clean.hash());
        expect(replayed.storeBytes).toBe(clean.storeBytes);
        expect(replayed.nextEventMs()).toBe(clean.nextEventMs());
      }
    };
    fc.assert(fc.property(fc.array(step, { minLength: 1, maxLength: 40 }), run), { numRuns: sampleOf(200) });
  });

  it('have the same digest if they reach the same state in a different order', () => {
    const set = (name: string): Command => ({ op: Op.set, key: name, value: name });
    const machineOf = (...commands: Command[]) => {
      const machine = new StateMachine();
      applyTo(machine, batch(1, 1, 1, commands));
      return machine;
    };
    const one = machineOf(
      set('a'),
      set('b'),
      { op: Op.touch, key: 'a', exptime: 5 },
      { op: Op.touch, key: 'b', exptime: 9 },
    );
    const other = machineOf(
      set('a'),
      set('b'),
      { op: Op.touch, key: 'b', exptime: 9 },
      { op: Op.touch, key: 'a', exptime: 5 },
    );
    expect(one.hash()).toBe(other.hash());
  });

  it('have different digests if their states differ in any way', () => {
    const base: readonly Command[] = [
      { op: Op.set, key: 'k', value: '1' },
      { op: Op.set, key: 'x', value: '1' },
    ];
    const variants: (readonly Command[])[] = [
      [],
      [{ op: Op.set, key: 'k', value: '2' }],
      [{ op: Op.set, key: 'k', value: '1', flags: 1 }],
      [{ op: Op.set, key: 'k', value: '1' }],
      [
        { op: Op.set, key: 'k', value: '1' },
        { op: Op.set, key: 'x', value: '1' },
      ],
      [
        { op: Op.set, key: 'x', value: '1' },
        { op: Op.set, key: 'k', value: '1' },
      ],
      [{ op: Op.touch, key: 'k', exptime: 5 }],
      [{ op: Op.touch, key: 'x', exptime: 5 }],
      [{ op: Op.touch, key: 'k', exptime: 6 }],
      [{ op: Op.delete, key: 'k' }],
      [{ op: Op.flushAll, arg: 9n }],
      [{ op: Op.flushAll, arg: 8n }],
      [{ op: Op.set, key: 'new', value: '1', exptime: -1 }],
    ];
    const hashes = variants.map((commands) => {
      const machine = new StateMachine();
      applyTo(machine, batch(1, 1, 1, [...base, ...commands]));
      return machine.hash();
    });
    const machines = [batch(2, 1, 1, base), batch(1, 2, 1, base), batch(1, 1, 1, base, START_MS + 1)].map((bytes) => {
      const machine = new StateMachine();
      applyTo(machine, bytes);
      return machine.hash();
    });
    const all = [...hashes, ...machines, new StateMachine().hash()];
    expect(new Set(all).size).toBe(all.length);
  });
});
