import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { LINE_BYTES_MAX, RequestParser } from '../../src/memcached/parser.ts';
import { BAD_LINE, ERROR } from '../../src/memcached/replies.ts';
import { argumentOf } from '../../src/requests/arguments.ts';
import { Command } from '../../src/requests/commands.ts';
import type { KeyList } from '../../src/requests/key-list.ts';
import { EMPTY_REPLY, SKIP_CRLF_OR_LF } from '../../src/requests/request.ts';
import { requestsOfStream } from '../support/request-stream.ts';
import { sampleOf } from '../support/sweep.ts';

const LIMITS = { itemBytesMax: 1024, multiGetLineBytesMax: 8192 };
const nameOf = (command: Command) => Object.entries(Command).find(([, value]) => value === command)?.[0] ?? '?';

function parsed(text: string) {
  const parser = new RequestParser(LIMITS);
  const bytes = Buffer.from(text, 'latin1');
  const consumed = parser.parse(bytes, 0, bytes.length, 0);
  return { parser, bytes, consumed };
}

/** Describes the parsed request as text. */
function describeRequest(parser: RequestParser, bytes: Buffer): string {
  const text = (start: number, end: number) => bytes.toString('latin1', start, end);
  const { command, noreply, flags, exptimeSeconds, argHigh, argLow } = parser;
  switch (command) {
    case Command.reply:
    case Command.lastReply:
    case Command.noop:
      return `reply ${parser.reply.toString('latin1')}`;
    case Command.stats:
    case Command.statsControl:
    case Command.statsOfOthers:
      return `stats ${argumentOf(parser, 'stats').subject}`;
    case Command.quit:
    case Command.hangUp:
    case Command.listKeys:
    case Command.begin:
    case Command.commit:
    case Command.abort:
      return `${nameOf(command)} ${parser.number}`;
    case Command.get:
    case Command.gets:
    case Command.gat:
    case Command.gats: {
      return `${nameOf(command)} ${JSON.stringify(keysOf(parser.keyList(bytes)))}`;
    }
    default: {
      const key = command === Command.flushAll ? '' : text(parser.keyStart, parser.keyEnd);
      const value = command <= Command.cas ? text(parser.valueStart, parser.valueEnd) : '';
      return JSON.stringify([nameOf(command), key, value, flags, exptimeSeconds, argHigh, argLow, noreply]);
    }
  }
}

function keysOf(list: KeyList): string[] {
  const keys = [list.next()];
  while (!list.isAtEnd) keys.push(list.next());
  return keys;
}

const requestsOf = (pieces: readonly Buffer[]) =>
  requestsOfStream(
    {
      parser: new RequestParser(LIMITS),
      surroundings: '\r\nquit\r\n\n\n\n',
      requestBytesMax: LINE_BYTES_MAX + LIMITS.itemBytesMax,
      describe: describeRequest,
    },
    pieces,
  );

const lineEnd = fc.constantFrom('\r\n', '\n');
const key = fc.constantFrom('a', 'key', '\xff\t', 'noreply', 'k'.repeat(250), 'k'.repeat(251));
const number = fc.oneof(
  fc.nat().map(String),
  fc.constantFrom('0', '-1', '+7', 'x', '18446744073709551615', '18446744073709551616', '4294967296'),
);
const noreply = fc.constantFrom('', ' noreply', ' other');
const data = fc.string({ unit: fc.constantFrom('x', '\r', '\n', '\r\n', '\0', '\xff', ' get a'), maxLength: 12 });

const storage = fc
  .record({
    name: fc.constantFrom('set', 'add', 'replace', 'append', 'prepend', 'cas'),
    key,
    flags: number,
    exptime: number,
    unique: number,
    claim: fc.constantFrom(0, 0, 0, 0, 1, -1, 2000),
    noreply,
    data,
    lineEnd,
    dataEnd: lineEnd,
  })
  .map((r) => {
    const unique = r.name === 'cas' ? ` ${r.unique}` : '';
    const bytes = r.data.length + r.claim;
    return `${r.name} ${r.key} ${r.flags} ${r.exptime} ${bytes}${unique}${r.noreply}${r.lineEnd}${r.data}${r.dataEnd}`;
  });
const others = fc
  .tuple(
    fc.oneof(
      fc
        .tuple(fc.constantFrom('incr', 'decr', 'touch', 'delete', 'check'), key, number, noreply)
        .map((parts) => parts.join(' ')),
      fc
        .tuple(fc.constantFrom('get', 'gets'), fc.array(key, { maxLength: 20 }))
        .map(([n, keys]) => [n, ...keys].join(' ')),
      fc
        .tuple(fc.constantFrom('gat 0', 'gats x'), fc.array(key, { maxLength: 4 }))
        .map(([n, keys]) => [n, ...keys].join(' ')),
      fc.constantFrom('version', 'mn', '', 'x', 'stats', 'stats detail on', 'quit', 'flush_all', 'flush_all 3 noreply'),
      fc.constantFrom('begin', 'commit', '7 commit', 'commit now', 'abort'),
      fc.constantFrom('verbosity 1', 'lru_crawler metadump all', 'shutdown', 'foo bar', `get ${'a '.repeat(1500)}`),
    ),
    lineEnd,
  )
  .map(([line, end]) => line + end);
const pipeline = fc.array(fc.oneof(storage, others), { minLength: 1, maxLength: 12 }).map((parts) => parts.join(''));

/** Splits at arbitrary offsets; some chunks are a single byte. */
function split(bytes: Buffer, splits: readonly number[]): Buffer[] {
  const places = [...new Set(splits.map((c) => c % (bytes.length + 1)))].sort((a, b) => a - b);
  return [0, ...places].map((place, i) => bytes.subarray(place, places[i] ?? bytes.length));
}

describe('RequestParser', () => {
  it('parses the fields of a set in place', () => {
    const { parser, bytes, consumed } = parsed('set key 7 -3 5\r\nhello\r\nrest');
    expect(consumed).toBe(23);
    expect(describeRequest(parser, bytes)).toBe('["set","key","hello",7,-3,0,0,false]');
  });

  it('returns both halves of a 64-bit number', () => {
    const { parser } = parsed('cas a 0 0 0 18446744073709551614 noreply\r\n\r\n');
    expect([parser.argHigh, parser.argLow, parser.noreply]).toEqual([0xffff_ffff, 0xffff_fffe, true]);
    expect(parsed('incr a 4294967296\r\n').parser).toMatchObject({ argHigh: 1, argLow: 0 });
    expect(parsed('incr a 999999999999999\r\n').parser).toMatchObject({ argHigh: 232830, argLow: 2764472319 });
    expect(parsed('incr a 0001000000000000000\r\n').parser).toMatchObject({ argHigh: 232830, argLow: 2764472320 });
  });

  it('reads any unsigned 64-bit number, and nothing above', () => {
    fc.assert(
      fc.property(fc.bigInt({ min: 0n, max: 2n ** 66n }), (value) => {
        const { parser } = parsed(`incr a ${value}\r\n`);
        if (value >= 2n ** 64n) return parser.command === Command.reply;
        return (BigInt(parser.argHigh) << 32n) + BigInt(parser.argLow) === value;
      }),
    );
  });

  it('reports the total request length once the command line is complete', () => {
    const { parser, consumed } = parsed('set a 0 0 100\r\nxx');
    expect([consumed, parser.needBytes]).toEqual([0, 15 + 102]);
    expect(parsed('set a 0 0 100\nxx').parser.needBytes).toBe(14 + 101);
    expect(parsed('set a 0 0 10').parser.needBytes).toBe(0);
  });

  it('skips the data block of a rejected request, with either line ending', () => {
    expect(parsed('set a x 0 10\r\n').parser).toMatchObject({ skipBytes: 10, skipEndBytes: 2 });
    expect(parsed('set a x 0 10\n').parser).toMatchObject({
      skipBytes: 10,
      skipEndBytes: SKIP_CRLF_OR_LF,
      reply: BAD_LINE,
    });
    expect(parsed('set a x 0 10 noreply\r\n').parser).toMatchObject({ skipBytes: 10, reply: EMPTY_REPLY });
    expect(parsed('set a 0 0 -1\r\n').parser).toMatchObject({ command: Command.lastReply, reply: BAD_LINE });
    expect(parsed('set a 0\r\n').parser).toMatchObject({ skipBytes: -1, reply: BAD_LINE });
  });

  it('distinguishes an oversized set, which must delete the old value', () => {
    const valueBytesMax = LIMITS.itemBytesMax - 59 - 1;
    expect(parsed(`set a 0 0 ${valueBytesMax + 1}\r\n`).parser).toMatchObject({
      command: Command.setTooLarge,
      keyStart: 4,
    });
    expect(parsed(`add a 0 0 ${valueBytesMax + 1}\r\n`).parser.command).toBe(Command.reply);
    expect(parsed(`set a 0 0 ${valueBytesMax}\r\n`).consumed).toBe(0);
  });

  it('disconnects on an unterminated line, sooner unless it is a multi-get', () => {
    expect(parsed('x'.repeat(2048)).consumed).toBe(0);
    expect(parsed('x'.repeat(2049)).parser.command).toBe(Command.hangUp);
    expect(parsed(`get ${'x'.repeat(8188)}`).consumed).toBe(0);
    expect(parsed(`get ${'x'.repeat(8189)}`).parser.command).toBe(Command.hangUp);
    expect(parsed(`${'x'.repeat(2048)}\n`).parser.reply).toBe(ERROR);
    expect(parsed(`${'x'.repeat(2049)}\n`).parser.command).toBe(Command.hangUp);
  });

  it('finds the same requests however the bytes are split', () => {
    fc.assert(
      fc.property(pipeline, fc.array(fc.nat(), { maxLength: 30 }), (text, splits) => {
        const bytes = Buffer.from(text, 'latin1');
        const whole = requestsOf([bytes]);
        expect(requestsOf(split(bytes, splits))).toEqual(whole);
        expect(requestsOf(split(bytes, [...bytes.keys()]))).toEqual(whole);
      }),
      { numRuns: sampleOf(300) },
    );
  });

  it('rejects a data block with a bad terminator as soon as its last byte arrives', () => {
    for (const text of ['set a 0 0 5\r\nhelloXX', 'set a 0 0 5\nhelloXX', 'set a 0 0 1\n\nXX']) {
      const bytes = Buffer.from(text);
      const refused = ['reply CLIENT_ERROR bad data chunk\r\n'];
      for (const place of bytes.keys())
        expect(requestsOf(split(bytes, [place])).slice(0, 1), `${text} at ${place}`).toEqual(refused);
      expect(requestsOf(split(bytes, [...bytes.keys()])).slice(0, 1)).toEqual(refused);
    }
  });

  it('neither throws nor stalls on random bytes', () => {
    const words = fc.constantFrom(
      'set ',
      'get ',
      'a',
      ' ',
      '0',
      '1 ',
      '\r\n',
      '\n',
      '\r',
      'noreply',
      '-',
      'cas ',
      'HTTP/',
      'gat ',
    );
    const noise = fc.array(
      fc.oneof(
        words.map((w) => Buffer.from(w)),
        fc.uint8Array({ maxLength: 20 }),
      ),
      { maxLength: 60 },
    );
    fc.assert(
      fc.property(noise, fc.array(fc.nat(), { maxLength: 10 }), (parts, splits) => {
        const bytes = Buffer.concat(parts);
        expect(requestsOf(split(bytes, splits))).toEqual(requestsOf([bytes]));
      }),
      { numRuns: sampleOf(500) },
    );
  });

  it.each([1021, 1022, 1023, 1024, 1025])(
    'finds the last of %i keys, whatever ends the line, and one that is too long',
    (count) => {
      const parser = new RequestParser({ itemBytesMax: 1024, multiGetLineBytesMax: 1024 * 1024 });
      const parse = (last: string, end: string) => {
        const line = Buffer.from(`get ${'a '.repeat(count - 1)}${last}${end}`);
        expect(parser.parse(line, 0, line.length, 0)).toBe(line.length);
        return parser.command === Command.get ? parser.keyList(line) : null;
      };
      for (const end of ['\n', '\r\n', ' \r\n', ' \n', '  \r\n']) {
        const longest = 'z'.repeat(250);
        const list = parse(longest, end);
        const keys = list === null ? [] : keysOf(list);
        expect(keys.length).toBe(count);
        expect(keys.at(-1)).toBe(longest);
        expect(parse(`${longest}z`, end)).toBeNull();
      }
    },
  );

  it('rejects a long line if any of its keys is too long', () => {
    const parser = new RequestParser({ itemBytesMax: 1024, multiGetLineBytesMax: 1024 * 1024 });
    const isTaken = (keys: readonly string[], gap: string) => {
      const line = Buffer.from(`get ${keys.join(gap)}\r\n`);
      expect(parser.parse(line, 0, line.length, 0)).toBe(line.length);
      return parser.command === Command.get;
    };
    const lengths = fc.array(fc.oneof(fc.integer({ min: 1, max: 250 }), fc.constantFrom(249, 250)), { maxLength: 20 });
    fc.assert(
      fc.property(lengths, lengths, fc.constantFrom(' ', '  ', ' '.repeat(300)), (before, after, gap) => {
        const keysOfLengths = (some: readonly number[]) => some.map((length) => 'k'.repeat(length));
        const first = [...Array<string>(1100).fill('a'), ...keysOfLengths(before)];
        expect(isTaken([...first, 'k'.repeat(250), ...keysOfLengths(after)], gap)).toBe(true);
        expect(isTaken([...first, 'k'.repeat(251), ...keysOfLengths(after)], gap)).toBe(false);
      }),
      { numRuns: 50 },
    );
  });

  it('is ready for the next request after one of a hundred thousand keys', () => {
    const parser = new RequestParser({ itemBytesMax: 1024, multiGetLineBytesMax: 1024 * 1024 });
    const large = Buffer.from(`get ${'a '.repeat(100_000)}\r\n`);
    expect(parser.parse(large, 0, large.length, 0)).toBe(large.length);
    const list = parser.keyList(large);
    expect(keysOf(list)).toEqual(Array(100_000).fill('a'));
    expect(list.next()).toBe('');
    const small = Buffer.from('get b c\r\n');
    expect(parser.parse(small, 0, small.length, 0)).toBe(small.length);
    expect(describeRequest(parser, small)).toBe('get ["b","c"]');
  });

  it('keeps the memory of a line for its keys only if they fill half of it', () => {
    const parser = new RequestParser({ itemBytesMax: 1024, multiGetLineBytesMax: 1024 * 1024 });
    const isKept = (count: number) => {
      const shared = Buffer.alloc(8192);
      const line = shared.subarray(0, shared.write(`get ${'a '.repeat(count)}\r\n`));
      expect(parser.parse(line, 0, line.length, 0)).toBe(line.length);
      return parser.keyList(line).bytes.buffer === shared.buffer;
    };
    expect([isKept(3000), isKept(1000)]).toEqual([true, false]);
  });
});
