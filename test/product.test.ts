import { describe, expect, it } from 'vitest';
import { spawnCluster } from './support/spawn-cluster.ts';

/**
 * What raftkv does, seen from outside. Each test starts three real nodes with `raftkv spawn`. `send` works like netcat:
 * it writes lines of the memcached protocol to a new TCP connection, and returns the lines of the reply.
 *
 *   set KEY FLAGS TTL BYTES        followed by the value
 *   cas KEY FLAGS TTL BYTES CAS    the same, but only if the item still has the CAS value that `gets` returned
 */

describe('a cluster of three nodes', () => {
  it('serves set, get, cas and delete through every node', async () => {
    const { nodes } = await spawnCluster();

    for (const node of nodes) {
      expect(await node.send('set greeting 0 0 5', 'hello')).toEqual(['STORED']);
      expect(await node.send('get greeting')).toEqual(['VALUE greeting 0 5', 'hello', 'END']);

      const cas = casValueOf(await node.send('gets greeting'));
      expect(await node.send(`cas greeting 0 0 5 ${cas}`, 'howdy')).toEqual(['STORED']);
      expect(await node.send(`cas greeting 0 0 5 ${cas}`, 'stale')).toEqual(['EXISTS']);

      // Once a write is acknowledged, no node returns an older value.
      for (const reader of nodes)
        expect(await reader.send('get greeting')).toEqual(['VALUE greeting 0 5', 'howdy', 'END']);

      expect(await node.send('delete greeting')).toEqual(['DELETED']);
      for (const reader of nodes) expect(await reader.send('get greeting')).toEqual(['END']);
    }
  });

  it('lets exactly one of 30 clients win a race on cas', async () => {
    const { nodes, leader } = await spawnCluster();
    const clients = nodes.flatMap((node) => [...'abcdefghij'].map((letter) => ({ node, name: `${node.id}${letter}` })));
    expect(await leader.send('set winner 0 0 6', 'nobody')).toEqual(['STORED']);

    for (let round = 1; round <= 5; round++) {
      const cas = casValueOf(await leader.send('gets winner'));
      const race = clients.map(({ node, name }) => node.send(`cas winner 0 0 2 ${cas}`, name));
      const replies = (await Promise.all(race)).flat();

      expect(replies.filter((reply) => reply !== 'EXISTS')).toEqual(['STORED']);
      const winner = clients[replies.indexOf('STORED')];
      expect(await leader.send('get winner')).toEqual(['VALUE winner 0 2', winner?.name, 'END']);
    }
  });

  it('keeps serving when its leader is killed, and updates that node when it returns', async () => {
    const { leader, followers, kill, revive } = await spawnCluster();
    expect(await leader.send('set color 0 0 3', 'red')).toEqual(['STORED']);

    await kill(leader);
    expect(await followers[0].send('get color')).toEqual(['VALUE color 0 3', 'red', 'END']);
    expect(await followers[1].send('set color 0 0 4', 'blue')).toEqual(['STORED']);

    await revive();
    expect(await leader.send('get color')).toEqual(['VALUE color 0 4', 'blue', 'END']);
  });

  it('confirms no read or write without a majority, and recovers when the majority returns', async () => {
    const { leader, followers, kill, revive } = await spawnCluster({ requestTimeoutMs: 500 });
    // A busy machine can exceed so short a timeout, so `poll` retries the requests that must succeed.
    await expect.poll(() => leader.send('set color 0 0 3', 'red')).toEqual(['STORED']);

    await kill(...followers);
    expect(await leader.send('get color')).toEqual(['SERVER_ERROR no quorum']);
    expect(await leader.send('set size 0 0 5', 'large')).toEqual(['SERVER_ERROR no quorum: outcome unknown']);

    await revive();
    await expect.poll(() => leader.send('get color')).toEqual(['VALUE color 0 3', 'red', 'END']);
  });

  it('keeps every acknowledged write when all nodes are killed and restarted', async () => {
    const { nodes, leader, kill, restart } = await spawnCluster();
    expect(await leader.send('set kept 0 0 3', 'yes')).toEqual(['STORED']);
    expect(await leader.send('set deleted 0 0 2', 'no')).toEqual(['STORED']);
    expect(await leader.send('delete deleted')).toEqual(['DELETED']);

    await kill(...nodes);
    await restart();

    for (const node of nodes) expect(await node.send('get kept deleted')).toEqual(['VALUE kept 0 3', 'yes', 'END']);
  });
});

/** The reply to `gets` starts with `VALUE KEY FLAGS BYTES CAS`. */
function casValueOf([header]: string[]): string | undefined {
  return header?.split(' ')[4];
}
