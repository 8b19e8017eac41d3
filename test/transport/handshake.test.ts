import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import { NODE_ID_MAX } from '../../src/base/node-names.ts';
import { FIRST_LEVEL, supportedVersions } from '../../src/base/versions.ts';
import {
  type Channel,
  checkHello,
  type DialTarget,
  decodeHello,
  decodeRefusal,
  encodeHello,
  encodeRefusal,
  HANDSHAKE_PAYLOAD_BYTES_MAX,
  type Hello,
  type LocalIdentity,
  type RefusalCode,
  refusalError,
} from '../../src/transport/handshake.ts';

/** The incarnation of a second process of a connected node. */
const SECOND = 99;
const node2: LocalIdentity = {
  selfId: 2,
  clusterName: 'demo',
  clusterId: '',
  incarnation: 7,
  isPeer: (id) => id === 1 || id === 3,
  // Node 3 was added again.
  isRemoved: (id) => id === 3 || id === 4 || id === 0,
  isIdInUse: (_, incarnation) => incarnation === SECOND,
  level: FIRST_LEVEL,
};
const fromNode3: Hello = {
  protocolMin: supportedVersions.protocolMin,
  protocolMax: supportedVersions.protocolMax,
  clusterName: 'demo',
  clusterId: '',
  fromId: 3,
  toId: 2,
  incarnation: 1,
  channel: 'main',
};
const tooNew: Hello = {
  ...fromNode3,
  protocolMin: supportedVersions.protocolMax + 1,
  protocolMax: supportedVersions.protocolMax + 2,
};
const node1: DialTarget = { id: 1, channel: 'main' };
const fromNode1: Hello = { ...fromNode3, fromId: 1 };

describe('hello', () => {
  it('survives a round trip', () => {
    const anyId = fc.integer({ min: 1, max: NODE_ID_MAX });
    fc.assert(
      fc.property(
        fc.string({ maxLength: 60, unit: 'grapheme' }),
        anyId,
        anyId,
        fc.maxSafeNat(),
        fc.constantFrom<Channel>('main', 'bulk'),
        fc.option(fc.string({ unit: fc.constantFrom(...'123456789abcdef'), minLength: 32, maxLength: 32 }), {
          nil: '',
        }),
        (clusterName, selfId, toId, incarnation, channel, clusterId) => {
          const payload = encodeHello({ selfId, clusterName, clusterId, incarnation }, toId, channel);
          const hello = {
            protocolMin: supportedVersions.protocolMin,
            protocolMax: supportedVersions.protocolMax,
            clusterName,
            clusterId,
            fromId: selfId,
            toId,
            incarnation,
            channel,
          };
          // Fields appended by a later version are ignored.
          expect(decodeHello(Buffer.concat([payload, Buffer.of(1, 2, 3)]))).toEqual(hello);
        },
      ),
    );
  });

  it('with the longest cluster name fits the handshake frame limit, and a longer name is a configuration error', () => {
    const named = (length: number) => encodeHello({ ...node2, clusterName: 'c'.repeat(length) }, 1);
    expect(named(512).length).toBeLessThanOrEqual(HANDSHAKE_PAYLOAD_BYTES_MAX);
    expect(() => named(513)).toThrow(expect.objectContaining({ code: 'CONFIG_INVALID' }));
  });

  it('with invalid bytes throws FRAME_INVALID', () => {
    const whole = encodeHello(node2, 1);
    for (const selfId of [0, NODE_ID_MAX + 1])
      expect(() => decodeHello(encodeHello({ ...node2, selfId }, 1))).toThrow(RaftkvError);
    // A version 4 hello ends with the channel and supports only that version.
    const ofVersion4 = decodeHello(whole.subarray(0, -2));
    expect([ofVersion4.channel, ofVersion4.protocolMin]).toEqual(['main', supportedVersions.protocolMax]);
    for (let length = 0; length < whole.length - 3; length++) {
      expect(() => decodeHello(whole.subarray(0, length))).toThrow(expect.objectContaining({ code: 'FRAME_INVALID' }));
    }
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 64 }), (bytes) => {
        expect(() => decodeHello(Buffer.from(bytes))).toThrow(RaftkvError);
      }),
    );
  });
});

describe('checking a hello', () => {
  it('reports the cluster name of a peer on one line, without control characters', () => {
    const refusal = checkHello({ ...fromNode3, clusterName: 'x\n{"level":"error"}\x1b[2J' }, node2, null);
    expect(refusal?.text).toMatch(/not "x\\u000a\{"level":"error"\}\\u001b\[2J"$/);
  });

  it('accepts the dialed peer, and a dialing peer with a higher id', () => {
    expect(checkHello(fromNode1, node2, node1)).toBeNull();
    expect(checkHello(fromNode3, node2, null)).toBeNull();
    expect(checkHello({ ...fromNode3, channel: 'bulk' }, node2, null)).toBeNull();
    expect(checkHello({ ...fromNode1, channel: 'bulk' }, node2, { id: 1, channel: 'bulk' })).toBeNull();
  });

  it('refuses a channel that only a later version knows', () => {
    const payload = encodeHello(node2, 1);
    payload[payload.length - 3] = 2;
    expect(checkHello({ ...fromNode3, channel: decodeHello(payload).channel }, node2, null)?.code).toBe('channel');
  });

  it('accepts a peer without a cluster id, and any peer if this node has none', () => {
    const [own, other] = ['a'.repeat(32), 'b'.repeat(32)];
    expect(checkHello({ ...fromNode3, clusterId: '' }, { ...node2, clusterId: own }, null)).toBeNull();
    expect(checkHello({ ...fromNode3, clusterId: own }, { ...node2, clusterId: own }, null)).toBeNull();
    expect(checkHello({ ...fromNode3, clusterId: other }, { ...node2, clusterId: '' }, null)).toBeNull();
  });

  it('refuses a different cluster with both cluster ids, whether or not the peer is known', () => {
    const [own, other] = ['a'.repeat(32), 'b'.repeat(32)];
    for (const fromId of [3, 4, 9]) {
      const refusal = checkHello({ ...fromNode3, fromId, clusterId: other }, { ...node2, clusterId: own }, null);
      expect(refusal).toMatchObject({ code: 'history', text: expect.stringContaining(own) });
      expect(refusal?.text).toContain(other);
      expect(decodeRefusal(encodeRefusal(refusal ?? { code: 'self', text: '' }))).toEqual(refusal);
      expect(refusalError(refusal ?? { code: 'self', text: '' }, 'peer').remedy).toContain('Cluster id mismatch');
    }
  });

  const refused: [RefusalCode, Hello, DialTarget | null][] = [
    ['version', tooNew, null],
    ['version', { ...fromNode3, protocolMin: 4, protocolMax: supportedVersions.protocolMin - 1 }, null],
    ['cluster', { ...fromNode3, clusterName: 'other' }, null],
    ['self', { ...fromNode3, fromId: 2 }, null],
    ['wrongAddressee', { ...fromNode3, toId: 5 }, null],
    ['wrongAddressee', fromNode3, node1],
    ['unknownPeer', { ...fromNode3, fromId: 9 }, null],
    ['wrongDirection', fromNode1, null],
    ['removed', { ...fromNode3, fromId: 4 }, null],
    // A node that this node would normally dial is told too.
    ['removed', { ...fromNode3, fromId: 0 }, null],
    ['cloned', { ...fromNode3, incarnation: SECOND }, null],
    ['version', { ...tooNew, channel: null }, null],
    ['channel', { ...fromNode1, channel: 'bulk' }, node1],
    ['channel', fromNode1, { id: 1, channel: 'bulk' }],
  ];
  for (const [code, hello, dialed] of refused) {
    it(`refuses for ${code}${dialed === null ? '' : ' if another was dialed'}, with a remedy`, () => {
      const refusal = checkHello(hello, node2, dialed);
      expect(refusal?.code).toBe(code);
      if (refusal === null) return;
      expect(decodeRefusal(encodeRefusal(refusal))).toEqual(refusal);
      expect(refusalError(refusal, 'us')).toMatchObject({ code: 'PEER_REFUSED', remedy: expect.stringMatching(/\w/) });
    });
  }
});

describe('a refusal', () => {
  it('is logged without control characters and truncated to the size limit', () => {
    expect(decodeRefusal(Buffer.from('\x02a\x1b[31mb\nc')).text).toBe('a\\u001b[31mb\\u000ac');
    const long = encodeRefusal({ code: 'cluster', text: 'x'.repeat(5000) });
    expect(long.length).toBeLessThanOrEqual(HANDSHAKE_PAYLOAD_BYTES_MAX);
  });

  it('with an unknown code throws FRAME_INVALID', () => {
    for (const payload of [Buffer.alloc(0), Buffer.of(0), Buffer.of(200, 65)]) {
      expect(() => decodeRefusal(payload)).toThrow(expect.objectContaining({ code: 'FRAME_INVALID' }));
    }
  });
});
