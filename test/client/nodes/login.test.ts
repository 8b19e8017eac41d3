import { describe, expect, it, onTestFinished } from 'vitest';
import type { Client } from '../../../src/client/api.ts';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { connectPatiently, newClient, type ServedStore, serveStore } from '../../support/client-port.ts';
import { closedPort } from '../../support/closed-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';

const LOGIN = { user: 'shop', password: 's3cret' };

const serveWithAuthFile = (replica = new FakeReplica()) =>
  serveStore({}, replica, { credentials: createCredentials([LOGIN]) });

function clientOf(nodes: readonly ServedStore[], login: { user?: string; password?: string }): Client {
  const client = connectPatiently({ nodes: nodes.map(({ port }) => `127.0.0.1:${port}`), ...login });
  onTestFinished(() => client.close());
  return client;
}

/** Opens the connections for reads, writes, listings, `follow` and `watch`. Returns the keys in the store. */
async function useEveryConnection(client: Client): Promise<string[]> {
  const stop = new AbortController();
  const watching = client.watch(() => stop.abort(), stop.signal);
  while (!stop.signal.aborted) await client.set('a', 'x');
  await watching;
  expect(await client.get('a')).toBe('x');
  expect((await client.follow('a')).items.size).toBe(1);
  return [...(await client.list('')).keys()];
}

describe('a client with a password', () => {
  it('does not store it on nodes that require no login', async () => {
    const replica = new FakeReplica();
    // With two nodes, the client also opens a connection to compare their clusters.
    const nodes = [await serveStore({}, replica), await serveStore({}, replica)];
    expect(await useEveryConnection(clientOf(nodes, LOGIN))).toEqual(['a']);
  });

  it('logs in on every connection to nodes that require it, without a failed login', async () => {
    const node = await serveWithAuthFile();
    expect(await useEveryConnection(clientOf([node], LOGIN))).toEqual(['a']);
    const operator = await newClient(node.port);
    operator.send('set auth 0 0 11\r\nshop s3cret\r\nstats\r\n');
    const stats = await operator.reply('END\r\n');
    expect(stats).toContain('STAT auth_cmds 6\r\n');
    expect(stats).toContain('STAT auth_errors 0\r\n');
  });

  it('works while only some nodes require a login', async () => {
    const replica = new FakeReplica();
    const nodes = [await serveWithAuthFile(replica), await serveStore({}, replica)];
    expect(await useEveryConnection(clientOf(nodes, LOGIN))).toEqual(['a']);
  });
});

describe('a node that requires a login', () => {
  it.each([
    ['no password', {}, 'unauthenticated'],
    ['a wrong password', { ...LOGIN, password: 'wrong' }, 'authentication failure'],
  ])('refuses a client with %s', async (_, login, reply) => {
    const client = clientOf([await serveWithAuthFile()], login);
    const refusal = { code: 'ACCESS_REFUSED', message: expect.stringContaining(reply) };
    await expect(client.get('a')).rejects.toMatchObject(refusal);
    await expect(client.follow('a')).rejects.toMatchObject(refusal);
    await expect(client.watch(() => {}, new AbortController().signal)).rejects.toMatchObject(refusal);
  });

  it('is reported by `watch` even if a later node is down', async () => {
    const nodes = [`127.0.0.1:${(await serveWithAuthFile()).port}`, `127.0.0.1:${closedPort()}`];
    const client = connectPatiently({ nodes, ...LOGIN, password: 'wrong' });
    onTestFinished(() => client.close());
    const watching = client.watch(() => {}, new AbortController().signal);
    await expect(watching).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
  });

  it('is skipped by `watch` if a later node accepts the client', async () => {
    const replica = new FakeReplica();
    const open = await serveStore({}, replica);
    const stop = new AbortController();
    const watching = clientOf([await serveWithAuthFile(replica), open], {}).watch(() => stop.abort(), stop.signal);
    const writer = clientOf([open], {});
    const write = async () => {
      while (!stop.signal.aborted) await writer.set('a', 'x');
    };
    await expect(Promise.all([watching, write()])).resolves.toEqual([undefined, undefined]);
  });
});
