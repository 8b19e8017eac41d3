import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { AUTHOR_BYTES_MAX, BATCH_HEADER_BYTES } from '../../src/kv/operations/batch.ts';
import { validateBatch } from '../../src/kv/operations/batch-validation.ts';
import { CommandList } from '../../src/kv/operations/command-list.ts';
import { AUTHOR_LEVEL, Op, type SessionPosition } from '../../src/kv/operations/operations.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import { USER_BYTES_MAX } from '../../src/memcached/login.ts';
import { addTo, applyTo, batchOf, type Command, Driver, HEADROOM_BYTES, START_MS, transactionOf } from './harness.ts';
import { drain, load } from './snapshot-harness.ts';

const FIELDS = { timeMs: START_MS, proposer: 2, sessionId: 1, sequence: 1, itemBytesMax: 1024, storeBytesMax: 1e9 };
const COMMANDS_AT = HEADROOM_BYTES + BATCH_HEADER_BYTES;

const by = (author: string | null) => (author === null ? {} : { author });
const set = (key: string, author: string | null = null): Command => ({ op: Op.set, key, value: 'v', ...by(author) });
const marker = (name: string) => String.fromCharCode(Op.author, name.length & 0xff, name.length >> 8, 0) + name;
const reload = (machine: StateMachine) => load(drain(machine.beginSnapshot()));

function encoded(command: Command): string {
  const list = new CommandList(0, 0);
  addTo(list, command);
  return list.bytes.toString('latin1', 0, list.length);
}

function driverAt(level = AUTHOR_LEVEL): Driver {
  const driver = new Driver();
  driver.machine.raiseLevel(level);
  return driver;
}

/** Collects the author of each command that the state machine executes. */
function observeAuthors(machine: StateMachine): (string | null)[] {
  const authors: (string | null)[] = [];
  machine.beforeCommand = (command) => authors.push(command.author.name);
  return authors;
}

describe('the authors in a batch', () => {
  it('are encoded once per run of commands, and take no space without logins', () => {
    const bytes = batchOf([set('a'), set('b', 'ann'), set('c', 'ann'), set('d', 'bob'), set('e')], FIELDS);
    const [a, b, c, d, e] = [...'abcde'].map((key) => encoded(set(key)));
    expect(bytes.toString('latin1', COMMANDS_AT)).toBe(
      `${a}${marker('ann')}${b}${c}${marker('bob')}${d}${marker('')}${e}`,
    );
    expect(validateBatch(bytes, HEADROOM_BYTES)).toMatchObject({ count: 5, level: AUTHOR_LEVEL });
  });

  const authors = fc.array(fc.constantFrom(null, 'ann', 'zoë', '名'.repeat(85), 'x'.repeat(AUTHOR_BYTES_MAX)));

  it('reach an observer with each command, also when applying pauses after every command', () => {
    fc.assert(
      fc.property(authors, fc.boolean(), (names, pauses) => {
        const { machine } = driverAt();
        const seen = observeAuthors(machine);
        const commands = names.map((name) => set('k', name));
        const { results } = applyTo(
          machine,
          batchOf(commands, FIELDS),
          pauses ? { stepBytes: 1, isOver: () => true } : null,
        );
        expect([seen, results.length, machine.author]).toEqual([names, names.length, null]);
      }),
    );
  });

  it('do not carry over to the next batch, even from a duplicate', () => {
    const driver = driverAt();
    const seen = observeAuthors(driver.machine);
    for (const _ of [1, 2]) applyTo(driver.machine, batchOf([set('a', 'ann')], FIELDS));
    driver.run(set('b'));
    expect(seen).toEqual(['ann', null]);
  });

  it('cover the commands of a transaction and a command in parts', () => {
    const driver = driverAt();
    const changes: string[] = [];
    driver.machine.observer = { onChange: ({ key }) => changes.push(`${key} ${driver.machine.author}`) };
    const whole = encoded(set('large'));
    const part = (from: number, to: number): Command => {
      return { op: Op.part, value: whole.slice(from, to), arg: (BigInt(whole.length) << 32n) | BigInt(from) };
    };
    driver.runAll([
      { ...part(0, 10), author: 'ann' },
      { ...transactionOf([set('a'), set('b')]), author: 'bob' },
    ]);
    driver.runAll([{ ...part(10, whole.length), author: 'ann' }, set('c', 'ann')]);
    expect(changes).toEqual(['a bob', 'b bob', 'large ann', 'c ann']);
  });

  it('make the batch ineffective below their cluster level', () => {
    const { machine } = driverAt(AUTHOR_LEVEL - 1);
    expect(applyTo(machine, batchOf([set('a', 'ann')], FIELDS)).outcome).toBe('aboveLevel');
    expect(machine.items).toBe(0);
  });

  it('can be any user name that authFile allows, and nothing longer', () => {
    expect(driverAt().outcomeOf(set('a', 'x'.repeat(USER_BYTES_MAX)))).toBe('stored');
    expect(() => batchOf([set('a', 'é'.repeat(129))], FIELDS)).toThrow('an author of 258 bytes');
  });

  const command = encoded(set('k'));
  it.each([
    ['a marker without a command', marker('ann')],
    ['a marker after the last command', command + marker('ann')],
    ['two markers in a row', marker('ann') + marker('x'.repeat(40)) + command],
    ['a truncated marker', marker('ann').slice(0, 2)],
    ['a name that extends beyond the batch', marker('x'.repeat(200)).slice(0, 50)],
    ['a name that is too long', marker('x'.repeat(AUTHOR_BYTES_MAX + 1)) + command],
    ['reserved bits', `${marker('').slice(0, 3)}\x01${command}`],
    ['a marker in a transaction', encoded({ op: Op.transaction, value: marker('ann') + command, arg: 1n })],
    ['a marker in a session', encoded({ op: Op.author, session: { sessionId: 1, epoch: 1, number: 1 } })],
  ])('are rejected with %s', (_, commands) => {
    const header = batchOf([set('k')], FIELDS).subarray(0, COMMANDS_AT);
    const bytes = Buffer.concat([header, Buffer.from(commands, 'latin1')]);
    expect(() => validateBatch(bytes, HEADROOM_BYTES)).toThrow(expect.objectContaining({ code: 'MESSAGE_INVALID' }));
  });

  it('cannot be replaced from inside a command in parts', () => {
    const driver = driverAt();
    const value = marker('bob') + command;
    expect(driver.outcomeOf({ op: Op.part, value, arg: BigInt(value.length) << 32n, author: 'ann' })).toBe('ok');
    expect(driver.machine.items).toBe(0);
  });
});

describe('the author of a delayed flush', () => {
  const flush = (seconds: bigint, author: string | null): Command => ({ op: Op.flushAll, arg: seconds, ...by(author) });

  it('is kept, also in snapshots, until the flush takes effect or is replaced', () => {
    const driver = driverAt();
    driver.run(flush(10n, 'zoë'));
    expect(reload(driver.machine).flushAuthor).toBe('zoë');
    driver.advanceTime(10_000);
    expect(driver.machine.flushAuthor).toBeNull();
    for (const replacement of [flush(0n, 'bob'), flush(5n, null)]) {
      driver.runAll([flush(10n, 'ann'), replacement]);
      expect(reload(driver.machine).flushAuthor).toBeNull();
    }
  });

  it('is part of the digest', () => {
    const digests = ['ann', 'bob', null].map((author) => {
      const driver = driverAt();
      driver.run(flush(10n, author));
      return driver.machine.hash();
    });
    expect(new Set(digests).size).toBe(3);
  });
});

describe('the owner of a client session', () => {
  function open(driver: Driver, author: string | null): SessionPosition {
    const sessionId = Number.parseInt(driver.run({ op: Op.beginSession, ...by(author) }).text, 10);
    return { sessionId, epoch: sessionId, number: 1 };
  }
  const write = (session: SessionPosition, author: string | null): Command => ({ ...set('k', author), session });
  const change = (op: Op, session: SessionPosition, author: string | null): Command => ({ op, session, ...by(author) });

  it.each(['bob', 'an', 'anne', 'Ann', 'anonymous', null])('is not disturbed by %s, who sees it as ended', (other) => {
    const driver = driverAt();
    const session = open(driver, 'ann');
    expect(driver.outcomeOf(write(session, 'ann'))).toBe('stored');
    const next = { ...session, number: 2 };
    const attempts = [
      write(session, other),
      write(next, other),
      write({ ...next, epoch: 99 }, other),
      change(Op.resumeSession, { ...session, number: 50 }, other),
      change(Op.endSession, session, other),
    ];
    expect(driver.runAll(attempts).map(({ code }) => code)).toEqual(attempts.map(() => 'sessionEnded'));
    expect([driver.outcomeOf(write(next, 'ann')), driver.machine.totalItems]).toEqual(['stored', 2]);
    expect(driver.outcomeOf(change(Op.endSession, session, 'ann'))).toBe('ok');
  });

  it('is the only one who can keep it from expiring', () => {
    const driver = driverAt();
    const session = open(driver, 'ann');
    driver.advanceTime(59 * 60_000);
    driver.runAll([write(session, 'bob'), change(Op.resumeSession, session, 'bob')]);
    driver.advanceTime(60_000);
    expect(driver.outcomeOf(write(session, 'ann'))).toBe('sessionEnded');
  });

  it.each([Op.set, Op.resumeSession])('is the next author to use an older session (operation %i)', (op) => {
    const driver = driverAt(AUTHOR_LEVEL - 1);
    const session = open(driver, null);
    driver.machine.raiseLevel(AUTHOR_LEVEL);
    expect(driver.outcomeOf(write(session, null))).toBe('stored');
    expect(driver.outcomeOf(write({ ...session, epoch: 99 }, 'bob'))).toBe('sessionMoved');
    driver.run(op === Op.set ? write({ ...session, number: 2 }, 'ann') : change(op, session, 'ann'));
    const codes = ['bob', 'ann'].map((author) => driver.run(change(Op.resumeSession, session, author)).code);
    expect(codes).toEqual(['sessionEnded', 'number']);
  });

  it('may be anonymous, which includes the clients of a node without logins', () => {
    const driver = driverAt();
    const session = open(driver, 'anonymous');
    const codes = [null, 'bob', 'anonymous'].map((author) => driver.run(write(session, author)).code);
    expect(codes).toEqual(['stored', 'sessionEnded', 'stored']);
  });

  it('is part of snapshots and of the digest', () => {
    const digests = ['zoë', 'bob', null].map((author) => {
      const driver = driverAt();
      const session = open(driver, author);
      const machine = reload(driver.machine);
      const digest = machine.hash();
      expect(digest).toBe(driver.machine.hash());
      const { results } = applyTo(machine, batchOf([write(session, 'zoë')], FIELDS));
      expect(results[0]?.code).toBe(author === 'bob' ? 'sessionEnded' : 'stored');
      return digest;
    });
    expect(new Set(digests).size).toBe(3);
  });

  it.each([
    ['is truncated', (chunk: Buffer) => chunk.subarray(0, -1)],
    ['is too long', (chunk: Buffer) => Buffer.concat([chunk.fill(1, 43, 44), Buffer.alloc(256)])],
    ['is missing', (chunk: Buffer) => chunk.subarray(0, -5)],
  ])('makes a snapshot invalid if it %s', (_, damage) => {
    const driver = driverAt();
    open(driver, 'ann');
    const chunks = drain(driver.machine.beginSnapshot()).map((chunk, i) => (i === 1 ? damage(chunk) : chunk));
    expect(() => load(chunks)).toThrow('has an invalid client session');
  });
});
