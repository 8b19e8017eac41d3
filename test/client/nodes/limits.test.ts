import { describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/main.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { answers, clientOf, fakeNode } from '../fake-node.ts';
import { createNetwork, ScriptedNode } from './fake-network.ts';

function clientAt(port: number, timeoutMs = 15_000) {
  const client = connect({ nodes: [`127.0.0.1:${port}`], timeoutMs });
  onTestFinished(() => client.close());
  return client;
}

describe('an error that a limit caused has its usual code, and a reason', () => {
  it('for a full store, also in a transaction', async () => {
    const client = clientAt((await serveStore({}, new FakeReplica({ storeBytesMax: 1_000 }))).port);
    const expected = { code: 'REQUEST_REFUSED', reason: 'STORE_FULL' };
    await expect(client.set('a', 'x'.repeat(2_000))).rejects.toMatchObject(expected);
    await expect(client.transact(async (tx) => tx.set('a', 'x'.repeat(2_000)))).rejects.toMatchObject(expected);
  });

  it('for a full disk', async () => {
    const client = clientOf([await fakeNode(answers('SERVER_ERROR disk full: nothing was changed'))]);
    await expect(client.set('a', 'x')).rejects.toMatchObject({ code: 'NOT_DONE', reason: 'DISK_FULL' });
  });

  it('for a connection limit, in calls and subscriptions', async () => {
    const { get, incr, streams, timeOf } = createNetwork([Object.assign(new ScriptedNode(), { state: 'full' })]);
    for (const start of [get, incr, () => streams.follow('a')])
      await expect(timeOf(start())).rejects.toMatchObject({ code: 'NOT_DONE', reason: 'CONNECTIONS_FULL' });
  });

  it('for a connection limit, in a watch and in events', async () => {
    const { port } = await serveStore({ connectionsMax: 1 });
    const other = await newClient(port);
    other.send('mn\r\n');
    await other.reply('MN\r\n');
    const client = clientAt(port);
    const event = new Promise((resolve) => client.once('error', resolve));
    const watching = client.watch(() => {}, new AbortController().signal);
    await expect(watching).rejects.toMatchObject({ code: 'NOT_DONE', reason: 'CONNECTIONS_FULL' });
    expect(await event).toMatchObject({ code: 'PEER_UNREACHABLE', reason: 'CONNECTIONS_FULL' });
  });
});

it('gives no reason to another refusal, even if it quotes the words of a limit', async () => {
  const client = clientOf([await fakeNode(answers('CLIENT_ERROR out of memory: ERROR Too many open connections'))]);
  const error: unknown = await client.set('a', 'x').catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: 'REQUEST_REFUSED' });
  expect(error).not.toHaveProperty('reason');
});
