import { describe, expect, it } from 'vitest';
import { parseClusterNotice } from '../../../src/client/nodes/greeting.ts';
import { createNetwork, ScriptedNode } from './fake-network.ts';

/** A scripted node that reports its cluster. Node N has the address `node:N`. */
class Member extends ScriptedNode {
  name = 'shop';
  id = 'aaaa';
  index = 1;
  members = [1, 2, 3];
  server: 'raftkv' | 'memcached' = 'raftkv';

  get #notice(): string {
    return `CLUSTER name=${this.name} id=${this.id} index=${this.index} members=${this.members.map((port) => `node:${port}`)}\r\n`;
  }

  announce(index: number, members: number[]): void {
    Object.assign(this, { index, members });
    for (const socket of this.sockets) socket.emit('data', Buffer.from(this.#notice));
  }

  override replyTo(request: string): string | null {
    if (this.state !== 'up') return super.replyTo(request);
    if (this.server === 'memcached') return request.startsWith('mn') ? 'MN' : 'ERROR';
    if (!request.startsWith('mn notice')) return super.replyTo(request);
    return `${this.#notice}MN ${this.id}`.trim();
  }
}

/** A client that has made one call, to the first of the `configured` nodes. */
async function connectTo(configured: number[], all: Partial<Member> = {}, discovery = true) {
  const create = () => Object.assign(new Member(), all);
  const nodes = [create(), create(), create(), create(), create(), create()] as const;
  const network = createNetwork(nodes, { nodes: configured.map((port) => ({ host: 'node', port })), discovery });
  const restores: string[] = [];
  Object.assign(network.settings.observer, { onRestore: (...details: string[]) => restores.push(details.join(' ')) });
  const call = () => network.timeOf(network.get());
  await call();
  return { ...network, nodes, restores, call };
}

const NOT_DONE = { code: 'NOT_DONE' };

describe('member discovery', () => {
  it('uses a learned address only after the configured ones have failed', async () => {
    const { nodes, call } = await connectTo([1, 3]);
    nodes[1].state = 'down';
    await call();
    expect(nodes[2].dials).toBe(0);
    nodes[3].state = 'down';
    await call();
    expect(nodes[2].requests).toHaveLength(1);
  });

  it.each([
    ['if no configured address is advertised, as behind a proxy', 4, true],
    ['if it is turned off', 1, false],
  ] as const)('is not used %s', async (_, port, discovery) => {
    const { nodes, call } = await connectTo([port], {}, discovery);
    nodes[port].state = 'down';
    await expect(call()).rejects.toMatchObject(NOT_DONE);
    expect(nodes.filter(({ dials }) => dials > 0)).toEqual([nodes[port]]);
  });

  it('follows one replacement after another while the client is idle, without sending requests', async () => {
    const { nodes, run, call } = await connectTo([1], { members: [1] });
    for (const port of [1, 2, 3, 4] as const) {
      for (const node of nodes) node.announce(port + 1, [port + 1]);
      nodes[port].state = 'down';
      await run(2_000);
    }
    await run(60_000);
    expect(nodes[5].received).toHaveLength(1);
    await call();
    expect(nodes[5].sockets.size).toBe(1);
  });

  it('stops when the client is closed', async () => {
    const { nodes, run, sender } = await connectTo([1]);
    nodes[1].state = 'down';
    await run(2_000);
    await sender.close();
    await run(2_000);
    expect(nodes.flatMap(({ sockets }) => [...sockets])).toEqual([]);
  });

  it('ignores the outdated members of a lagging node', async () => {
    const { nodes, call } = await connectTo([1, 2], { members: [1, 2] });
    nodes[1].announce(2, [1, 2, 4]);
    nodes[1].state = 'down';
    await call();
    nodes[2].state = 'down';
    await call();
    expect(nodes[4].requests).toHaveLength(1);
  });

  it('does not wait for the machines of removed members', async () => {
    const { nodes, call } = await connectTo([1, 2, 3]);
    nodes[1].announce(2, [4, 5]);
    for (const node of nodes.slice(1, 4)) node.state = 'frozen';
    nodes[1].disconnect();
    expect(await call()).toBeLessThan(100);
  });

  it('reads IPv6 addresses, and skips unknown fields and unusable addresses', () => {
    const { members } = parseClusterNotice('CLUSTER later=1 members=[::1]:5,db:0,db:70000,a/b:1,,db-2:6');
    expect(members).toEqual([
      { host: '::1', port: 5 },
      { host: 'db-2', port: 6 },
    ]);
  });
});

describe('a client', () => {
  it.each<[string, Partial<Member>]>([
    ['a cluster with another name', { name: 'other', id: 'bbbb' }],
    ['a node that has joined no cluster', { id: '' }],
    ['memcached', { server: 'memcached' }],
  ])('sends no call to %s, and returns to its own cluster', async (_, stranger) => {
    const { nodes, call, events } = await connectTo([1, 2], { members: [1, 2] });
    Object.assign(nodes[2], stranger);
    nodes[1].state = 'down';
    await expect(call()).rejects.toMatchObject(NOT_DONE);
    nodes[1].state = 'up';
    await call();
    expect(nodes[2].requests).toEqual([]);
    expect(events.includes('error CONFIG_INVALID')).toBe(stranger.name === 'other' || stranger.server === 'memcached');
  });

  it('follows a restore only once no node of the known id responds, however slowly, and reports it', async () => {
    const { nodes, call, restores } = await connectTo([1, 2], { members: [1, 2] });
    nodes[2].id = 'bbbb';
    nodes[1].roundTripMs = 1_000;
    nodes[1].disconnect();
    await call();
    expect([nodes[2].requests, restores]).toEqual([[], []]);
    nodes[1].state = 'frozen';
    await call();
    expect(restores).toEqual(['node:2 aaaa bbbb']);
    expect(nodes[1].sockets.size).toBe(0);
  });
});

describe('a reused address', () => {
  it.each(['full', 'denying'] as const)('is not taken for a restore while a member is %s', async (state) => {
    const { nodes, call, restores } = await connectTo([1, 2], { members: [1, 2] });
    nodes[2].id = 'bbbb';
    nodes[1].state = state;
    nodes[1].disconnect();
    await expect(call()).rejects.toThrow();
    expect([nodes[2].requests, restores]).toEqual([[], []]);
  });

  it('is not taken for a restore if it was only learned', async () => {
    const { nodes, call } = await connectTo([1], { members: [1, 2] });
    nodes[2].id = 'bbbb';
    nodes[1].state = 'down';
    await expect(call()).rejects.toMatchObject(NOT_DONE);
  });

  it('does not fail calls by refusing the password, if its member was removed', async () => {
    const { nodes, get, run, timeOf } = await connectTo([1, 2]);
    nodes[1].announce(2, [1]);
    nodes[2].state = 'denying';
    nodes[1].state = 'down';
    const reading = get();
    await run(1_000);
    nodes[1].state = 'up';
    await timeOf(reading);
    expect(nodes[1].requests.length).toBeGreaterThan(1);
  });
});
