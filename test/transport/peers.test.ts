import { afterEach, describe, expect, it, vi } from 'vitest';
import { supportedVersions } from '../../src/base/versions.ts';
import { decodeRefusal, encodeRefusal, removedRefusal } from '../../src/transport/handshake.ts';
import { DEFAULT_LIMITS, NO_PROBLEM, type PeerAddress } from '../../src/transport/types.ts';
import { createManualClock } from '../support/manual-clock.ts';
import {
  cleanUp,
  dialAs,
  dialRaw,
  frameOf,
  HOST,
  helloFrom,
  listenRaw,
  NO_PORT,
  PATIENCE_MS,
  pattern,
  type RawPeer,
  startNode,
  type TestNode,
} from './support.ts';

afterEach(cleanUp);

const at = (id: number, port: number): PeerAddress => ({ id, host: HOST, port });
const nodeAt = (id: number, node: TestNode) => at(id, node.transport.port);
const has = (node: TestNode, ...events: string[]) => node.until(() => events.every((e) => node.allEvents.includes(e)));
const count = (node: TestNode, event: string) => node.allEvents.filter((each) => each === event).length;

/** Log every refusal, so that tests can wait for it. */
const TALKATIVE = { repeatedWarningMs: 0 };

async function startPair() {
  const one = await startNode({ id: 1, peers: { 2: NO_PORT }, limits: TALKATIVE });
  const two = await startNode({ id: 2, peers: { 1: one.transport.port }, limits: TALKATIVE });
  await Promise.all([has(one, 'bulk up 2'), has(two, 'bulk up 1')]);
  return { one, two };
}

/** Counts the open sockets. A closed socket is released at the end of the next event loop iteration. */
async function openSockets(): Promise<number> {
  for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate);
  return process.getActiveResourcesInfo().filter((name) => name.startsWith('TCP')).length;
}

describe('an added peer', () => {
  it('is dialed by the higher id and accepted by the lower', async () => {
    const one = await startNode({ id: 1, peers: {} });
    const two = await startNode({ id: 2, peers: {} });
    expect(two.transport.send(1, [Buffer.from('x')])).toBe(false);
    one.transport.setPeers([nodeAt(2, two)], []);
    two.transport.setPeers([nodeAt(1, one)], []);
    await Promise.all([has(one, 'up 2', 'bulk up 2'), has(two, 'up 1', 'bulk up 1')]);
    expect(one.allEvents).toEqual(['up 2', 'bulk up 2']);
    expect(two.transport.send(1, [Buffer.from('x')])).toBe(true);
    await one.until(() => one.frames.length === 1);
  });

  it('is accepted after connecting too early, and a node is never its own peer', async () => {
    const one = await startNode({ id: 1, peers: {}, limits: { refusedRedialMs: 20 } });
    const two = await startNode({ id: 2, peers: { 1: one.transport.port }, limits: { refusedRedialMs: 20 } });
    await two.until(() => (two.transport.stats().peers[0]?.refusals ?? 0) > 0);
    one.transport.setPeers([at(1, NO_PORT), nodeAt(2, two)], []);
    await has(one, 'up 2');
    expect(one.transport.stats().peers.map(({ peer }) => peer)).toEqual([2]);
    expect(two.events).toEqual(['up 1']);
  });

  it('is treated as an initial peer if it was added before the start', async () => {
    const one = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const two = await startNode({
      id: 2,
      peers: { 3: NO_PORT },
      beforeStart: (transport) => transport.setPeers([nodeAt(1, one)], [3]),
    });
    await has(two, 'up 1');
    expect(two.transport.stats().peers.map(({ peer }) => peer)).toEqual([1]);
  });
});

describe('an unchanged peer', () => {
  it('keeps its connections and loses no frames, however often other peers change', async () => {
    const { one, two } = await startPair();
    let sent = 0;
    for (let round = 0; round < 200; round++) {
      one.transport.setPeers([at(2, NO_PORT), ...(round % 2 ? [at(3, NO_PORT)] : [])], round % 2 ? [] : [3]);
      two.transport.setPeers([nodeAt(1, one), at(3 + round, NO_PORT)], []);
      for (const transport of [one.transport, two.transport]) {
        const to = transport === one.transport ? 2 : 1;
        expect(transport.send(to, [pattern(3000, sent)])).toBe(true);
        expect(transport.sendSnapshotFrame(to, [pattern(30_000, sent)])).toBe(true);
      }
      sent += 1;
      if (round % 10 === 0) await new Promise(setImmediate);
    }
    for (const node of [one, two]) {
      await node.until(() => node.frames.length === sent && node.bulkFrames.length === sent);
      for (const [i, { frame }] of node.frames.entries()) expect(frame.equals(pattern(3000, i))).toBe(true);
      for (const [i, { frame }] of node.bulkFrames.entries()) expect(frame.equals(pattern(30_000, i))).toBe(true);
      expect(node.allEvents.length).toBe(2);
    }
  });
});

describe('a released peer', () => {
  it('receives the queued frames, and each side is notified of the disconnect once, asynchronously', async () => {
    const { one, two } = await startPair();
    const big = pattern(8 * 1024 * 1024, 1);
    for (let i = 0; i < 3; i++) expect(one.transport.send(2, [big])).toBe(true);
    expect(one.transport.sendSnapshotFrame(2, [big])).toBe(true);
    one.transport.setPeers([], []);
    expect(one.allEvents).toEqual(['up 2', 'bulk up 2']);
    expect([one.transport.isUp(2), one.transport.send(2, [big]), one.transport.sendSnapshotFrame(2, [big])]).toEqual([
      false,
      false,
      false,
    ]);
    await has(two, 'lost 1');
    expect(two.frames.map(({ frame }) => frame.equals(big))).toEqual([true, true, true]);
    await two.until(() => (two.transport.stats().peers[0]?.refusals ?? 0) > 0);
    expect(one.allEvents.slice(0, 4)).toEqual(['up 2', 'bulk up 2', 'lost 2', 'unknown peer 2']);
    expect(two.events).toEqual(['up 1', 'lost 1']);
  });

  it('is reported as disconnected before it reconnects, even if it returns immediately', async () => {
    const { one, two } = await startPair();
    for (let round = 1; round <= 20; round++) {
      const [node, other, id] = round % 2 ? [one, two, 2] : [two, one, 1];
      node.transport.setPeers([], []);
      node.transport.setPeers([nodeAt(id, other)], []);
      await Promise.all([one, two].map((each) => each.until(() => each.allEvents.length >= 2 + 3 * round)));
      for (const each of [one, two]) {
        const [peer] = each === one ? [2] : [1];
        expect(each.events).toEqual(
          Array.from({ length: 2 * round + 1 }, (_, i) => `${i % 2 ? 'lost' : 'up'} ${peer}`),
        );
      }
    }
  });

  it('is reported as disconnected first even if it returns within the same iteration', async () => {
    const { clock } = createManualClock();
    const endless = { ...clock, endOfIteration: () => {} };
    const one = await startNode({ id: 1, peers: { 2: NO_PORT }, clock: endless });
    const two = await startNode({ id: 2, peers: { 1: one.transport.port }, clock: endless });
    await Promise.all([has(one, 'bulk up 2'), has(two, 'bulk up 1')]);
    for (const node of [one, two]) node.transport.setPeers([], []);
    one.transport.setPeers([at(2, NO_PORT)], []);
    two.transport.setPeers([nodeAt(1, one)], []);
    await Promise.all([one, two].map((node) => node.until(() => node.allEvents.length === 5)));
    expect([one.events, two.events]).toEqual([
      ['up 2', 'lost 2', 'up 2'],
      ['up 1', 'lost 1', 'up 1'],
    ]);
  });

  it('gets no new connection if it is released by the handler for its replaced connection', async () => {
    const one = await startNode({
      id: 1,
      peers: { 2: NO_PORT },
      onEvent: (event, { transport }) => event === 'lost 2' && transport.setPeers([], []),
    });
    await dialAs(2, 1, one.transport.port);
    const newer = dialRaw(one.transport.port);
    newer.write(helloFrom(2, 1), frameOf('ping'));
    await newer.until(() => newer.closed);
    expect(one.allEvents).toEqual(['up 2', 'lost 2']);
  });

  it('has its dial in progress canceled', async () => {
    const dialed: RawPeer[] = [];
    const { port } = await listenRaw((peer) => dialed.push(peer));
    // Freeze time so that no timeout closes anything.
    const two = await startNode({ id: 2, peers: { 1: port }, clock: createManualClock().clock });
    const probe = dialRaw(port);
    await new Promise((done) => probe.socket.once('connect', done));
    while (dialed.length < 2) await new Promise(setImmediate);
    two.transport.setPeers([], []);
    await dialed[0]?.until(() => dialed[0]?.closed === true);
  });

  it('that never reads is disconnected after the timeout', async () => {
    const manual = createManualClock();
    const one = await startNode({ id: 1, peers: { 2: NO_PORT }, clock: manual.clock, limits: { stopMsMax: 777 } });
    const peer = await dialAs(2, 1, one.transport.port);
    await has(one, 'up 2');
    peer.socket.pause();
    one.transport.send(2, [Buffer.alloc(30 * 1024 * 1024)]);
    one.transport.setPeers([], []);
    await has(one, 'lost 2');
    expect(manual.pending()).toBe(2);
    manual.advance(777);
    expect(manual.pending()).toBe(0);
    peer.socket.resume();
    await peer.until(() => peer.closed);
  });

  it('gets no connection if it is released during its handshake', async () => {
    const one = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const peer = dialRaw(one.transport.port);
    peer.write(helloFrom(2, 1));
    await peer.until(() => peer.received.length === 1);
    one.transport.setPeers([], [2]);
    peer.write(frameOf('ping'));
    await peer.until(() => peer.closed);
    expect(one.allEvents).toEqual([]);
  });

  it('can be released by any connection event handler, at any time', async () => {
    for (const moment of ['up 1', 'bulk up 1', 'lost 1']) {
      const one = await startNode({ id: 1, peers: { 2: NO_PORT } });
      const two = await startNode({
        id: 2,
        peers: { 1: one.transport.port },
        onEvent: (event, { transport }) => event === moment && transport.setPeers([], []),
      });
      if (moment === 'lost 1') {
        await has(two, 'bulk up 1');
        one.transport.setPeers([], []);
      }
      await has(two, 'lost 1');
      expect(two.transport.stats().peers).toEqual([]);
      expect(count(two, 'up 1')).toBe(1);
      expect(count(two, 'lost 1')).toBe(1);
    }
  });
});

describe('a peer whose address changes', () => {
  it('keeps its established connection, and is dialed at the new address once that is lost', async () => {
    const { one, two } = await startPair();
    const elsewhere = await startNode({ id: 1, peers: { 2: NO_PORT } });
    two.transport.setPeers([nodeAt(1, elsewhere)], []);
    expect(two.transport.send(1, [Buffer.from('old')])).toBe(true);
    await one.until(() => one.frames.length === 1);
    expect(two.allEvents).toEqual(['up 1', 'bulk up 1']);
    await one.transport.stop();
    await has(elsewhere, 'up 2', 'bulk up 2');
    two.transport.send(1, [Buffer.from('new')]);
    await elsewhere.until(() => elsewhere.frames.length === 1);
    expect(two.transport.stats().peers[0]).toMatchObject({ up: true, reconnects: 1 });
  });

  it('is dialed alternately at two addresses until it responds with its id', async () => {
    const unknown = await startNode({ id: 7, peers: {} });
    const one = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const places = [
      { ...at(1, NO_PORT), fallback: { host: HOST, port: one.transport.port } },
      { ...nodeAt(1, one), fallback: { host: HOST, port: NO_PORT } },
      { ...at(1, unknown.transport.port), fallback: { host: HOST, port: one.transport.port } },
    ];
    for (const place of places) {
      const two = await startNode({ id: 2, peers: {}, limits: { refusedRedialMs: 20 } });
      two.transport.setPeers([place], []);
      await has(two, 'up 1', 'bulk up 1');
      expect(two.transport.problemOf(1)).toBe(NO_PROBLEM);
      await two.transport.stop();
    }
  });

  it('is reported as unreachable with the reason for the last failed dial', async () => {
    const unknown = await startNode({ id: 7, peers: {} });
    const two = await startNode({ id: 2, peers: { 1: unknown.transport.port }, limits: TALKATIVE });
    await two.until(() => (two.transport.stats().peers[0]?.refusals ?? 0) > 0);
    expect(two.transport.problemOf(1)).toEqual({
      refused: true,
      refusal: 'wrongAddressee',
      problem: expect.stringContaining('node 7'),
    });
    expect(two.transport.problemOf(5)).toBe(NO_PROBLEM);
  });

  it('is reported as refused on both sides, whichever refuses or dials, until it is gone', async () => {
    const limits = { ...TALKATIVE, probeMs: 20, refusedRedialMs: 20 };
    const one = await startNode({ id: 1, peers: { 2: NO_PORT }, limits });
    one.transport.setLevel(supportedVersions.protocolMax + 1);
    const two = await startNode({ id: 2, peers: { 1: one.transport.port }, limits });
    one.transport.setPeers([nodeAt(2, two)], []);
    const isRefused = (node: TestNode, id: number) => node.transport.problemOf(id).refused;
    await one.until(() => isRefused(one, 2) && isRefused(two, 1));
    expect(one.transport.problemOf(2).problem).toMatch(
      /^refused a peer \(version\): .* but node 2 speaks only version/,
    );
    expect(two.transport.problemOf(1).problem).toMatch(/^refused by a peer \(version\): /);
    await two.transport.stop();
    await vi.waitFor(() => expect(one.transport.problemOf(2).problem).toMatch(/ECONNREFUSED/), PATIENCE_MS);
  });

  it('is dialed at the new address immediately, even if a dial is in progress', async () => {
    const manual = createManualClock();
    const one = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const two = await startNode({ id: 2, peers: { 1: NO_PORT }, clock: manual.clock });
    await manual.until(() => manual.scheduled.some((delay) => delay < 20));
    two.transport.setPeers([nodeAt(1, one)], []);
    await has(two, 'up 1');
    expect(two.events).toEqual(['up 1']);
  });
});

describe('a peer that runs as two processes', () => {
  it('stays connected through the first, while the second is refused with a reason until the first is gone', async () => {
    const node = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const { port } = node.transport;
    const linked = async (incarnation: number) => {
      const before = count(node, 'up 2');
      const peer = await dialAs(2, 1, port, 'main', incarnation);
      await node.until(() => count(node, 'up 2') > before);
      return peer;
    };
    await linked(11);
    // The same process reconnects after its old connection was cut off.
    const first = await linked(11);
    const second = dialRaw(port);
    second.write(helloFrom(2, 1, 'test', 12));
    await second.until(() => second.closed);
    const [answer] = second.received;
    if (answer?.type !== 'refuse') throw new Error(`answered with ${answer?.type}`);
    expect(decodeRefusal(answer.payload)).toMatchObject({
      code: 'cloned',
      text: 'another process runs as node 2, and is connected to node 1',
    });
    expect(node.transport.isUp(2)).toBe(true);
    first.socket.destroy();
    await node.until(() => count(node, 'lost 2') === 2);
    await linked(12);
  });

  it('stays connected through the first if both have already sent a hello', async () => {
    const node = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const [first, second] = [11, 12].map((incarnation) => {
      const peer = dialRaw(node.transport.port);
      peer.write(helloFrom(2, 1, 'test', incarnation));
      return peer;
    }) as [RawPeer, RawPeer];
    await Promise.all([first, second].map((peer) => peer.until(() => peer.received.length === 1)));
    first.write(frameOf('ping'));
    await has(node, 'up 2');
    second.write(frameOf('ping'));
    await second.until(() => second.closed);
    expect(second.received.map(({ type }) => type)).toEqual(['hello', 'refuse']);
    expect(node.events).toEqual(['up 2']);
  });

  it('reports the reason on the process that is refused', async () => {
    const node = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const peers = { 1: node.transport.port };
    await has(await startNode({ id: 2, incarnation: 11, peers }), 'up 1');
    await has(await startNode({ id: 2, incarnation: 12, peers }), 'foreign peer 1');
  });
});

describe('a peer that does not support the cluster level', () => {
  const level = supportedVersions.protocolMax + 1;

  for (const [older, other] of [
    [1, 2],
    [2, 1],
  ] as const) {
    it(`is disconnected with a reason when the level is raised, as node ${older} of two`, async () => {
      const { one, two } = await startPair();
      const [behind, ahead] = older === 1 ? [one, two] : [two, one];
      ahead.transport.setLevel(supportedVersions.protocolMax);
      expect(ahead.transport.isUp(older)).toBe(true);
      ahead.transport.setLevel(level);
      expect(ahead.transport.isUp(older)).toBe(false);
      // The event is deferred because the caller may be in the middle of its own work.
      expect(ahead.events).toEqual([`up ${older}`]);
      await Promise.all([has(behind, `lost ${other}`), has(ahead, `lost ${older}`)]);
      const isTold = ({ message }: { message: string }) =>
        message.includes(`the cluster has been upgraded to level ${level}`);
      await behind.until(() => behind.logs.some(isTold));
      await ahead.until(() => ahead.transport.problemOf(older).refused);
      expect(ahead.events).toEqual([`up ${older}`, `lost ${older}`]);
    });
  }

  it('cannot connect if the level is raised during the handshake', async () => {
    const node = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const peer = dialRaw(node.transport.port);
    peer.write(helloFrom(2, 1));
    await peer.until(() => peer.received.length === 1);
    node.transport.setLevel(level);
    peer.write(frameOf('ping'));
    await peer.until(() => peer.closed);
    expect(peer.received.map(({ type }) => type)).toEqual(['hello', 'refuse']);
    expect(node.events).toEqual([]);
  });
});

describe('a removed node', () => {
  for (const [removed, left] of [
    [1, 2],
    [2, 1],
  ] as const) {
    it(`is notified when its connection is closed, as node ${removed} of two`, async () => {
      const { one, two } = await startPair();
      const [gone, other] = removed === 1 ? [one, two] : [two, one];
      // Node 1 did not dial the closed connection, so it sends a probe.
      gone.transport.setPeers([nodeAt(left, other)], []);
      expect(other.transport.send(removed, [Buffer.from('farewell')])).toBe(true);
      other.transport.setPeers([], [removed]);
      await has(gone, `removed ${left}`);
      expect(gone.frames.map(({ frame }) => frame.toString())).toEqual(['farewell']);
      expect(gone.events).toEqual([`up ${left}`, `lost ${left}`, `removed ${left}`]);
      expect(count(other, `removed ${removed}`)).toBe(0);
      const warning = gone.logs.find(({ fields }) => fields['code'] === 'PEER_REFUSED');
      expect(warning?.message).toContain(`node ${removed} was removed from the cluster`);
    });

    it(`is notified when it connects later, as node ${removed} of two`, async () => {
      const limits = { probeMs: 20 };
      const other = await startNode({ id: left, peers: {}, limits });
      other.transport.setPeers([], [removed]);
      const gone = await startNode({ id: removed, peers: { [left]: other.transport.port }, limits });
      await has(gone, `removed ${left}`);
      expect(gone.events.includes(`up ${left}`)).toBe(false);
    });
  }

  it('trusts a removal notice only from a peer that it dialed itself', async () => {
    const one = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const forged = await dialAs(2, 1, one.transport.port);
    forged.write(frameOf('refuse', encodeRefusal(removedRefusal(1))));
    await has(one, 'lost 2');
    expect(one.events).toEqual(['up 2', 'lost 2']);
  });

  it('becomes a peer again when it is added back', async () => {
    const one = await startNode({ id: 1, peers: {} });
    one.transport.setPeers([at(2, NO_PORT)], [2]);
    await dialAs(2, 1, one.transport.port);
    await has(one, 'up 2');
  });

  it('is distinguished from a node that was never known', async () => {
    const one = await startNode({ id: 1, peers: {} });
    one.transport.setPeers([], [2]);
    for (const [id, code] of [
      [2, 'removed'],
      [3, 'unknownPeer'],
    ] as const) {
      const peer = dialRaw(one.transport.port);
      peer.write(helloFrom(id, 1));
      await peer.until(() => peer.closed);
      expect(peer.received.map(({ payload }) => decodeRefusal(payload).code)).toEqual([code]);
    }
    expect(one.events).toEqual(['unknown peer 3']);
  });
});

describe('a node that waits to be dialed', () => {
  it('sends a probe after a delay, learns that it is a peer, and keeps waiting without a warning', async () => {
    const manual = createManualClock();
    const two = await startNode({ id: 2, peers: { 1: NO_PORT }, limits: { redialMsMin: 1000, redialMsMax: 1000 } });
    const one = await startNode({ id: 1, peers: { 2: two.transport.port }, clock: manual.clock });
    const wait = DEFAULT_LIMITS.probeMs * 0.75;
    const waits = () => manual.scheduled.filter((delay) => delay === wait).length;
    expect(manual.scheduled).toEqual([wait]);
    for (let probe = 1; probe <= 3; probe++) {
      manual.advance(wait);
      await manual.until(() => waits() === probe + 1);
      expect(one.transport.stats().peers[0]?.refusals).toBe(probe);
    }
    expect(one.allEvents).toEqual([]);
    expect(one.logs.filter(({ level }) => level === 'warn')).toEqual([]);
    two.transport.setPeers([nodeAt(1, one)], []);
    await has(one, 'up 2', 'bulk up 2');
    // A connected node sends no probe, so there is only one timer for each of the two connections.
    expect(manual.pending()).toBe(2);
  });
});

describe('frequent peer changes', () => {
  it('leave no sockets or timers behind', async () => {
    const before = await openSockets();
    const manual = createManualClock();
    const { clock } = manual;
    const listeners = await Promise.all([1, 2].map((id) => startNode({ id, peers: { 9: NO_PORT }, clock })));
    const node = await startNode({ id: 9, peers: {}, clock });
    const all = listeners.map((listener, i) => nodeAt(i + 1, listener));
    for (let round = 1; round <= 60; round++) {
      node.transport.setPeers(round % 3 ? all : [...all, at(3, NO_PORT), at(20, NO_PORT)], []);
      if (round % 2) await Promise.all([has(node, 'bulk up 1'), new Promise(setImmediate)]);
      node.transport.setPeers(round % 5 ? [] : all.map(({ id, port }) => ({ id, host: 'localhost', port })), [1]);
    }
    node.transport.setPeers([], []);
    await node.until(
      () => count(node, 'up 1') === count(node, 'lost 1') && count(node, 'up 2') === count(node, 'lost 2'),
    );
    await Promise.all(
      listeners.map((listener) => listener.until(() => listener.transport.stats().peers[0]?.up === false)),
    );
    for (const listener of listeners) listener.transport.setPeers([], []);
    const isQuiet = () => listeners.every(({ transport }) => transport.stats().pendingHandshakes === 0);
    while (manual.pending() > 0 || !isQuiet()) await new Promise(setImmediate);
    expect(await openSockets()).toBe(before + 3);
    await Promise.all([...listeners, node].map(({ transport }) => transport.stop()));
    expect([manual.pending(), await openSockets()]).toEqual([0, before]);
  });

  it('have no effect once the node stops', async () => {
    const { one, two } = await startPair();
    const stopped = two.transport.stop();
    two.transport.setPeers([nodeAt(1, one), at(7, NO_PORT)], []);
    await stopped;
    expect([two.transport.isUp(1), two.allEvents]).toEqual([false, ['up 1', 'bulk up 1']]);
  });
});
