import { describe, expect, it } from 'vitest';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { converse } from '../../support/text-client.ts';

const BAD_LINE = 'CLIENT_ERROR bad command line format\r\n';
const UNAUTHENTICATED = 'CLIENT_ERROR unauthenticated\r\n';
const LOGIN = 'set login 0 0 10\r\nada secret\r\n';
const SET_VICTIM = 'set victim 0 0 1\r\nx\r\n';
const VICTIM = 'VALUE victim 0 1\r\nx\r\nEND\r\n';
const VALUE = 'delete victim';

/** The lines of storage commands, with `#` for the length. */
const STORAGE_LINES = [
  'set k 0 0 #',
  'set k 0 0 # noreply',
  'add k 0 0 # wait=100',
  'replace k 0 0 #',
  'append k 0 0 #',
  'prepend k 0 0 #',
  'cas k 0 0 # 1',
  'ms k #',
  'ms k # q',
  '1 set k 0 0 #',
  '1 set k 0 0 # noreply',
  '1 ms k #',
];
const INVALID_LENGTHS = ['-1', 'NaN', '1.5', '2147483646', '4294967295', '4294967296'];
const INVALID_NUMBERS = ['0', '01', '1x', '9007199254740992'];

async function serveVictim(): Promise<number> {
  const { port } = await serveStore();
  await converse(port, SET_VICTIM);
  return port;
}

async function serveVictimWithPassword(): Promise<number> {
  const credentials = createCredentials([{ user: 'ada', password: 'secret' }]);
  const { port } = await serveStore({}, new FakeReplica(), { credentials });
  await converse(port, LOGIN + SET_VICTIM);
  return port;
}

describe('a storage command with an invalid length', () => {
  it.each(STORAGE_LINES)('gets an error, and nothing after it runs: %s', async (line) => {
    const port = await serveVictim();
    for (const length of INVALID_LENGTHS) {
      expect(await converse(port, `${line.replace('#', length)}\r\n${VALUE}\r\nmn\r\n`), length).toBe(BAD_LINE);
    }
    expect(await converse(port, 'get victim\r\n')).toBe(VICTIM);
  });

  it.each([
    ['pipelined requests', 'set a 0 0 1\r\n1\r\nincr a 1\r\nget victim\r\n', /^STORED\r\n2\r\nVALUE victim.*END\r\n$/s],
    ['`session`', 'session\r\n', /^OK \S+ 0\r\n$/],
    ['`begin`', `begin\r\n${VALUE}\r\n`, /^OK\r\n$/],
  ])('closes the connection after the replies to %s', async (_, earlier, replies) => {
    const port = await serveVictim();
    const client = await newClient(port);
    client.send(`${earlier}set k 0 0 -1\r\n${VALUE}\r\ncommit\r\n`);
    const [before, after] = (await client.rest()).split(BAD_LINE);
    expect(before).toMatch(replies);
    expect(after).toBe('');
    expect(await converse(port, 'get victim\r\n')).toBe(VICTIM);
  });

  it.each(['follow other', 'follow other I1'])('closes a connection that has subscribed with `%s`', async (follow) => {
    const port = await serveVictim();
    const client = await newClient(port);
    client.send(`${follow}\r\nset k 0 0 -1\r\nmn\r\n`);
    const received = await client.rest();
    expect(received).toContain(BAD_LINE);
    expect(received).toMatch(/^EN /m);
    expect(received).not.toContain('MN');
  });

  it.each(STORAGE_LINES)('closes the connection before the login: %s', async (line) => {
    const port = await serveVictimWithPassword();
    for (const length of ['-1', 'NaN', '4294967296']) {
      const sent = `${line.replace('#', length)}\r\n${LOGIN}${VALUE}\r\n`;
      expect(await converse(port, sent), length).toBe(UNAUTHENTICATED);
    }
    expect(await converse(port, `${LOGIN}get victim\r\n`)).toBe(`STORED\r\n${VICTIM}`);
  });
});

describe('a storage command that is refused', () => {
  it.each(INVALID_NUMBERS)('has its value skipped if its sequence number is %s', async (number) => {
    const port = await serveVictim();
    for (const line of [`set k 0 0 ${VALUE.length}`, `ms k ${VALUE.length}`]) {
      expect(await converse(port, `${number} ${line}\r\n${VALUE}\r\nget victim\r\n`)).toBe(`ERROR\r\n${VICTIM}`);
    }
    expect(await converse(port, `${number} set k 0 0 -1\r\n${VALUE}\r\nmn\r\n`)).toBe('ERROR\r\n');
  });

  const otherThanLogins = STORAGE_LINES.filter((line) => !line.startsWith('set'));
  it.each(otherThanLogins)('has its value skipped before the login: %s', async (line) => {
    const port = await serveVictimWithPassword();
    const value = LOGIN + VALUE;
    for (const end of ['\r\n', '\n']) {
      const sent = `${line.replace('#', String(value.length))}${end}${value}${end}${LOGIN}get victim\r\n`;
      expect(await converse(port, sent)).toBe(`${UNAUTHENTICATED}STORED\r\n${VICTIM}`);
    }
  });
});

it('runs no body of an HTTP request whose method is a number', async () => {
  const port = await serveVictim();
  for (const method of ['1', '0']) expect(await converse(port, `${method} / HTTP/1.1\r\n\r\n${VALUE}\r\n`)).toBe('');
});

describe('any other typo', () => {
  const TYPOS = ['set k', 'set k hello', 'set k 0 0', 'ms k', 'sett k 0 0 x', 'get set a b c d', 'incr k x', '0 get k'];

  it.each([...TYPOS, 'set k x 0 1\r\nv', 'set k 0 0 1\r\ntoo long'])('keeps the connection: %j', async (typo) => {
    expect(await converse(await serveVictim(), `${typo}\r\nget victim\r\n`)).toContain(VICTIM);
  });

  it.each(TYPOS)('keeps the connection before the login: %s', async (typo) => {
    const replies = await converse(await serveVictimWithPassword(), `${typo}\r\n${LOGIN}get victim\r\n`);
    expect(replies).toBe(`${UNAUTHENTICATED}STORED\r\n${VICTIM}`);
  });
});
