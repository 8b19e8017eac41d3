import { afterEach, describe, expect, it } from 'vitest';
import { cleanUp, NO_PORT, startNode, type TestNode } from './support.ts';

/**
 * Tests connections between nodes with the same, different or no cluster ids (docs/internals/design/membership.md,
 * "Cluster id").
 */

afterEach(cleanUp);

const OWN = 'a'.repeat(32);
const OTHER = 'b'.repeat(32);

async function startTwo(clusterIds: readonly [string, string]): Promise<[TestNode, TestNode]> {
  const one = await startNode({ id: 1, peers: { 2: NO_PORT }, clusterId: clusterIds[0] });
  const two = await startNode({ id: 2, peers: { 1: one.transport.port }, clusterId: clusterIds[1] });
  return [one, two];
}

describe('nodes of different clusters', () => {
  it('cannot connect, and both report it and log both cluster ids', async () => {
    const nodes = await startTwo([OWN, OTHER]);
    await Promise.all(nodes.map((node) => node.until(() => node.events.length > 0)));
    expect(nodes.map(({ events }) => events[0])).toEqual(['foreign peer 2', 'foreign peer 1']);
    for (const { logs, transport } of nodes) {
      const refusal = logs.find(({ level }) => level === 'warn');
      expect([refusal?.message, refusal?.message]).toEqual([
        expect.stringContaining(OWN),
        expect.stringContaining(OTHER),
      ]);
      expect([transport.isUp(1), transport.isUp(2)]).toEqual([false, false]);
    }
  });
});

describe('a node without a cluster id', () => {
  it('connects to a node that has one, and learns that id', async () => {
    const nodes = await startTwo(['', OWN]);
    await Promise.all(nodes.map((node) => node.until(() => node.events.length > 0)));
    expect(nodes.map(({ events, clusterIds }) => [events, clusterIds])).toEqual([
      [['up 2'], [OWN]],
      [['up 1'], ['']],
    ]);
  });

  it('reconnects when it gets one, so that both sides know it', async () => {
    const [one, two] = await startTwo(['', OWN]);
    await Promise.all([one, two].map((node) => node.until(() => node.events.length === 1)));
    one.transport.setClusterId(OWN);
    await Promise.all([one, two].map((node) => node.until(() => node.events.length === 3)));
    expect([one.events, two.events]).toEqual([
      ['up 2', 'lost 2', 'up 2'],
      ['up 1', 'lost 1', 'up 1'],
    ]);
    expect([one.clusterIds, two.clusterIds]).toEqual([
      [OWN, OWN],
      ['', OWN],
    ]);
  });

  it('is disconnected if it gets a different id from that of its peer', async () => {
    const [one, two] = await startTwo(['', OWN]);
    await Promise.all([one, two].map((node) => node.until(() => node.events.length === 1)));
    one.transport.setClusterId(OTHER);
    await Promise.all([one, two].map((node) => node.until(() => node.events.length === 3)));
    // It keeps retrying, so there may be more events.
    expect([one.events.slice(0, 3), two.events.slice(0, 3)]).toEqual([
      ['up 2', 'lost 2', 'foreign peer 2'],
      ['up 1', 'lost 1', 'foreign peer 1'],
    ]);
  });

  it('connects to another node without one, until one of them gets an id', async () => {
    const [one, two] = await startTwo(['', '']);
    await Promise.all([one, two].map((node) => node.until(() => node.events.length === 1)));
    two.transport.setClusterId(OWN);
    await Promise.all([one, two].map((node) => node.until(() => node.events.length === 3)));
    expect(one.clusterIds).toEqual(['', OWN]);
  });

  it('logs only the connections made after both sides have joined the cluster', async () => {
    const [one, two] = await startTwo(['', '']);
    const nodes = [one, two];
    await Promise.all(
      nodes.map((node) => node.until(() => node.allEvents.some((event) => event.startsWith('bulk up')))),
    );
    for (const node of nodes) node.transport.setClusterId(OWN);
    const ofLinks = ({ logs }: TestNode) => logs.filter(({ level }) => level !== 'debug').map(({ message }) => message);
    await Promise.all(nodes.map((node) => node.until(() => ofLinks(node).length > 0)));
    expect(nodes.map(ofLinks)).toEqual([['connection to peer is up'], ['connection to peer is up']]);
  });
});
