import { describe, expect, it } from 'vitest';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { ask } from '../../support/http-client.ts';

const ITEM_BYTES_MAX = 2000;
const STORE_BYTES_MAX = 1000;
const OVERFILLS = 'x'.repeat(STORE_BYTES_MAX);
const TOO_LARGE = 'x'.repeat(ITEM_BYTES_MAX);

/** A small store that holds `k`, with the CAS value 1 and a TTL. */
async function newStore() {
  const replica = new FakeReplica({ itemBytesMax: ITEM_BYTES_MAX, storeBytesMax: STORE_BYTES_MAX });
  const http = { host: '127.0.0.1', port: 0, ownHost: 'node-1', origins: [] };
  const { server, port } = await serveStore({ itemBytesMax: ITEM_BYTES_MAX }, replica, { http });
  const client = await newClient(port);
  const send = async (...lines: string[]) => {
    client.send(`${lines.join('\r\n')}\r\nmn\r\n`);
    return (await client.reply('MN\r\n')).split('\r\n').slice(0, -2);
  };
  await send('set k 0 100 3', 'old');
  replica.proposals = [];
  return { replica, send, httpPort: server.httpPort ?? 0 };
}

describe.each([
  ['the store is full', OVERFILLS, 'SERVER_ERROR out of memory storing object', 507],
  ['the value is too large', TOO_LARGE, 'SERVER_ERROR object too large for cache', 413],
])('a set that is rejected because %s', (_, value, error, status) => {
  it.each(['0 % keepold', '0 % keepttl', 'keep %'])('keeps the old value with `set k 0 %s`', async (fields) => {
    const { replica, send } = await newStore();
    const line = `set k 0 ${fields.replace('%', `${value.length}`)}`;
    expect(await send(line, value, `${line} noreply`, value)).toEqual([error]);
    expect(replica.get('k')?.value).toBe('old');
  });

  it('removes the old value without an option, also right after a set with one', async () => {
    const { replica, send } = await newStore();
    const line = `set k 0 0 ${value.length}`;
    expect(await send(`${line} keepold`, value, line, value)).toEqual([error, error]);
    expect(replica.get('k')).toBeUndefined();
  });

  it('keeps the old value over HTTP', async () => {
    const { httpPort } = await newStore();
    expect((await ask(httpPort, 'PUT /items/k', { body: value })).status).toBe(status);
    expect(await ask(httpPort, 'GET /items/k')).toMatchObject({ status: 200, body: 'old' });
  });
});

describe('keepttl and the exptime `keep`', () => {
  it.each([
    'set k 0 5 3 keepttl',
    'set k 0 -1 3 keepttl',
    'set k 0 keep 3',
    'cas k 0 5 3 1 keepttl',
    'cas k 0 keep 3 1',
  ])('keep the expiration time: %s', async (line) => {
    const { replica, send } = await newStore();
    const expiresAtMs = replica.get('k')?.expiresAtMs;
    expect(await send(line, 'new')).toEqual(['STORED']);
    expect([replica.get('k')?.value, replica.get('k')?.expiresAtMs]).toEqual(['new', expiresAtMs]);
  });

  it('give a new item the exptime, or none', async () => {
    const { replica, send } = await newStore();
    await send('set a 0 5 1 keepttl', 'x', 'set b 0 keep 1', 'x');
    const left = ['a', 'b'].map((key) => (replica.get(key)?.expiresAtMs ?? 0) - replica.machine.timeMs);
    expect(left[0]).toBeLessThanOrEqual(5000);
    expect(left.map(Number.isFinite)).toEqual([true, false]);
  });

  it('apply only to set and cas', async () => {
    const { send } = await newStore();
    expect(await send('replace k 0 keep 3', 'new')).toEqual(['CLIENT_ERROR bad command line format']);
  });
});
