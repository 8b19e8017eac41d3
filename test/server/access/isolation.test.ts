import { describe, expect, it, onTestFinished } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import { Command, type CommandSpec, commandSpecOf } from '../../../src/requests/commands.ts';
import { Denials } from '../../../src/server/access/denials.ts';
import { openClientPort } from '../../../src/server/clients/client-port.ts';
import { packet } from '../../support/binary-packets.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { connectText, converse, turn } from '../../support/text-client.ts';
import { basicAuth, credentialsOf, passwordOf, textLogin } from '../../support/users.ts';
import {
  binaryRequests,
  httpRequests,
  ITEM_BYTES_MAX,
  percentEncoded,
  type Target,
  TEXT_REQUESTS,
} from './sample-requests.ts';

/**
 * A user who is confined to the prefix `shop:` can neither read, change nor detect a key under `bank:`. Each request
 * runs against two stores that differ only under `bank:`, while that prefix is being written to. The replies must be
 * the same, and the items under `bank:` must not change.
 */

const USERS = {
  ops: { write: [''], flush: true, admin: 'full' },
  shop: { write: ['shop:'] },
  auditor: { write: ['shop:'], read: ['bank:'] },
} as const;
type UserName = keyof typeof USERS;
type ProtocolName = 'text' | 'binary' | 'http';
type CommandName = keyof typeof Command;

const set = (key: string, value: string) => `set ${key} 0 0 ${value.length}\r\n${value}\r\n`;
const SHARED_ITEMS = set('shop:own', '1') + set('shop:k', '41');
/** `bank:k` is stale in one store, so that a plain `mg` could win its token, and missing in the other. */
const STORES = [
  { items: `${set('bank:k', '41')}md bank:k I\r\n${set('bank:a', 'x')}`, traffic: 'bank:live1' },
  { items: `${set('bank:b', 'yy')}md bank:b I\r\n${set('raftkv:probe', 'z')}`, traffic: 'bank:live22' },
] as const;

async function openStore(items: string) {
  const replica = new FakeReplica({ itemBytesMax: ITEM_BYTES_MAX });
  const denials = new Denials({ warn() {} });
  const server = await openClientPort({
    ...{ host: '127.0.0.1', port: 0, clock: systemClock, logger: silentLogger, version: '', storeBytesMax: 1e9 },
    ...{ replica, denials, credentials: credentialsOf(USERS), limits: { itemBytesMax: ITEM_BYTES_MAX } },
    http: { host: '127.0.0.1', port: 0, ownHost: 'localhost', origins: [] },
  });
  const asOperator = (requests: string) => converse(server.port, textLogin('ops') + requests);
  await asOperator(`stats detail on\r\n${SHARED_ITEMS}${items}`);
  return {
    server,
    replica,
    asOperator,
    denialCount: () => Object.values(denials.counts.enforced).reduce((a, b) => a + b),
  };
}

/** Everything that is stored outside `shop:`, apart from access times. */
function foreignItems({ view }: FakeReplica): string {
  const items: string[] = [];
  for (const entries = view.entries(); ; ) {
    const next = entries.next();
    if (next.done) return items.sort().join('\n');
    const [key, { value, flags, cas, expiresAtMs, tokens }] = next.value;
    if (!key.startsWith('shop:')) items.push([key, value, flags, cas, expiresAtMs, tokens].join());
  }
}

async function targetOf(prefix: string): Promise<Target> {
  const { server, replica } = await openStore(STORES[0].items);
  await server.stop();
  return { prefix, key: `${prefix}k`, cas: replica.get(`${prefix}k`)?.cas ?? 0 };
}

const LOGINS: Readonly<Record<ProtocolName, (user: string) => string>> = {
  text: textLogin,
  binary: (user) => packet(Opcode.saslAuth, { key: 'PLAIN', value: `\0${user}\0${passwordOf(user)}` }),
  http: () => '',
};

async function runOn({ items, traffic }: (typeof STORES)[number], protocol: ProtocolName, bytes: string) {
  const { server, replica, asOperator, denialCount } = await openStore(items);
  try {
    const before = foreignItems(replica);
    const readBefore = server.counters.bytes_read;
    const client = await connectText(protocol === 'http' ? (server.httpPort ?? 0) : server.port);
    client.send(bytes);
    // The counter falls if the request resets the statistics.
    while (server.counters.bytes_read >= readBefore && server.counters.bytes_read < readBefore + bytes.length)
      await turn();
    do await turn();
    while (replica.pendingReads + replica.pendingWrites > 0);
    await asOperator(`${set(traffic, 'x')}get ${traffic}\r\ndelete ${traffic}\r\n`);
    client.end();
    const replies = withoutGlobalState(await client.rest());
    client.destroy();
    return { replies, hasChanged: foreignItems(replica) !== before, isDenied: denialCount() > 0 };
  } finally {
    await server.stop();
  }
}

/** Removes statistics, log positions and times, which are cluster-wide. Both stores use the same CAS values. */
function withoutGlobalState(replies: string): string {
  return replies
    .replace(/^(STAT \S+) [\d.]+\r$/gm, '$1')
    .replace(/01234567-\d+/g, 'position')
    .replace(/^date: .*$| la=\d+/gm, '')
    .replace(/pid\d+[\s\S]*curr_items[\s\S]*/, 'the statistics of the binary protocol');
}

function requestsOf(protocol: ProtocolName, target: Target, user: UserName, name?: CommandName): string[] {
  if (protocol === 'binary') return binaryRequests(target);
  if (protocol === 'http') return httpRequests(target, basicAuth(user).authorization);
  const samples = name === undefined ? Object.values(TEXT_REQUESTS) : [TEXT_REQUESTS[name]];
  return samples.flatMap((sample) => sample(target)).map((request) => `${request}\r\n`);
}

/** Describes each request that has changed `bank:`, or whose reply depends on it although it must not. */
async function findLeaks(protocol: ProtocolName, user: UserName, name?: CommandName): Promise<string[]> {
  const leaks: string[] = [];
  for (const request of requestsOf(protocol, await targetOf('bank:'), user, name)) {
    const bytes = LOGINS[protocol](user) + request;
    const [first, second] = await Promise.all([runOn(STORES[0], protocol, bytes), runOn(STORES[1], protocol, bytes)]);
    const shown = JSON.stringify(request.slice(0, 200));
    if (first.hasChanged || second.hasChanged) leaks.push(`${shown} changes a foreign item`);
    if (user === 'shop' && first.replies !== second.replies) {
      leaks.push(`${shown} gets ${JSON.stringify(first.replies)} and ${JSON.stringify(second.replies)}`);
    }
  }
  return leaks;
}

const PROTOCOLS = ['text', 'binary', 'http'] as const;
const ROWS = Object.entries(Command).map(([name, command]) => ({
  name: name as CommandName,
  command,
  ...commandSpecOf(command),
}));

describe.each(PROTOCOLS)('over %s', { timeout: 120_000 }, (protocol) => {
  it('a confined user can neither read, change nor detect foreign keys', { tags: 'long' }, async () => {
    expect(await findLeaks(protocol, 'shop')).toEqual([]);
  });

  it('a user with read access cannot change foreign keys', { tags: 'long' }, async () => {
    expect(await findLeaks(protocol, 'auditor')).toEqual([]);
  });

  it('a confined user gets the same replies as an operator, unless the request goes beyond the prefix', {
    tags: 'long',
  }, async () => {
    const target = await targetOf('shop:');
    const [own, unconfined] = [requestsOf(protocol, target, 'shop'), requestsOf(protocol, target, 'ops')];
    let allowed = 0;
    for (const [index, request] of own.entries()) {
      const confined = await runOn(STORES[0], protocol, LOGINS[protocol]('shop') + request);
      if (confined.isDenied) {
        for (const key of [target.key, btoa(target.key), percentEncoded(target.key)])
          expect(request).not.toContain(key);
        continue;
      }
      if (request.startsWith('GET /whoami')) continue;
      const operator = await runOn(STORES[0], protocol, LOGINS[protocol]('ops') + unconfined[index]);
      expect(confined.replies, request).toBe(operator.replies);
      allowed++;
    }
    expect(allowed).toBeGreaterThan(own.length / 2);
  });
});

describe('the isolation test', { timeout: 60_000 }, () => {
  /** `metaPeek` only ever replaces a request that has been checked as `metaGet`. */
  const checked = ROWS.filter(({ name, permission }) => permission !== 'none' && name !== 'metaPeek');
  /** These protect no keys. permissions.test.ts covers them. */
  const keyless: readonly CommandName[] = ['session', 'statsControl'];
  const protocolOf = (name: CommandName) => (name === 'transact' ? 'http' : 'text');

  function weaken(command: Command, permission: CommandSpec['permission']): void {
    const spec = commandSpecOf(command);
    const original = spec.permission;
    Object.assign(spec, { permission });
    onTestFinished(() => void Object.assign(spec, { permission: original }));
  }

  it.each(checked.filter(({ name }) => !keyless.includes(name)))(
    'fails if $name needs no permission',
    { tags: 'long' },
    async (row) => {
      weaken(row.command, 'none');
      expect(await findLeaks(protocolOf(row.name), 'shop', row.name)).not.toEqual([]);
    },
  );

  const writes = checked.filter(({ permission }) => permission === 'write' || permission === 'readOrWrite');
  it.each(writes)('fails if $name needs only read access', { tags: 'long' }, async ({ command, name }) => {
    weaken(command, 'read');
    expect(await findLeaks('text', 'auditor', name)).not.toEqual([]);
  });

  it('needs no permission only for commands that touch no key', () => {
    const unchecked = ROWS.filter(({ permission, keys }) => permission === 'none' && keys !== 'none');
    expect(unchecked.map(({ name }) => name)).toEqual(['commit']);
  });
});
