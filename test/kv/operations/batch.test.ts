import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { RaftkvError } from '../../../src/base/errors.ts';
import { FIRST_LEVEL } from '../../../src/base/versions.ts';
import {
  BATCH_HEADER_BYTES,
  COMMAND_HEADER_BYTES,
  createClockBatch,
  createRegistrationBatch,
  INCARNATION_LIMIT,
  readBatchHeader,
  setBatchSession,
  stampBatchTime,
} from '../../../src/kv/operations/batch.ts';
import { validateBatch } from '../../../src/kv/operations/batch-validation.ts';
import { BatchBuilder } from '../../../src/kv/operations/command-list.ts';
import { CommandReader } from '../../../src/kv/operations/command-reader.ts';
import { Op, opTraits } from '../../../src/kv/operations/operations.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import {
  addTo,
  type BatchFields,
  batchOf,
  type Command,
  Driver,
  HEADROOM_BYTES,
  metaValue,
  START_MS,
  transactionOf,
} from '../harness.ts';

const FIELDS: BatchFields = {
  timeMs: START_MS,
  proposer: 3,
  sessionId: 7,
  sequence: 9,
  itemBytesMax: 1024 * 1024,
  storeBytesMax: 2 ** 40,
};

type PlainCommand = Required<Omit<Command, 'author' | 'session' | 'request'>>;

const latin1 = (constraints: { minLength?: number; maxLength: number }) =>
  fc.uint8Array(constraints).map((bytes) => Buffer.from(bytes).toString('latin1'));
const command: fc.Arbitrary<PlainCommand> = fc
  .record({
    op: fc.constantFrom(...Object.values(Op).filter((one) => one < Op.inSession)),
    key: latin1({ minLength: 1, maxLength: 250 }),
    value: latin1({ maxLength: 400 }),
    flags: fc.integer({ min: 0, max: 0xffff_ffff }),
    exptime: fc.oneof(fc.constant(0), fc.maxSafeInteger()),
    arg: fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
  })
  .map((one) => (one.op <= Op.flushAll ? one : { ...one, value: metaValue({ flagBits: 5 }, one.value) }));

function commandsIn(bytes: Buffer, offset: number): PlainCommand[] {
  const reader = new CommandReader();
  const commands: PlainCommand[] = [];
  let at = offset + BATCH_HEADER_BYTES;
  while (at < bytes.length) {
    at = reader.read(bytes, at);
    const arg = (BigInt(reader.argHigh) << 32n) | BigInt(reader.argLow);
    const { op, flags, exptimeSeconds: exptime } = reader;
    commands.push({
      op,
      key: reader.key(bytes),
      value: bytes.toString('latin1', reader.valueStart, at),
      flags,
      exptime,
      arg,
    });
  }
  return commands;
}

const codeOf = (act: () => unknown): string => {
  try {
    act();
  } catch (error) {
    if (error instanceof RaftkvError) return error.code;
    throw error;
  }
  return 'none';
};

describe('a batch', () => {
  it('decodes to the commands that it was built from', () => {
    const roundTrip = (commands: PlainCommand[]) => {
      const bytes = batchOf(commands, FIELDS);
      const level = Math.max(FIRST_LEVEL, ...commands.map(({ op }) => opTraits(op).level));
      expect(validateBatch(bytes, HEADROOM_BYTES)).toEqual({ ...FIELDS, count: commands.length, level });
      expect(commandsIn(bytes, HEADROOM_BYTES)).toEqual(commands);
    };
    fc.assert(fc.property(fc.array(command, { maxLength: 20 }), roundTrip), { numRuns: 200 });
  });

  it('has the documented layout', () => {
    const bytes = batchOf(
      [{ op: Op.cas, key: 'k', value: 'vw', flags: 5, exptime: -1, arg: (6n << 32n) | 7n }],
      FIELDS,
    );
    const expected = Buffer.alloc(HEADROOM_BYTES + 44 + 28 + 3);
    const header = expected.subarray(HEADROOM_BYTES);
    header.writeDoubleLE(START_MS, 0);
    header.writeBigUInt64LE(7n, 8);
    header.writeBigUInt64LE(9n, 16);
    header.writeUInt32LE(3, 24);
    header.writeUInt32LE(1, 28);
    header.writeDoubleLE(2 ** 40, 32);
    header.writeUInt32LE(1024 * 1024, 40);
    const command = header.subarray(44);
    command.set([6, 1, 0, 0]);
    command.writeUInt32LE(5, 4);
    command.writeDoubleLE(-1, 8);
    command.writeUInt32LE(2, 16);
    command.writeUInt32LE(6, 20);
    command.writeUInt32LE(7, 24);
    command.write('kvw', 28);
    expect(bytes.equals(expected)).toBe(true);
  });

  it('gets its own buffer of exactly its size, which later batches do not modify', () => {
    const builder = new BatchBuilder(HEADROOM_BYTES);
    const seal = (value: string) => {
      addTo(builder, { op: Op.set, key: 'k', value });
      const size = builder.length;
      const bytes = builder.seal(1, 1, 1, 1000, 1000);
      expect(bytes.length).toBe(size);
      expect(bytes.buffer.byteLength).toBe(size);
      return bytes;
    };
    const first = seal('first');
    const copy = Buffer.from(first);
    // Larger than both the initial scratch buffer and the largest one that the builder keeps.
    const huge = seal('x'.repeat(3_000_000));
    const last = seal('last');
    expect(first.equals(copy)).toBe(true);
    expect(commandsIn(huge, HEADROOM_BYTES)[0]?.value.length).toBe(3_000_000);
    expect(commandsIn(last, HEADROOM_BYTES).map(({ value }) => value)).toEqual(['last']);
    expect(builder.count).toBe(0);
    expect(builder.length).toBe(HEADROOM_BYTES + BATCH_HEADER_BYTES);
  });

  it('can be timestamped in place', () => {
    const bytes = createClockBatch(HEADROOM_BYTES);
    expect(readBatchHeader(bytes, HEADROOM_BYTES).timeMs).toBe(0);
    stampBatchTime(bytes, HEADROOM_BYTES, START_MS);
    const header = validateBatch(bytes, HEADROOM_BYTES);
    expect(header).toMatchObject({ timeMs: START_MS, proposer: 0, count: 0 });
  });

  it('can register an incarnation', () => {
    const bytes = createRegistrationBatch(HEADROOM_BYTES, 3, INCARNATION_LIMIT - 1);
    const header = validateBatch(bytes, HEADROOM_BYTES);
    expect(header).toMatchObject({ timeMs: 0, proposer: 3, sessionId: INCARNATION_LIMIT - 1, sequence: 0, count: 0 });
  });

  it('can be reassigned to another session and sequence number', () => {
    const bytes = batchOf([{ op: Op.set, key: 'k', value: 'v' }], FIELDS);
    setBatchSession(bytes, HEADROOM_BYTES, 2 ** 40 + 1, 2 ** 33 + 2);
    expect(
      bytes.equals(
        batchOf([{ op: Op.set, key: 'k', value: 'v' }], { ...FIELDS, sessionId: 2 ** 40 + 1, sequence: 2 ** 33 + 2 }),
      ),
    ).toBe(true);
  });

  it('cannot be built with a key that is too long', () => {
    const builder = new BatchBuilder(0);
    expect(codeOf(() => addTo(builder, { op: Op.set, key: 'k'.repeat(251) }))).toBe('INVARIANT_BROKEN');
    expect(builder.count).toBe(0);
  });
});

describe('a transaction', () => {
  const inner = command.filter(({ op }) => opTraits(op).isAllowedInTransaction);
  const fieldsOf = (commands: Command[]) => validateBatch(batchOf(commands, FIELDS), HEADROOM_BYTES);

  it('encodes its commands like a batch, and requires cluster level 5', () => {
    const isValid = (commands: Command[]) => {
      expect(fieldsOf([{ op: Op.get, key: 'k' }, transactionOf(commands)])).toMatchObject({ count: 2, level: 5 });
    };
    fc.assert(fc.property(fc.array(inner, { maxLength: 5 }), isValid), { numRuns: 100 });
  });

  it('requires the highest cluster level of its commands', () => {
    const commands = [Op.put, Op.set].map((op) => ({ op, key: `k${op}`, value: 'v' }));
    expect(fieldsOf([transactionOf(commands)]).level).toBe(6);
  });

  it('is rejected if it contains a forbidden command', () => {
    const forbidden = Object.values(Op).filter((op) => !opTraits(op).isAllowedInTransaction);
    expect(forbidden).toEqual(expect.arrayContaining([Op.append, Op.prepend, Op.get, Op.inSession, Op.transaction]));
    for (const op of forbidden) {
      const commands = [
        transactionOf([
          { op: Op.set, key: 'k' },
          { op, key: 'k', value: metaValue() },
        ]),
      ];
      expect(codeOf(() => fieldsOf(commands))).toBe('MESSAGE_INVALID');
    }
    expect(codeOf(() => fieldsOf([{ op: Op.check, key: 'k' }]))).toBe('MESSAGE_INVALID');
  });

  it('is rejected if its command count or length is wrong', () => {
    const valid = transactionOf([{ op: Op.set, key: 'k', value: 'v' }]);
    const wrong = [{ arg: 0n }, { arg: 2n }, { value: `${valid.value}v` }, { value: valid.value?.slice(1) ?? '' }];
    for (const fault of [...wrong, { value: valid.value?.slice(0, -1) ?? '' }])
      expect(codeOf(() => fieldsOf([{ ...valid, ...fault }]))).toBe('MESSAGE_INVALID');
  });
});

describe('a malformed batch is rejected', () => {
  const valid = (): Buffer => batchOf([{ op: Op.set, key: 'key', value: 'value' }], FIELDS);
  const COMMAND = HEADROOM_BYTES + BATCH_HEADER_BYTES;
  const mutations: Record<string, (bytes: Buffer) => Buffer | undefined> = {
    'truncated within its header': (b) => b.subarray(0, COMMAND - 1),
    'truncated within a command': (b) => b.subarray(0, COMMAND + COMMAND_HEADER_BYTES - 1),
    'truncated within a value': (b) => b.subarray(0, b.length - 1),
    'with bytes after its last command': (b) => Buffer.concat([b, Buffer.alloc(1)]),
    'with a command count that is too high': (b) => void b.writeUInt32LE(0xffff_ffff, HEADROOM_BYTES + 28),
    'with a value that is longer than the batch': (b) => void b.writeUInt32LE(0xffff_ffff, COMMAND + 16),
    'with operation 0': (b) => void b.writeUInt8(0, COMMAND),
    'with an unknown operation': (b) => void b.writeUInt8(13, COMMAND),
    'without a key': (b) => void b.writeUInt8(0, COMMAND + 1),
    'with a key of 251 bytes': (b) => void b.writeUInt8(251, COMMAND + 1),
    'with reserved bits set': (b) => void b.writeUInt8(1, COMMAND + 3),
    'with a fractional exptime': (b) => void b.writeDoubleLE(0.5, COMMAND + 8),
    'with NaN as exptime': (b) => void b.writeDoubleLE(Number.NaN, COMMAND + 8),
    'with an infinite exptime': (b) => void b.writeDoubleLE(Number.NEGATIVE_INFINITY, COMMAND + 8),
    'with NaN as time': (b) => void b.writeDoubleLE(Number.NaN, HEADROOM_BYTES),
    'with a time beyond the range of Date': (b) => void b.writeDoubleLE(1e16, HEADROOM_BYTES),
    'with a time before the epoch': (b) => void b.writeDoubleLE(-1, HEADROOM_BYTES),
    'with NaN as store limit': (b) => void b.writeDoubleLE(Number.NaN, HEADROOM_BYTES + 32),
    'with a sequence beyond 2^53': (b) => void b.writeUInt32LE(1 << 21, HEADROOM_BYTES + 20),
    'with session id 0': (b) => void b.writeUInt32LE(0, HEADROOM_BYTES + 8),
    'with a session id beyond 2^53': (b) => void b.writeUInt32LE(1 << 21, HEADROOM_BYTES + 12),
    'with commands but no proposer': (b) => void b.writeUInt32LE(0, HEADROOM_BYTES + 24),
    'with a session but no proposer': () => createRegistrationBatch(HEADROOM_BYTES, 0, 7),
    'that registers a session and has commands': (b) => void b.writeUInt32LE(0, HEADROOM_BYTES + 16),
    'that registers incarnation 0': () => createRegistrationBatch(HEADROOM_BYTES, 3, 0),
    'that registers an incarnation of more than 48 bits': () =>
      createRegistrationBatch(HEADROOM_BYTES, 3, INCARNATION_LIMIT),
  };
  for (const [name, mutate] of Object.entries(mutations)) {
    it(`${name}, before it has any effect`, () => {
      const original = valid();
      const bytes = mutate(original) ?? original;
      expect(codeOf(() => validateBatch(bytes, HEADROOM_BYTES))).toBe('MESSAGE_INVALID');
      const machine = new StateMachine();
      const before = machine.hash();
      expect(codeOf(() => machine.apply(bytes, HEADROOM_BYTES, 1, null))).toBe('MESSAGE_INVALID');
      expect(machine.hash()).toBe(before);
    });
  }

  it('for arbitrary bytes', { tags: 'long' }, () => {
    const driver = new Driver();
    driver.runAll([
      { op: Op.set, key: 'a', value: '1', exptime: 100 },
      { op: Op.set, key: 'b', value: '2' },
    ]);
    const { machine } = driver;
    const judge = (bytes: Buffer) => {
      const before = machine.hash();
      const verdict = codeOf(() => validateBatch(bytes, 0));
      expect(verdict === 'none' || verdict === 'MESSAGE_INVALID').toBe(true);
      expect(codeOf(() => machine.apply(bytes, 0, 1, null))).toBe(verdict);
      if (verdict !== 'none') expect(machine.hash()).toBe(before);
      const entries = [...machine.entries()];
      expect(machine.items).toBe(entries.length);
      expect(entries.every(([, item]) => item.expiresAtMs > machine.timeMs)).toBe(true);
    };
    const junk = fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes));
    fc.assert(fc.property(junk, judge), { numRuns: 300 });
    const edit = fc.record({ at: fc.nat(400), byte: fc.nat(255) });
    const mutated = fc
      .tuple(
        fc.array(command, { minLength: 1, maxLength: 4 }),
        fc.array(edit, { minLength: 1, maxLength: 3 }),
        fc.nat(3),
      )
      .map(([commands, edits, missing]) => {
        const bytes = batchOf(commands, FIELDS).subarray(HEADROOM_BYTES);
        for (const { at, byte } of edits) bytes[at % bytes.length] = byte;
        return bytes.subarray(0, bytes.length - missing);
      });
    fc.assert(fc.property(mutated, judge), { numRuns: 1000 });
  });
});
