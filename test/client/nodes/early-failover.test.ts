import { describe, expect, it } from 'vitest';
import { createSender } from '../../../src/client/nodes/failover.ts';
import { watchStream } from '../../../src/client/nodes/watch-stream.ts';
import { createConnectedNetwork, createNetwork, ScriptedNode } from './fake-network.ts';

const FAILOVER_MS_MAX = 600;

describe('a client whose node stops responding', () => {
  it.each(['frozen', 'no-leader'] as const)(
    'fails over in well under a second from a node that is %s',
    async (state) => {
      const { nodes, events, get, incr, timeOf } = await createConnectedNetwork();
      nodes[0].state = state;
      expect(await timeOf(Promise.all([get(), incr()]))).toBeLessThan(FAILOVER_MS_MAX);
      expect(nodes[1].requests.toSorted()).toEqual(['2 incr n 1\r\n', 'get a\r\n', 'session a-1 2\r\n']);
      expect(events).toEqual(['connect node:0', 'error PEER_UNREACHABLE', 'connect node:1', 'failover node:0 node:1']);
    },
  );

  it('goes straight to the node that responds, and closes its probes', async () => {
    const { nodes, get, timeOf } = await createConnectedNetwork();
    nodes[0].state = 'frozen';
    nodes[1].state = 'frozen';
    expect(await timeOf(get())).toBeLessThan(FAILOVER_MS_MAX);
    expect([nodes[1].sockets.size, nodes[2].sockets.size]).toEqual([0, 1]);
  });

  it('fails over shortly after the others have elected a leader', async () => {
    const { nodes, incr, run, timeOf } = await createConnectedNetwork();
    for (const node of nodes) node.state = node === nodes[0] ? 'frozen' : 'no-leader';
    const count = incr();
    await run(600);
    nodes[1].state = 'up';
    expect(await timeOf(count)).toBeLessThan(250);
  });

  it('fails over as early after the whole network has stalled', async () => {
    const { nodes, incr, run, timeOf } = await createConnectedNetwork();
    for (const node of nodes) node.handshakeMs = 1_500;
    nodes[0].slowRequests = /incr/;
    const stalled = incr();
    await run(2_000);
    for (const node of nodes) node.handshakeMs = 0;
    nodes[0].slowRequests = null;
    await timeOf(stalled);
    await run(2_000);
    nodes[0].state = 'frozen';
    expect(await timeOf(incr())).toBeLessThan(FAILOVER_MS_MAX);
  });

  it('fails over early on its first connection, in a listing and in a watch', async () => {
    const nodes = [new ScriptedNode(), new ScriptedNode()] as const;
    nodes[0].state = 'frozen';
    const first = createNetwork(nodes);
    expect(await first.timeOf(first.incr())).toBeLessThan(FAILOVER_MS_MAX);
    const second = createNetwork(nodes);
    const lister = createSender({ ...second.settings, hasSession: false }, second.pool);
    const listing = lister.send([], Buffer.from('list *\r\n'), 'read', { lastLine: /^EN/ });
    expect(await second.timeOf(listing)).toBeLessThan(FAILOVER_MS_MAX);
    const third = createNetwork(nodes);
    void watchStream(third.pool, Buffer.from('watch\r\n'), () => {}, []);
    await third.run(FAILOVER_MS_MAX);
    expect(nodes[1].requests).toContain('watch\r\n');
  });

  it('moves all subscriptions as soon as one of them waits for the node', async () => {
    const { nodes, streams, timeOf } = await createConnectedNetwork();
    const subscribing = Promise.all([streams.follow('a'), streams.follow('b')]);
    await timeOf(subscribing);
    const [waiting] = await subscribing;
    nodes[0].state = 'frozen';
    expect(await timeOf(waiting.current())).toBeLessThan(FAILOVER_MS_MAX);
    expect(nodes[1].requests.filter((text) => text.startsWith('follow'))).toHaveLength(2);
  });

  it('neither resends nor gives up on a write without a session', async () => {
    const { nodes, get, incr, touch, run, timeOf } = await createConnectedNetwork({ hasSessions: false });
    nodes[0].state = 'frozen';
    const writes = Promise.all([incr(), touch()]);
    expect(await timeOf(get())).toBeLessThan(FAILOVER_MS_MAX);
    await run(2_000);
    expect(nodes[1].requests).toEqual(['get a\r\n']);
    await run(1_000);
    expect(nodes[1].requests).toEqual(['get a\r\n']);
    nodes[0].state = 'up';
    await timeOf(writes);
  });

  it('fails over at the node timeout if only its own connection is stuck', async () => {
    const { nodes, incr, timeOf } = await createConnectedNetwork();
    nodes[0].slowRequests = /incr/;
    expect(Math.floor((await timeOf(incr())) / 100)).toBe(30);
  });
});

describe('a client whose idle connections were dropped silently', () => {
  async function connectAndDrop(nodeCount: number, idleMs: number) {
    const node = new ScriptedNode();
    const network = createNetwork([node, new ScriptedNode()].slice(0, nodeCount));
    const subscribing = network.streams.follow('a');
    await network.timeOf(Promise.all([network.get(), network.touch(), subscribing]));
    await network.run(idleMs);
    node.sockets.clear();
    return { ...network, node, subscription: await subscribing };
  }

  it.each([1, 2])('reconnects to the same node in well under a second (%i addresses)', async (nodeCount) => {
    const { get, timeOf, events } = await connectAndDrop(nodeCount, 0);
    expect(await timeOf(get())).toBeLessThan(700);
    expect(events).toEqual(['connect node:0', 'connect node:0']);
  });

  it('resends a write in its session', async () => {
    const { incr, timeOf, node } = await connectAndDrop(1, 1_000);
    expect(await timeOf(incr())).toBeLessThan(700);
    expect(node.requests).toEqual(expect.arrayContaining(['session a-1 2\r\n', '2 incr n 1\r\n']));
  });

  it('resumes a subscription that is waiting for the node', async () => {
    const { subscription, timeOf } = await connectAndDrop(1, 1_000);
    expect(await timeOf(subscription.current())).toBeLessThan(700);
  });

  it('does not take a large upload for that', async () => {
    const { nodes, sender, events, run } = await createConnectedNetwork();
    await run(1_000);
    nodes[0].slowRequests = /incr/;
    void sender.send(['n'], Buffer.from('incr n 1'.padEnd(100_000)), 'once');
    await run(2_500);
    expect(events).toEqual(['connect node:0']);
  });
});

describe('a client whose node is healthy', () => {
  it('stays during a large transfer or a slow write, without contacting other nodes', async () => {
    const { nodes, events, incr, run, timeOf } = await createConnectedNetwork();
    nodes[0].slowRequests = /incr/;
    const count = incr();
    await run(2_500);
    nodes[0].slowRequests = null;
    await timeOf(count);
    expect([events, nodes[1].dials, nodes[0].sockets.size]).toEqual([['connect node:0'], 0, 2]);
  });

  it('probes an overloaded node only once in 3 seconds, however many calls are slow', async () => {
    const { nodes, incr, run, timeOf } = await createConnectedNetwork();
    const { dials } = nodes[0];
    for (let i = 0; i < 8; i++) {
      nodes[0].slowRequests = /incr/;
      const count = incr();
      await run(600);
      nodes[0].slowRequests = null;
      await timeOf(count);
    }
    expect(nodes[0].dials - dials).toBe(2);
  });

  it('probes less often while all nodes are slow to accept connections, but not if only one is', async () => {
    const roundsWith = async (slowNodeCount: number) => {
      const { nodes, incr, run, timeOf } = await createConnectedNetwork();
      for (const node of nodes.slice(0, slowNodeCount)) node.handshakeMs = 1_000;
      // These answer greetings, but give the client no reason to move.
      for (const node of nodes.slice(1)) node.state = 'no-leader';
      const { dials } = nodes[0];
      for (let i = 0; i < 12; i++) {
        nodes[0].slowRequests = /incr/;
        const count = incr();
        await run(2_000);
        nodes[0].slowRequests = null;
        await timeOf(count);
      }
      return nodes[0].dials - dials;
    };
    expect([await roundsWith(3), await roundsWith(1)]).toEqual([4, 8]);
  });

  it.each([100, 400, 1_000])('stays on a network with a round trip of %i ms', async (roundTripMs) => {
    const { nodes, events, incr, run, timeOf } = await createConnectedNetwork({ roundTripMs });
    nodes[0].slowRequests = /incr/;
    const count = incr();
    await run(2_500);
    nodes[0].slowRequests = null;
    await timeOf(count);
    expect(events).toEqual(['connect node:0']);
  });

  it('stays during an election, even if its node learns the result last', async () => {
    const { nodes, events, incr, run, timeOf } = await createConnectedNetwork();
    for (const node of nodes) node.state = 'no-leader';
    const count = incr();
    await run(1_500);
    nodes[1].state = 'up';
    await run(100);
    nodes[0].state = 'up';
    await timeOf(count);
    await run(1_000);
    expect(events).toEqual(['connect node:0']);
  });

  it('stays if the node is at its connection limit and rejects the probe', async () => {
    const { nodes, events, incr, run } = await createConnectedNetwork();
    nodes[0].slowRequests = /incr/;
    nodes[0].state = 'full';
    void incr();
    await run(2_500);
    expect(events).toEqual(['connect node:0']);
  });

  it('reads the replies that arrived while the application was suspended beyond all timeouts', async () => {
    const { events, streams, get, incr, step, run, timeOf } = await createConnectedNetwork();
    const subscribing = streams.follow('a');
    await timeOf(subscribing);
    const subscription = await subscribing;
    const results = Promise.all([get(), incr(), subscription.current()]);
    await step(60_000);
    expect(await results).toMatchObject([{ line: 'END' }, { line: '1' }, undefined]);
    await run(1_000);
    expect([events, subscription.status]).toEqual([['connect node:0'], 'connected']);
  });

  it('sends no probes for an idle subscription or watch', async () => {
    const { nodes, pool, streams, run } = await createConnectedNetwork();
    void streams.follow('a');
    void watchStream(pool, Buffer.from('watch\r\n'), () => {}, []);
    await run(4_000);
    expect(nodes.map(({ dials }) => dials)).toEqual([4, 0, 0]);
  });
});
