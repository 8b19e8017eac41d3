import { describe, expect, it, vi } from 'vitest';
import type { ClientLimits } from '../../../src/server/sharing/limits.ts';
import { SUBSCRIPTION_BYTES } from '../../../src/server/streams/shared-subscriptions.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { converse, type TextClient } from '../../support/text-client.ts';
import { credentialsOf, loginsOf, passwordOf, permissionsOf } from '../../support/users.ts';

const set = (key: string, value = '1') => `set ${key} 0 0 ${value.length}\r\n${value}\r\n`;
const repeat = (count: number, text: (i: number) => string) =>
  Array.from({ length: count }, (_, i) => text(i)).join('');
/** Joins the lines with commas, omits CAS values, and replaces positions with `@`. */
const compact = (text: string) =>
  text
    .replaceAll(/ c\d+/g, '')
    .replaceAll(/01234567-\d+/g, '@')
    .trim()
    .replaceAll('\r\n', ', ');

async function readUntil(client: TextClient, end: string): Promise<string> {
  let text = '';
  while (!compact(text).endsWith(end)) text += await client.reply('\r\n');
  return compact(text);
}

async function exchange(client: TextClient, requests: string[], expected: string): Promise<void> {
  client.send(requests.map((line) => `${line}\r\n`).join(''));
  let text = '';
  while (text.split('\r\n').length <= expected.split(', ').length && compact(text) !== expected)
    text += await client.reply('\r\n');
  expect(compact(text)).toBe(expected);
}

async function serve(limits: Partial<ClientLimits> = {}) {
  const { clock, advance } = createManualClock();
  const served = await serveStore(limits, undefined, { clock });
  return { ...served, client: await newClient(served.port), heartbeat: () => advance(5000) };
}

describe('subscriptions that share a connection', () => {
  it('get their own changes and syncs until they are canceled, and one heartbeat together', async () => {
    const { port, client, heartbeat } = await serve();
    await exchange(client, ['follow a I1', 'follow b o v I2'], 'OK, OK, ID 1, EN @, ID 2, EN @');
    await converse(port, set('b', 'x') + set('bb'));
    await exchange(client, [], 'ID 2, VA 1 kb, x, EN @');
    await exchange(client, ['mn I1'], 'MN, ID 1, EN @');
    heartbeat();
    await exchange(client, [], 'HB @');
    await exchange(client, ['unfollow 2', 'unfollow 2'], 'OK, NOT_FOUND');
    await converse(port, set('b') + set('a1'));
    await exchange(client, [], 'ID 1, HD ka1, EN @');
    await exchange(client, ['unfollow 1', 'follow b o I1 P0'], 'OK, OK, ID 1, RS, HD kb, EN @');
    await converse(port, 'flush_all\r\n');
    await exchange(client, [], 'ID 1, RS, EN @');
  });

  it('survive invalid requests', async () => {
    const { client } = await serve();
    await exchange(client, ['follow a I1'], 'OK, ID 1, EN @');
    for (const [error, ...requests] of [
      ['subscription id is in use', 'follow b I1'],
      ['invalid flag', 'follow b I', 'follow b I-1', `follow b I${'9'.repeat(16)}`, 'list b I2'],
      ['duplicate flag', 'follow b I2 I3'],
      ['bad command line format', 'unfollow', 'unfollow x', 'unfollow 1 2'],
      ['only follow with an id, unfollow, mn and quit are possible on this connection', 'follow b', 'get a', 'begin'],
    ]) {
      for (const request of requests) await exchange(client, [request], `CLIENT_ERROR ${error}`);
    }
    await exchange(client, ['mn I7', 'mn I1'], 'MN, MN, ID 1, EN @');
  });

  it('get a change ahead of a large copy, which waits for the client and holds back the heartbeat position', async () => {
    const { port, client, heartbeat } = await serve();
    await converse(
      port,
      repeat(2500, (i) => set(`big${1000 + i}`, 'x'.repeat(300))),
    );
    client.send('follow lock o I1\r\nfollow big v I2\r\n');
    expect(await readUntil(client, 'PS')).not.toContain('kbig2000');
    await converse(port, set('lock'));
    await exchange(client, [], 'ID 1, HD klock, EN @');
    heartbeat();
    await exchange(client, [], 'HB');
    client.send('mn\r\n');
    expect(await readUntil(client, 'PS')).toContain('kbig2000');
    client.end();
    expect(compact(await client.rest())).toMatch(/kbig3499, x+, EN @$/);
  });

  it('cost no work for other keys, and scan a burst of changes once rather than once each', async () => {
    const { port, client, replica, heartbeat } = await serve();
    client.send(repeat(300, (i) => `follow k${i} o I${i}\r\n`));
    await readUntil(client, 'ID 299, EN @');
    await converse(port, set('other'));
    heartbeat();
    await exchange(client, [], 'HB @');
    const { changes } = replica.view.store;
    const read = changes.read.bind(changes);
    let scanned = 0;
    vi.spyOn(changes, 'read').mockImplementation((offset, visit) =>
      read(offset, (...key) => ++scanned > 0 && visit(...key)),
    );
    await converse(
      port,
      repeat(300, (i) => set(`k${i}`)),
    );
    expect((await readUntil(client, 'HD kk299, EN @')).match(/HD/g)).toHaveLength(300);
    expect(scanned).toBe(300);
    expect(replica.view.store.keyOrderBytes).toBe(0);
  });

  it('are limited per connection and per node, and count as client memory until they end', async () => {
    const { port, server, client } = await serve({ connectionSubscriptionsMax: 2, subscriptionsMax: 3 });
    const other = await newClient(port);
    const refusal = 'SERVER_ERROR too many subscriptions';
    await exchange(
      client,
      ['follow a o I1', 'follow a o I2', 'follow a o I3'],
      `OK, OK, ${refusal}, ID 1, EN @, ID 2, EN @`,
    );
    await exchange(other, ['follow a I1', 'follow a I2'], `OK, ${refusal}, ID 1, EN @`);
    expect(server.heldBytes).toBe(3 * SUBSCRIPTION_BYTES);
    client.destroy();
    await exchange(other, ['unfollow 1'], 'OK');
    await vi.waitUntil(() => server.heldBytes === 0, 60_000);
  });

  it('are denied one by one: when requested, while waiting for the leader, and later', async () => {
    const credentials = credentialsOf({ app: { read: ['a', 'b'] } });
    const { port, replica } = await serveStore({}, undefined, { credentials, clock: createManualClock().clock });
    const client = await newClient(port);
    const denial = (prefix: string) => `permission denied: user app lacks read permission for prefix "${prefix}"`;
    client.send(set('login', `app ${passwordOf('app')}`));
    await exchange(client, ['follow a I1', 'follow b I2'], 'STORED, OK, OK, ID 1, EN @, ID 2, EN @');
    await exchange(client, ['follow c I3'], `CLIENT_ERROR ${denial('c')}`);
    replica.hold = true;
    client.send('follow bb I4\r\n');
    await vi.waitUntil(() => replica.pendingReads === 1, 60_000);
    const users = { app: { read: ['a'] } };
    credentials.replace(loginsOf(users), permissionsOf(users));
    await exchange(client, [], `DN 2 ${denial('b')}`);
    replica.hold = false;
    replica.release();
    await exchange(client, [], `CLIENT_ERROR ${denial('bb')}`);
    await exchange(client, ['mn I2', 'mn I1'], 'MN, MN, ID 1, EN @');
  });
});
