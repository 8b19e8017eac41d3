import { createConnection as connectSocket, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import fc from 'fast-check';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import { FIRST_LEVEL } from '../../src/base/versions.ts';
import { FRAME_BYTES_MAX } from '../../src/transport/frame.ts';
import { decodeHello, decodeRefusal, encodeHello, type RefusalCode } from '../../src/transport/handshake.ts';
import { PeerSocket } from '../../src/transport/peer-socket.ts';
import { plainSockets } from '../../src/transport/sockets.ts';
import { DEFAULT_LIMITS } from '../../src/transport/types.ts';
import { closedPort } from '../support/closed-port.ts';
import { baselineBufferBytes, bufferBytesAtMost } from '../support/garbage.ts';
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
  type RawPeer,
  startNode,
  type TestNode,
} from './support.ts';

afterEach(cleanUp);

const warnings = (node: TestNode) => node.logs.filter(({ level }) => level === 'warn');

function otherVersion(): Buffer {
  const payload = encodeHello({ selfId: 3, clusterName: 'test', incarnation: 1, clusterId: '' }, 2);
  // Version 4 supports only itself and sends no version range.
  payload.writeUInt16LE(4, 4);
  return frameOf('hello', payload.subarray(0, -2));
}

describe('a listening node', () => {
  const refused: [RefusalCode, Buffer][] = [
    ['version', otherVersion()],
    ['cluster', helloFrom(3, 2, 'elsewhere')],
    ['self', helloFrom(2, 2)],
    ['wrongAddressee', helloFrom(3, 7)],
    ['unknownPeer', helloFrom(9, 2)],
  ];
  for (const [code, hello] of refused) {
    it(`refuses for ${code}, sends the reason, closes and logs a remedy`, async () => {
      const node = await startNode({ id: 2, peers: { 1: NO_PORT, 3: NO_PORT } });
      const peer = dialRaw(node.transport.port);
      peer.write(hello, frameOf('ping'), frameOf('data', Buffer.from('not to be heard')));
      await peer.until(() => peer.closed);
      expect(peer.received.map(({ type }) => type)).toEqual(['refuse']);
      expect(decodeRefusal(peer.received[0]?.payload ?? Buffer.alloc(0)).code).toBe(code);
      await node.until(() => node.transport.stats().refusals === 1);
      const record = warnings(node).find(({ fields }) => fields['code'] === 'PEER_REFUSED');
      expect(record?.message).toContain(code);
      expect(record?.fields['remedy']).toMatch(/\w/);
      // Only a non-peer of this same cluster is reported.
      expect([node.events, node.frames]).toEqual([code === 'unknownPeer' ? ['unknown peer 9'] : [], []]);
    });
  }

  it('refuses the probe of a peer that it dials without logging, because that is expected', async () => {
    const node = await startNode({ id: 2, peers: { 1: NO_PORT }, clock: createManualClock().clock });
    const probe = dialRaw(node.transport.port);
    probe.write(helloFrom(1, 2));
    await probe.until(() => probe.closed);
    expect(decodeRefusal(probe.received[0]?.payload ?? Buffer.alloc(0)).code).toBe('wrongDirection');
    await vi.waitFor(() => expect(node.transport.stats().refusals).toBe(1), PATIENCE_MS);
    expect(warnings(node)).toEqual([]);
  });

  it('does not consider a connection up until the dialer has accepted its hello', async () => {
    const node = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const peer = dialRaw(node.transport.port);
    peer.write(helloFrom(2, 1));
    await peer.until(() => peer.received.length === 1);
    expect([peer.received[0]?.type, node.transport.isUp(2), node.events]).toEqual(['hello', false, []]);
    peer.write(frameOf('refuse', Buffer.from('\x02not my cluster')));
    await node.until(() => node.transport.stats().refusals === 1);
    expect(node.events).toEqual([]);
  });

  it('closes a silent connection after the handshake timeout', async () => {
    const manual = createManualClock();
    const node = await startNode({ id: 1, peers: { 2: NO_PORT }, clock: manual.clock });
    const silent = dialRaw(node.transport.port);
    // One timer belongs to the peer connection, which is waiting for its peer.
    await manual.until(() => manual.pending() === 2);
    manual.advance(DEFAULT_LIMITS.handshakeMsMax - 1);
    expect(node.transport.stats().pendingHandshakes).toBe(1);
    manual.advance(1);
    await silent.until(() => silent.closed);
    expect(node.transport.stats()).toMatchObject({ pendingHandshakes: 0, rejected: 1 });
  });

  it('does not log a connection reset, which port checks cause', async () => {
    const node = await startNode({ id: 1, peers: { 2: NO_PORT }, clock: createManualClock().clock });
    const probe = dialRaw(node.transport.port);
    probe.write(helloFrom(2, 1));
    await probe.until(() => probe.received.length === 1);
    probe.socket.resetAndDestroy();
    await vi.waitFor(() => expect(node.transport.stats().rejected).toBe(1), PATIENCE_MS);
    expect(node.logs).toEqual([]);
  });

  it('accepts no frame larger than a hello from an unidentified peer', async () => {
    const node = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const peer = dialRaw(node.transport.port);
    peer.write(frameOf('hello', Buffer.alloc(1025)).subarray(0, 12));
    await peer.until(() => peer.closed);
    expect(warnings(node)[0]?.fields['code']).toBe('FRAME_INVALID');
  });
});

describe('a dialing node', () => {
  it('and its peer both log a refusal with a remedy, and it keeps retrying slowly', async () => {
    const manual = createManualClock();
    const one = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const two = await startNode({ id: 2, peers: { 1: one.transport.port }, clusterName: 'other', clock: manual.clock });
    await Promise.all([one, two].map((node) => node.until(() => warnings(node).length === 1)));
    for (const node of [one, two]) {
      expect(warnings(node)[0]?.fields).toMatchObject({
        code: 'PEER_REFUSED',
        remedy: expect.stringContaining('cluster name'),
      });
    }
    const wait = DEFAULT_LIMITS.refusedRedialMs * 0.75;
    const waits = () => manual.scheduled.filter((delay) => delay === wait).length;
    await manual.until(() => waits() === 1);
    manual.advance(wait);
    await manual.until(() => waits() === 2);
    expect(two.transport.stats().peers[0]?.refusals).toBe(2);
    // Repeated warnings are not logged again.
    expect([warnings(one).length, warnings(two).length]).toEqual([1, 1]);
  });

  it('refuses a response from a node other than the one it dialed', async () => {
    const peers: RawPeer[] = [];
    const { port } = await listenRaw((peer) => {
      peers.push(peer);
      peer.write(helloFrom(3, 5));
    });
    const node = await startNode({ id: 5, peers: { 1: port, 3: NO_PORT } });
    await node.until(() => warnings(node).length > 0);
    expect(warnings(node)[0]?.message).toContain('wrongAddressee');
    await peers[0]?.until(() => peers[0]?.received.length === 2);
    expect(peers[0]?.received.map(({ type }) => type)).toEqual(['hello', 'refuse']);
  });

  /** Starts node 2 and collects its redial delays, skipping each, while `behave` acts as its peer. */
  async function redialsOf(behave: (peer: RawPeer) => void, count: number): Promise<number[]> {
    const manual = createManualClock();
    const { port } = await listenRaw(behave);
    const limits = { connectMsMax: 100_001, handshakeMsMax: 100_002, keepAliveMs: 100_003 };
    await startNode({ id: 2, peers: { 1: port }, clock: manual.clock, limits, random: () => 0.999999 });
    const waits = () => manual.scheduled.filter((delay) => delay < 1000);
    for (let i = 1; i <= count; i++) {
      await manual.until(() => waits().length === i);
      manual.advance(waits()[i - 1] ?? 0);
    }
    return waits().map(Math.round);
  }
  const BACK_OFF = [10, 20, 40, 80, 160, 250, 250];

  /** Leaves a snapshot connection pending, so that its redials are not counted. */
  async function greetIfMain(peer: RawPeer): Promise<void> {
    await peer.until(() => peer.received.length > 0);
    const [hello] = peer.received;
    if (hello !== undefined && decodeHello(hello.payload).channel === 'main') peer.write(helloFrom(1, 2));
  }

  it('backs off after each failure, up to a limit', async () => {
    expect(await redialsOf((peer) => peer.socket.destroy(), 7)).toEqual(BACK_OFF);
  });

  it('also backs off if each connection comes up and then breaks on an invalid frame', async () => {
    let links = 0;
    const waits = await redialsOf((peer) => {
      void greetIfMain(peer);
      peer
        .until(() => peer.received.some(({ type }) => type === 'ping'))
        .then(() => {
          links += 1;
          peer.socket.write(Buffer.alloc(12, 0xee));
        });
    }, 7);
    expect([waits, links]).toEqual([BACK_OFF, 7]);
  });

  it('does not count earlier failed dials toward the backoff after a short connection', async () => {
    let dials = 0;
    const waits = await redialsOf((peer) => {
      dials += 1;
      if (dials <= 4) {
        peer.socket.destroy();
        return;
      }
      void greetIfMain(peer);
      peer.until(() => peer.received.some(({ type }) => type === 'ping')).then(() => peer.socket.destroy());
    }, 7);
    expect(waits).toEqual([10, 20, 40, 80, 10, 20, 40]);
  });

  it('resets the backoff once a connection has been stable', async () => {
    const manual = createManualClock();
    let dials = 0;
    let last: RawPeer | null = null;
    const { port } = await listenRaw((peer) => {
      dials += 1;
      if (dials <= 3) peer.socket.destroy();
      else peer.write(helloFrom(1, 2));
      last = peer;
    });
    const limits = { connectMsMax: 100_001, handshakeMsMax: 100_002, keepAliveMs: 100_003 };
    const node = await startNode({ id: 2, peers: { 1: port }, clock: manual.clock, limits, random: () => 0 });
    const waits = () => manual.scheduled.filter((delay) => delay < 1000);
    for (let i = 1; i <= 3; i++) {
      await manual.until(() => waits().length === i);
      manual.advance(waits()[i - 1] ?? 0);
    }
    await node.until(() => node.events.length === 1);
    manual.advance(DEFAULT_LIMITS.stableConnectionMs);
    (last as RawPeer | null)?.socket.destroy();
    await manual.until(() => waits().length === 4);
    expect(waits()).toEqual([5, 10, 20, 5]);
  });

  it('redials after a connect timeout', async () => {
    const manual = createManualClock();
    const { port, server } = await listenRaw(() => {});
    // No connection is accepted until the process returns to its event loop, and the clock advances before that.
    const node = await startNode({ id: 2, peers: { 1: port }, clock: manual.clock, random: () => 0 });
    manual.advance(DEFAULT_LIMITS.connectMsMax);
    expect(manual.scheduled.at(-1)).toBe(DEFAULT_LIMITS.redialMsMin / 2);
    expect(node.transport.isUp(1)).toBe(false);
    server.close();
  });

  it('warns about an unreachable peer and its address, but not immediately', async () => {
    const port = closedPort();
    const node = await startNode({ id: 2, peers: { 1: port }, limits: { redialMsMin: 1, redialMsMax: 1 } });
    await node.until(() => warnings(node).length === 1);
    expect(warnings(node)[0]?.fields['code']).toBe('PEER_UNREACHABLE');
    expect(warnings(node)[0]?.message).toContain(`node 1 cannot be reached at ${HOST}:${port}`);
  });
});

describe('keep-alive', () => {
  async function idleLink() {
    const manual = createManualClock();
    const node = await startNode({ id: 1, peers: { 2: NO_PORT }, clock: manual.clock });
    const peer = await dialAs(2, 1, node.transport.port);
    await node.until(() => node.events.length === 1);
    const pings = () => peer.received.filter(({ type }) => type === 'ping').length;
    const tick = () => manual.advance(DEFAULT_LIMITS.keepAliveMs);
    tick();
    return { node, peer, pings, tick };
  }

  it('pings a silent peer every second and disconnects after five', async () => {
    const { node, peer, pings, tick } = await idleLink();
    for (let silent = 1; silent <= 4; silent++) {
      tick();
      await peer.until(() => pings() === silent);
      expect(node.events).toEqual(['up 2']);
    }
    tick();
    expect(node.events).toEqual(['up 2', 'lost 2']);
    await peer.until(() => peer.closed);
  });

  it('stays connected to a peer that responds', async () => {
    const { node, peer, pings, tick } = await idleLink();
    for (let round = 1; round <= 8; round++) {
      const before = node.transport.stats().peers[0]?.framesIn ?? 0;
      tick();
      await peer.until(() => pings() === round);
      peer.write(frameOf('pong'));
      await dialAndClose(node);
      expect(node.transport.stats().peers[0]?.framesIn).toBe(before + 1);
      // The keep-alive check after a response finds the peer alive and sends no ping.
      tick();
      expect(pings()).toBe(round);
    }
    expect(node.events).toEqual(['up 2']);
  });

  it('sends pings while a large frame arrives more slowly than the timeout of the sender', async () => {
    const { node, peer, pings, tick } = await idleLink();
    const frame = frameOf('data', Buffer.alloc(100_000));
    for (let round = 1; round <= 8; round++) {
      const before = node.transport.stats().peers[0]?.bytesIn ?? 0;
      peer.write(frame.subarray((round - 1) * 1000, round * 1000));
      await vi.waitFor(() => expect(node.transport.stats().peers[0]?.bytesIn).toBe(before + 1000), PATIENCE_MS);
      tick();
      await peer.until(() => pings() === round);
    }
    expect(node.events).toEqual(['up 2']);
  });

  it('responds to a ping', async () => {
    const { peer } = await idleLink();
    const pongs = () => peer.received.filter(({ type }) => type === 'pong').length;
    const before = pongs();
    peer.write(frameOf('ping'));
    await peer.until(() => pongs() === before + 1);
  });
});

/** Opens and closes a connection, by which time the node has read everything written to it earlier. */
async function dialAndClose(node: TestNode): Promise<void> {
  const probe = dialRaw(node.transport.port);
  probe.write(Buffer.alloc(12, 0xff));
  await probe.until(() => probe.closed);
}

describe('an invalid message', () => {
  it('is logged and closes only its own connection', async () => {
    const node = await startNode({
      id: 1,
      peers: { 2: NO_PORT, 3: NO_PORT },
      onFrame(_peer, frame) {
        if (frame.toString() === 'bad') throw new RaftkvError('MESSAGE_INVALID', 'no such message');
      },
    });
    const bad = await dialAs(2, 1, node.transport.port);
    const good = await dialAs(3, 1, node.transport.port);
    await node.until(() => node.events.length === 2);
    bad.write(frameOf('data', Buffer.from('bad')), frameOf('data', Buffer.from('after')));
    await bad.until(() => bad.closed);
    good.write(frameOf('data', Buffer.from('good')));
    await node.until(() => node.frames.length === 1);
    expect(node.events).toEqual(['up 2', 'up 3', 'lost 2']);
    expect(node.frames.map(({ frame }) => frame.toString())).toEqual(['good']);
    expect(warnings(node)[0]).toMatchObject({
      message: 'no such message',
      fields: { code: 'MESSAGE_INVALID', peer: 2 },
    });
  });

  it('is distinguished from a bug in this node, which is not swallowed', () => {
    for (const defect of [new TypeError('a defect'), new RaftkvError('INVARIANT_BROKEN', 'a defect')]) {
      const socket = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() }) as Socket;
      const owner = {
        onUp() {},
        onData() {
          throw defect;
        },
        onClosed() {},
      };
      const connection = new PeerSocket(socket, null, owner, {
        local: {
          selfId: 1,
          clusterName: 'test',
          clusterId: '',
          incarnation: 1,
          isPeer: () => true,
          isRemoved: () => false,
          isIdInUse: () => false,
          level: FIRST_LEVEL,
        },
        clock: systemClock,
        limits: DEFAULT_LIMITS,
        sockets: plainSockets,
        events: { onUnknownPeer() {}, onForeignPeer() {} },
      });
      socket.emit('data', Buffer.concat([helloFrom(2, 1), frameOf('ping')]));
      expect(() => socket.emit('data', frameOf('data', Buffer.from('x')))).toThrow('a defect');
      connection.close(null);
    }
  });
});

describe('unknown peers', () => {
  /** Starts a node with a real peer connection on which a round trip can be made at any time. */
  async function besieged() {
    const one = await startNode({
      id: 1,
      peers: { 2: NO_PORT },
      onFrame: (peer, frame) => one.transport.send(peer, [frame]),
    });
    const two = await startNode({ id: 2, peers: { 1: one.transport.port } });
    await two.until(() => two.events.length === 1);
    let trips = 0;
    return {
      one,
      two,
      port: one.transport.port,
      async roundTrip() {
        trips += 1;
        expect(two.transport.send(1, [Buffer.from(`trip ${trips}`)])).toBe(true);
        await two.until(() => two.frames.length === trips);
        expect(two.frames.at(-1)?.frame.toString()).toBe(`trip ${trips}`);
      },
    };
  }

  function throwAt(port: number, bytes: Buffer): Promise<void> {
    return new Promise((resolve) => {
      const socket = connectSocket({ host: HOST, port });
      socket.on('error', () => {});
      socket.on('close', () => resolve());
      socket.resume();
      socket.end(bytes);
    });
  }

  it('that send garbage are disconnected without affecting the real connection', async () => {
    const { one, two, port, roundTrip } = await besieged();
    const hello = helloFrom(2, 1);
    const longFrame = frameOf('data', Buffer.alloc(16));
    longFrame.writeUInt32LE(0xffff_ffff, 4);
    const garbage = fc.oneof(
      fc.uint8Array({ maxLength: 2000 }).map((bytes) => Buffer.from(bytes)),
      fc.nat({ max: hello.length - 1 }).map((length) => hello.subarray(0, length)),
      fc.uint8Array({ minLength: 1, maxLength: 2000 }).map((bytes) => Buffer.concat([hello, Buffer.from(bytes)])),
      fc.constantFrom(longFrame, Buffer.concat([hello, longFrame]), Buffer.from('GET / HTTP/1.1\r\n\r\n')),
      fc.constantFrom(Buffer.alloc(300_000), Buffer.alloc(300_000, 1)),
    );
    await fc.assert(
      fc.asyncProperty(fc.array(garbage, { minLength: 1, maxLength: 10 }), async (thrown) => {
        await Promise.all(thrown.map((bytes) => throwAt(port, bytes)));
        await roundTrip();
      }),
      { numRuns: 60 },
    );
    expect([one.events, two.events]).toEqual([['up 2'], ['up 1']]);
    expect(one.transport.stats().rejected).toBeGreaterThan(100);
    // Hundreds of failures produce only a few log lines.
    expect(warnings(one).length).toBeLessThan(6);
  });

  it('that stay silent are limited in number, evicted oldest first, and do not lock out a real peer', {
    tags: 'long',
  }, async () => {
    const { one, port, roundTrip } = await besieged();
    const before = process.memoryUsage().rss;
    const silent: RawPeer[] = [];
    const accepted = () => one.transport.stats().rejected + one.transport.stats().pendingHandshakes;
    for (let wave = 0; wave < 5; wave++) {
      const crowd = Array.from({ length: 200 }, () => dialRaw(port));
      silent.push(...crowd);
      // One connection is accepted per event loop iteration, and any beyond the backlog would be delayed by a second.
      while (accepted() < silent.length) {
        await roundTrip();
        expect(one.transport.stats().pendingHandshakes).toBeLessThanOrEqual(DEFAULT_LIMITS.pendingHandshakesMax);
      }
      await Promise.all(
        crowd.map(({ socket }) => socket.connecting && new Promise((done) => socket.once('connect', done))),
      );
    }
    const last = silent.at(-1);
    await Promise.all(silent.slice(0, 800).map((peer) => peer.until(() => peer.closed)));
    expect(last?.closed).toBe(false);
    expect(one.transport.stats().evictions).toBeGreaterThanOrEqual(800);

    const newer = await dialAs(2, 1, port);
    newer.socket.destroy();
    expect(process.memoryUsage().rss - before).toBeLessThan(128 * 1024 * 1024);
  });

  it('that know the cluster name and announce a maximum-size frame without sending it use no more memory than that', {
    tags: 'long',
  }, async () => {
    const one = await startNode({ id: 1, peers: { 2: NO_PORT } });
    const header = frameOf('data', Buffer.alloc(FRAME_BYTES_MAX)).subarray(0, 12);
    const bytesMax = (await baselineBufferBytes()) + 1.5 * FRAME_BYTES_MAX;
    for (let i = 0; i < 20; i++) {
      const peer = await dialAs(2, 1, one.transport.port);
      peer.write(header);
      await dialAndClose(one);
    }
    expect(one.events.length).toBe(39);
    expect(await bufferBytesAtMost(bytesMax)).toBeLessThanOrEqual(bytesMax);
    header.writeUInt32LE(FRAME_BYTES_MAX + 1, 4);
    const greedy = await dialAs(2, 1, one.transport.port);
    greedy.write(header);
    await greedy.until(() => greedy.closed);
  });
});
