import { connect } from 'node:net';
import { text as readText } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { basicAuth, credentialsOf } from '../../support/users.ts';
import { COUNT, rawPut, reasonOf, serve } from './request-id-store.ts';

const STREAM = { headers: { accept: 'text/event-stream' } };
const VALUE = { body: 'secret' };

describe('a request that names a cluster', () => {
  it.each([
    ['GET /items/a', {}],
    ['PUT /items/a', { body: 'new' }],
    ['DELETE /items/a', {}],
    ['GET /items', {}],
    ['GET /locks', {}],
    ['GET /whoami', {}],
    ['POST /transactions', COUNT],
  ])('is served only there: %s', async (line, request) => {
    const { send, replica } = await serve({ cluster: 'live' });
    for (const own of ['live', replica.clusterId]) {
      await send('PUT /items/a', VALUE);
      const before = await send('GET /items');
      expect(reasonOf(await send(`${line}?cluster=${own.slice(0, -1)}`, request))).toBe('421 WRONG_CLUSTER');
      expect((await send(`${line}?cluster=`, request)).status).toBe(400);
      expect(await send('GET /items')).toEqual(before);
      expect((await send(`${line}?cluster=${own}`, request)).status).toBeLessThan(300);
    }
  });

  it('uses up its request ID only there, under either name', async () => {
    const { send, replica } = await serve({ cluster: 'live' });
    await send('PUT /items/a?requestId=1&cluster=staging', VALUE);
    for (const query of ['cluster=live', `cluster=${replica.clusterId}`, ''])
      expect((await send(`POST /transactions?requestId=1&${query}`, COUNT)).body).toContain('["1"]');
  });

  it('leaves a pipeline intact when it is refused', async () => {
    const { port } = await serve({ cluster: 'live' });
    const socket = connect(port, '127.0.0.1').end(rawPut('/items/a?cluster=staging') + rawPut('/items/b?cluster=live'));
    expect((await readText(socket)).match(/(?<=HTTP\/1.1 )\d+/g)).toEqual(['421', '204']);
  });

  it.each(['/items?', '/items?match=*&', '/items?key=a&key=b&', '/locks?'])(
    'names it in the next of %s',
    async (path) => {
      const { send } = await serve({ cluster: 'live' });
      for (const key of 'ab') await send(`PUT /items/${key}?ttl=9`, { body: '10cc10cc-0000-8000-0000-000000000000' });
      const { next } = JSON.parse((await send(`GET ${path}limit=1&cluster=live`)).body);
      const other = await serve({ cluster: 'staging' });
      expect([(await send(`GET ${next}`)).status, (await other.send(`GET ${next}`)).status]).toEqual([200, 421]);
    },
  );

  it('can be retried at a node that has no id yet', async () => {
    const { send, replica } = await serve({ cluster: 'live' });
    const id = replica.clusterId;
    replica.clusterId = '';
    for (const path of ['/whoami', `/items?cluster=${id}`]) expect((await send(`GET ${path}`)).status).toBe(503);
    expect((await send(`GET /items?cluster=${id}`, STREAM)).body).toContain('retry: ');
    replica.clusterId = id;
    expect((await send(`GET /items?cluster=${id}`)).status).toBe(200);
    expect((await send('GET /items?cluster=staging', STREAM)).status).toBe(421);
  });

  it('only as a label in a request ID is served', async () => {
    const { send } = await serve({ cluster: 'live' });
    expect((await send('POST /transactions?requestId=job=7/cluster=eu', COUNT)).status).toBe(200);
  });
});

const USERS = { shop: { read: ['é:'], write: ['shop:'] }, idle: {}, anonymous: { read: ['public:'] } };

it.each([
  [null, null, [''], ['']],
  ['shop', credentialsOf(USERS), ['shop:', 'é:'], ['shop:']],
  ['shop', credentialsOf(USERS, false), [''], ['']],
  ['idle', credentialsOf(USERS), [], []],
  ['anonymous', credentialsOf(USERS), ['public:'], []],
])('/whoami tells %s the grants that are in effect', async (user, credentials, read, write) => {
  const { send, replica } = await serve({ cluster: 'live', credentials });
  const { body } = await send('GET /whoami', { headers: user === null || user === 'anonymous' ? {} : basicAuth(user) });
  expect(JSON.parse(Buffer.from(body, 'latin1').toString())).toEqual({
    cluster: { name: 'live', id: replica.clusterId },
    user,
    grants: { read, write },
    itemBytesMax: 1024 * 1024,
  });
});
