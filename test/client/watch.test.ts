import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import { watchStream } from '../../src/client/nodes/watch-stream.ts';
import { serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { answers, clientOf, fakeNode } from './fake-node.ts';
import { createNetwork, ScriptedNode } from './nodes/fake-network.ts';

const WATCH = Buffer.from('watch\r\n');

function signalForTest(): AbortSignal {
  const controller = new AbortController();
  onTestFinished(() => controller.abort());
  return controller.signal;
}

async function nodeOfCluster(clusterId: string) {
  const replica = new FakeReplica();
  replica.clusterId = clusterId;
  return { address: `127.0.0.1:${(await serveStore({}, replica)).port}` };
}

describe('watch', () => {
  it('rejects if the nodes belong to different clusters', async () => {
    const nodes = [await nodeOfCluster('11111111aaaa'), await nodeOfCluster('22222222bbbb')];
    const watching = clientOf(nodes, createManualClock().clock).watch(() => {}, signalForTest());
    await expect(watching).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
  });

  it('ends if the other cluster is only detected after the stream has started', async () => {
    const nodes = [new ScriptedNode(), new ScriptedNode()] as const;
    nodes[0].replyTo = (request) => (request.startsWith('mn notice') ? 'CLUSTER id=11111111\r\nMN 11111111' : 'OK');
    nodes[1].replyTo = () => 'CLUSTER id=22222222\r\nMN 22222222';
    nodes[1].roundTripMs = 500;
    const { pool, timeOf } = createNetwork(nodes);
    await expect(timeOf(watchStream(pool, WATCH, () => {}, []))).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
    expect(nodes[0].requests).toEqual(['watch\r\n']);
    expect(nodes[0].sockets.size).toBe(0);
  });

  it('rejects as soon as the node has left out writes', async () => {
    const write = (key: string) => `ts=1.0 gid=1 type=item_store key=${key} status=stored cmd=set size=1`;
    const node = await fakeNode(answers(`OK\r\n${write('a')}\nskipped=7\n${write('b')}`));
    const keys: string[] = [];
    await expect(clientOf([node]).watch(({ key }) => keys.push(key), signalForTest())).rejects.toMatchObject({
      code: 'WATCH_ENDED',
      message: expect.stringContaining('left out 7'),
    });
    expect(keys).toEqual(['a']);
  });

  it('prefers a node that is not in backoff', async () => {
    const nodes = [new ScriptedNode(), new ScriptedNode()] as const;
    nodes[0].state = 'down';
    const { pool, get, step, run } = createNetwork(nodes);
    void get();
    await step(0);
    const { dials } = nodes[0];
    void watchStream(pool, WATCH, () => {}, [signalForTest()]);
    await run(50);
    expect(nodes[1].requests).toContain('watch\r\n');
    expect(nodes[0].dials).toBe(dials);
  });

  it.each([
    ['an Error', new Error('a bug in the application')],
    ['a RaftkvError', new RaftkvError('NOT_DONE', 'another call has failed')],
    ['undefined', undefined],
  ])('rejects with what its callback throws, and disconnects: %s', async (_, error) => {
    const change = 'ts=1.0 gid=1 type=item_store key=a status=stored cmd=set size=1';
    const node = await fakeNode(answers(`OK\r\n${change}\r\n${change}`));
    const onChange = vi.fn(() => {
      throw error;
    });
    await expect(clientOf([node]).watch(onChange, signalForTest())).rejects.toBe(error);
    expect(onChange).toHaveBeenCalledOnce();
    await node.connected(0);
  });
});
