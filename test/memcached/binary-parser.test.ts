import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  Opcode,
  opcodeTraits,
  PACKET_HEADER_BYTES,
  UNKNOWN_OPCODE_TRAITS,
} from '../../src/memcached/binary-packets.ts';
import { BinaryParser } from '../../src/memcached/binary-parser.ts';
import { Command } from '../../src/requests/commands.ts';
import { arithmetic, NOOP, numbers, packet, storage } from '../support/binary-packets.ts';
import { requestsOfStream } from '../support/request-stream.ts';

const LIMITS = { itemBytesMax: 1024, multiGetLineBytesMax: 8192 };
const nameOf = (command: Command) => Object.entries(Command).find(([, value]) => value === command)?.[0] ?? '?';

function describeRequest(parser: BinaryParser, bytes: Buffer): string {
  const { command, opcode, opaque, flags, exptimeSeconds, argHigh, argLow, meta } = parser;
  const text = (start: number, end: number) => bytes.toString('latin1', start, end);
  const head = [nameOf(command), opcode, opaque];
  switch (command) {
    case Command.reply:
    case Command.lastReply:
      return JSON.stringify([...head, parser.reply.toString('latin1')]);
    case Command.quit:
    case Command.hangUp:
      return JSON.stringify(head);
    case Command.flushAll:
      return JSON.stringify([...head, argLow]);
    case Command.metaSet:
    case Command.metaDelete:
    case Command.metaArithmetic: {
      const { cas, delta, initialValue: initial, vivifySeconds, mode } = meta;
      const key = text(parser.keyStart, parser.keyEnd);
      return JSON.stringify([...head, key, cas, delta, initial, vivifySeconds, mode]);
    }
    default: {
      const key = text(parser.keyStart, parser.keyEnd);
      const value = command <= Command.cas ? text(parser.valueStart, parser.valueEnd) : '';
      const fields = command <= Command.cas ? [flags, exptimeSeconds] : [];
      return JSON.stringify([...head, key, value, ...fields, command === Command.get ? 0 : [argHigh, argLow]]);
    }
  }
}

const requestsOf = (pieces: readonly Buffer[]) =>
  requestsOfStream(
    {
      parser: new BinaryParser(LIMITS),
      surroundings: '\x80'.repeat(40),
      requestBytesMax: PACKET_HEADER_BYTES + LIMITS.itemBytesMax,
      describe: describeRequest,
    },
    pieces,
  );

const wholeRequestsOf = (text: string) => requestsOf([Buffer.from(text, 'latin1')]);
const commandOf = (text: string) => JSON.parse(wholeRequestsOf(text)[0] ?? '[]')[0];

const fields = fc.record({
  key: fc.oneof(fc.constantFrom('', 'a', 'k'.repeat(250), 'k'.repeat(251)), fc.string({ maxLength: 9 })),
  extras: fc.constantFrom('', numbers(7), numbers(1, 2), numbers(1n, 2n, 3), numbers(1n, 2n, 0xffff_ffff)),
  value: fc.constantFrom('', 'v', '\x80\x01', 'v'.repeat(1000), 'v'.repeat(3000)),
  cas: fc.constantFrom(0n, 5n, 2n ** 64n - 1n),
  opaque: fc.nat(),
});
const valid = fc.constantFrom(
  NOOP,
  packet(Opcode.get, { key: 'a', opaque: 0xffff_ffff }),
  packet(Opcode.getAndTouchKQ, { key: 'a', extras: numbers(9) }),
  storage(Opcode.set, 'a', 'value'),
  storage(Opcode.addQ, 'a', 'x'.repeat(900), { cas: 5n }),
  storage(Opcode.set, 'a', 'x'.repeat(2000)),
  packet(Opcode.appendQ, { key: 'a', value: 'more', cas: 1n }),
  packet(Opcode.delete, { key: 'a' }),
  packet(0x55, { key: 'a', value: 'unknown' }),
  arithmetic(Opcode.increment, 'n', 1n),
  arithmetic(Opcode.decrementQ, 'n', 1n, 10n, 0),
);
const any = fc
  .tuple(fc.integer({ min: 0, max: 0x25 }), fields)
  .map(([opcode, one]) => packet(opcode, { ...one, key: Buffer.from(one.key).toString('latin1') }));

describe('BinaryParser', () => {
  it('finds the same requests however the stream is split', () => {
    const stream = fc.array(fc.oneof({ weight: 9, arbitrary: valid }, { weight: 1, arbitrary: any }), { maxLength: 9 });
    const cuts = fc.array(fc.nat(4000), { maxLength: 30 });
    fc.assert(
      fc.property(stream, cuts, (packets, places) => {
        const bytes = Buffer.from(packets.join(''), 'latin1');
        const sorted = [0, ...places.map((place) => place % (bytes.length + 1)), bytes.length].sort((a, b) => a - b);
        const pieces = sorted.slice(1).map((end, i) => bytes.subarray(sorted[i], end));
        expect(requestsOf(pieces)).toEqual(requestsOf([bytes]));
      }),
      { numRuns: 500 },
    );
  });

  it('accepts any bytes, and never buffers more than one item', { tags: 'long' }, () => {
    const header = fc.uint8Array({ minLength: 24, maxLength: 24 }).map((bytes) => {
      const opcode = (bytes[1] ?? 0) & 0x3f;
      return Buffer.from([0x80, opcode, 0, ...bytes.subarray(3, 5), 0, 0, 0, 0, ...bytes.subarray(9)]);
    });
    const garbage = fc.array(fc.oneof(header, fc.uint8Array({ maxLength: 40 })), { maxLength: 20 });
    fc.assert(
      fc.property(garbage, fc.nat(800), (parts, cut) => {
        const bytes = Buffer.concat(parts);
        expect(requestsOf([bytes.subarray(0, cut), bytes.subarray(cut)])).toEqual(requestsOf([bytes]));
      }),
      { numRuns: 2000 },
    );
  });

  it('reads the fields of a request', () => {
    const extras = numbers(0xffff_ffff, 3600);
    expect(wholeRequestsOf(packet(Opcode.set, { key: 'k\n ', value: 'v\0', extras, opaque: 7 }))).toEqual([
      JSON.stringify(['set', Opcode.set, 7, 'k\n ', 'v\0', 0xffff_ffff, 3600, [0, 0]]),
    ]);
    expect(wholeRequestsOf(storage(Opcode.set, 'k', 'v', { cas: 2n ** 63n + 1n }))).toEqual([
      JSON.stringify(['cas', Opcode.set, 0, 'k', 'v', 0, 0, [2 ** 31, 1]]),
    ]);
    expect(wholeRequestsOf(packet(Opcode.flush, { extras: numbers(30) }))).toEqual(['["flushAll",8,0,30]']);
  });

  it('uses meta commands only for requests that classic commands cannot express', () => {
    expect(commandOf(packet(Opcode.delete, { key: 'a' }))).toBe('delete');
    expect(commandOf(packet(Opcode.delete, { key: 'a', cas: 1n }))).toBe('metaDelete');
    expect(commandOf(packet(Opcode.append, { key: 'a' }))).toBe('append');
    expect(commandOf(packet(Opcode.append, { key: 'a', cas: 1n }))).toBe('metaSet');
    expect(commandOf(arithmetic(Opcode.increment, 'a', 1n))).toBe('incr');
    expect(commandOf(arithmetic(Opcode.increment, 'a', 1n, 1n, 0))).toBe('metaArithmetic');
  });

  it('skips an oversized value without buffering it', () => {
    const parser = new BinaryParser(LIMITS);
    const large = Buffer.from(storage(Opcode.set, 'a', 'x'.repeat(2000)), 'latin1');
    expect(parser.parse(large, 0, 24)).toBe(0);
    expect(parser.needBytes).toBe(24 + 8 + 1);
    expect(parser.parse(large, 0, 33)).toBe(33);
    expect(parser).toMatchObject({ command: Command.setTooLarge, skipBytes: 2000, skipEndBytes: 0 });
    expect(wholeRequestsOf(storage(Opcode.set, 'a', 'x'.repeat(2000), { cas: 1n }) + NOOP)).toEqual([
      JSON.stringify(['reply', Opcode.set, 0, '\0\x03Too large.']),
      JSON.stringify(['reply', Opcode.noop, 0, '\0\0']),
    ]);
  });

  it.each<[string, string]>([
    ['a key that is longer than the body', packet(Opcode.get, { key: 'a' }).replace('\0\x01\0', '\0\x02\0')],
    ['a key over 250 bytes', packet(Opcode.get, { key: 'k'.repeat(251) })],
    ['no key', packet(Opcode.get)],
    ['a key where none belongs', packet(Opcode.noop, { key: 'a' })],
    ['a value where none belongs', packet(Opcode.get, { key: 'a', value: 'v' })],
    ['extras of another length', packet(Opcode.set, { key: 'a', extras: numbers(1), value: 'v' })],
  ])('replies to a request with %s, and reads no further', (_, text) => {
    expect(commandOf(text + NOOP)).toBe('lastReply');
  });

  it('disconnects on a request with the wrong magic byte', () => {
    expect(wholeRequestsOf(`${NOOP}get a\r\n`).map((request) => JSON.parse(request)[0])).toEqual(['reply', 'hangUp']);
  });

  it('recognizes every memcached opcode', () => {
    const sasl: number[] = [Opcode.saslList, Opcode.saslAuth, Opcode.saslStep];
    const unknown = Object.values(Opcode).filter((opcode) => opcodeTraits(opcode) === UNKNOWN_OPCODE_TRAITS);
    expect(unknown).toEqual(sasl);
  });
});
