import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { RaftkvError } from '../../../src/base/errors.ts';
import { COUNTER_VALUE_MAX } from '../../../src/base/uint64.ts';
import {
  decodeSnapshotMessage,
  encodeSnapshotMessage,
  type SnapshotMessage,
} from '../../../src/replica/snapshots/snapshot-wire.ts';

const FROM = 2;
const number = fc.oneof(
  fc.nat(),
  fc.maxSafeNat().map((any) => any % (COUNTER_VALUE_MAX + 1)),
);
const which = { index: number, term: number };
const bytes = fc.uint8Array({ maxLength: 80 }).map((all) => Buffer.from(all));

const MESSAGES: { [Kind in SnapshotMessage['kind']]: fc.Arbitrary<Extract<SnapshotMessage, { kind: Kind }>> } = {
  read: fc.record({ kind: fc.constant('read'), ...which, offset: number, length: number }),
  piece: fc.record({ kind: fc.constant('piece'), ...which, offset: number, byteLength: number, bytes }),
  gone: fc.record({ kind: fc.constant('gone'), ...which }),
};
const anyMessage = fc.oneof(...Object.values(MESSAGES)) as fc.Arbitrary<SnapshotMessage>;

describe('snapshot messages', () => {
  it.each(Object.entries(MESSAGES))('survive a round trip: %s', (_, arbitrary) => {
    fc.assert(
      fc.property(arbitrary as fc.Arbitrary<SnapshotMessage>, (message) => {
        expect(decodeSnapshotMessage(Buffer.concat(encodeSnapshotMessage(message)), FROM)).toEqual(message);
      }),
    );
  });

  it('are either decoded or rejected, whatever the input', () => {
    const garbled = fc
      .record({ message: anyMessage, at: fc.nat(), to: fc.nat({ max: 255 }), end: fc.nat() })
      .map(({ message, at, to, end }) => {
        const frame = Buffer.concat(encodeSnapshotMessage(message));
        frame[at % frame.length] = to;
        return frame.subarray(0, end % (frame.length + 1));
      });
    fc.assert(
      fc.property(fc.oneof(bytes, garbled), (frame) => {
        try {
          const message = decodeSnapshotMessage(frame, FROM);
          for (const value of Object.values(message)) {
            if (typeof value === 'number') expect(Number.isSafeInteger(value) && value >= 0).toBe(true);
          }
        } catch (error) {
          expect(error).toBeInstanceOf(RaftkvError);
          expect(error).toMatchObject({ code: 'MESSAGE_INVALID', message: expect.stringContaining('node 2') });
        }
      }),
    );
  });

  it('are rejected if truncated or of an unknown kind', () => {
    const [whole = Buffer.alloc(0)] = encodeSnapshotMessage({ kind: 'read', index: 1, term: 1, offset: 0, length: 9 });
    for (let end = 0; end < whole.length; end++) {
      expect(() => decodeSnapshotMessage(whole.subarray(0, end), FROM)).toThrow('is truncated');
    }
    whole.writeUInt32LE(4, 0);
    expect(() => decodeSnapshotMessage(whole, FROM)).toThrow('unknown kind');
  });
});
