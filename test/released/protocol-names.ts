import { vi } from 'vitest';
import * as constantReplies from '../../src/memcached/replies.ts';
import { createCredentials } from '../../src/server/access/credentials.ts';
import type { ClientPortOptions } from '../../src/server/clients/connection-host.ts';
import { numbers, packet, type Response, responsesOf } from '../support/binary-packets.ts';
import { newClient, serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { converse } from '../support/text-client.ts';
import type { Facts, Names } from './names.ts';
import {
  BINARY_LOGINS,
  BINARY_REQUESTS,
  type BinaryRequest,
  EXTENSION_REQUESTS,
  TEXT_LOGINS,
  TEXT_REQUESTS,
} from './protocol-requests.ts';

const ITEM_BYTES_MAX = 1000;
const HANG_MS = 20_000;
const CREDENTIALS = [{ user: 'ada', password: 'secret' }];
const STATS = ['stats', 'stats settings', 'stats items', 'stats slabs', 'stats conns', 'stats raftkv'];
/** Changes that `watch` shows. */
const WATCHED = ['set a 0 0 1\r\n5\r\n', 'incr a 1\r\n', 'add a 0 0 1\r\nx\r\n', 'get a\r\n', 'delete a\r\n'];

/**
 * Returns the replies that clients get, and the fields of `stats` and `watch`. Must be called inside a test, which
 * stops the servers when it ends.
 */
export async function namesOfProtocol(): Promise<Names> {
  const credentials = createCredentials(CREDENTIALS);
  return {
    'text protocol': await textReplies(await serve(), TEXT_REQUESTS),
    'text protocol with authFile': await textReplies(await serve({ credentials }), TEXT_LOGINS),
    'extensions of the text protocol': await textReplies(await serve(), EXTENSION_REQUESTS),
    // Some are hard to provoke.
    'errors of the text protocol': Object.fromEntries(errorLines().map((line) => [line, []])),
    'binary protocol': await binaryReplies(await serve(), BINARY_REQUESTS),
    'binary protocol with authFile': await binaryReplies(await serve({ credentials }), BINARY_LOGINS),
    ...(await statistics(await serve())),
    watch: await watchedFields(await serve()),
    'lock queue': await lockQueueReplies(await serve()),
  };
}

/** The clock is frozen, so that replies do not vary. */
async function serve(options: Partial<ClientPortOptions> = {}): Promise<number> {
  const { clock } = createManualClock();
  const replica = new FakeReplica({ clock, itemBytesMax: ITEM_BYTES_MAX });
  return (await serveStore({ itemBytesMax: ITEM_BYTES_MAX }, replica, { clock, ...options })).port;
}

async function textReplies(port: number, requests: readonly string[]): Promise<Facts> {
  const facts: Record<string, string[]> = {};
  for (const request of requests)
    facts[shorten(request)] = withAndWithoutLevel(withoutIds(withoutVersion(await converse(port, `${request}\r\n`))));
  return facts;
}

/** The reported memcached version increases as the node supports more features. */
const withoutVersion = (reply: string) => reply.trimEnd().replace(constantReplies.PROTOCOL_VERSION, '…');

/** Session ids, stream positions and the CAS values of transactions are opaque to clients. */
const withoutIds = (reply: string) => reply.replace(/^(OK|COMMITTED|EN) \d\S*/gm, '$1 …');

/** Clients ignore unknown fields of a cluster notice, so it still serves those that predate `level`. */
const withAndWithoutLevel = (reply: string) => [
  ...new Set(['$1 level=…', '$1'].map((line) => reply.replace(/^(CLUSTER .*) level=\d+/m, line))),
];

const shorten = (text: string) => text.replace(/(.)\1{99,}/g, (run, letter) => `${letter} × ${run.length}`);

const errorLines = () =>
  Object.values(constantReplies)
    .map((reply) => reply.toString('latin1').trimEnd())
    .filter((line) => line.includes('ERROR'));

async function binaryReplies(port: number, requests: readonly BinaryRequest[]): Promise<Facts> {
  const facts: Record<string, string[]> = {};
  for (const { name, opcode, extras = [], ...fields } of requests) {
    const responses = responsesOf(await converse(port, packet(opcode, { ...fields, extras: numbers(...extras) })));
    const shown = responses.map((response) => withoutVersion(describeResponse(response)));
    facts[`0x${opcode.toString(16).padStart(2, '0')} ${name}`] = [shown.join('; ')];
  }
  return facts;
}

function describeResponse({ status, extras, key, value }: Response): string {
  const hex = (bytes: string) => `0x${Buffer.from(bytes, 'latin1').toString('hex')}`;
  return [
    `status ${status}`,
    ...(extras === '' ? [] : [`extras ${hex(extras)}`]),
    ...(key === '' ? [] : [`key ${key}`]),
    // A number is bytes, too.
    ...(value === '' ? [] : [`value ${/^[ -~\r\n]*$/.test(value) ? value : hex(value)}`]),
  ].join(', ');
}

async function statistics(port: number): Promise<Names> {
  await converse(port, 'set a 0 0 1\r\nx\r\n');
  const names: Record<string, Facts> = {};
  for (const subject of STATS) {
    const lines = (await converse(port, `${subject}\r\n`)).matchAll(/^STAT (\S+) (.*)\r$/gm);
    const typeOf = (value: string) => (/^\d+(\.\d+)?$/.test(value) ? 'number' : 'text');
    // `stats conns` names each connection by its number.
    const general = (name: string) => name.replace(/^\d+:(?=addr|listen_addr|state|secs)/, '<id>:');
    names[subject] = Object.fromEntries(
      Array.from(lines, ([, name = '', value = '']) => [general(name), [typeOf(value)]]),
    );
  }
  return names;
}

/** The fields of each kind of line. */
async function watchedFields(port: number): Promise<Facts> {
  const watcher = await newClient(port);
  watcher.send('watch fetchers mutations\r\n');
  await watcher.reply('OK\r\n');
  for (const request of WATCHED) await converse(port, request);
  const lines = (await watcher.reply('cmd=delete clsid=1 size=1\n')).trimEnd().split('\n');
  return Object.fromEntries(
    lines.map((line) => {
      const fields = line.split(' ').map((field) => field.split('=') as [string, string]);
      const { type = '', cmd = '', status = '' } = Object.fromEntries(fields);
      return [[type, cmd, status].filter((word) => word !== '').join(' '), fields.map(([name]) => name)];
    }),
  );
}

/** These requests need connections that stay open, because a half-close ends a wait. */
async function lockQueueReplies(port: number): Promise<Facts> {
  const facts: Record<string, string[]> = {};
  const start = async (request: string) => {
    const client = await newClient(port);
    client.send(`${request}\r\n`);
    return async () => {
      facts[request] = [withoutIds((await client.reply('\r\n')).trimEnd())];
    };
  };
  const untilWaiters = async (count: number) => {
    const describe = async () => (await converse(port, 'me lock\r\n')).trimEnd();
    await vi.waitUntil(async () => (await describe()).endsWith(` waiters=${count}`), { timeout: HANG_MS });
    facts['me lock'] = [await describe()];
  };
  const recordHolder = await start('add lock 0 30 3 wait=5000\r\nada');
  await recordHolder();
  const recordWaiter = await start('add lock 0 30 5 wait=5000,100\r\ngrace');
  await untilWaiters(1);
  const recordSubscriber = await start('follow lock o I1 W1000,0');
  await recordSubscriber();
  await untilWaiters(2);
  await converse(port, 'delete lock\r\n');
  await recordWaiter();
  return facts;
}
