import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { KeyOrder, type OrderedCall, READ_CONNECTION_EPOCH } from '../../../src/client/nodes/key-order.ts';

interface Call extends OrderedCall<Call> {
  readonly keys: readonly string[];
}

const [WRITES, OTHER_WRITES] = [READ_CONNECTION_EPOCH + 1, READ_CONNECTION_EPOCH + 2];

function enter(order: KeyOrder<Call>, kind: 'read' | 'write', keys: readonly string[], writeEpoch = WRITES): Call {
  const call: Call = { keys, isRead: kind === 'read', epoch: READ_CONNECTION_EPOCH, groups: [], blockedKeyCount: 0 };
  order.enter(call, keys, writeEpoch);
  return call;
}

describe('the order of calls on one key', () => {
  it('makes a write wait for earlier reads, and later reads follow the write', () => {
    const order = new KeyOrder<Call>();
    const reads = [enter(order, 'read', ['a']), enter(order, 'read', ['a'])];
    const mixed = (['write', 'read', 'write'] as const).map((kind) => enter(order, kind, ['a']));
    expect([...reads, ...mixed].map(({ epoch }) => epoch)).toEqual([
      READ_CONNECTION_EPOCH,
      READ_CONNECTION_EPOCH,
      WRITES,
      WRITES,
      WRITES,
    ]);
    expect([...reads, ...mixed].map(({ blockedKeyCount: blockedKeys }) => blockedKeys)).toEqual([0, 0, 1, 1, 1]);
    expect(reads.map((read) => order.leave(read))).toEqual([[], mixed]);
    expect(enter(order, 'read', ['b']).epoch).toBe(READ_CONNECTION_EPOCH);
  });

  it('makes a multi-key read follow a write to one of its keys, and wait for writes of another epoch', () => {
    const order = new KeyOrder<Call>();
    const old = enter(order, 'write', ['b']);
    enter(order, 'write', ['a'], OTHER_WRITES);
    const read = enter(order, 'read', ['a', 'b', 'c'], OTHER_WRITES);
    expect([read.epoch, read.blockedKeyCount]).toEqual([OTHER_WRITES, 1]);
    expect(order.leave(old)).toEqual([read]);
  });

  it('holds back the calls behind a new lock until the lock has been sent', () => {
    const order = new KeyOrder<Call>();
    const lock: Call = { keys: ['a'], isRead: false, isNewLock: true, epoch: WRITES, groups: [], blockedKeyCount: 0 };
    order.enter(lock, lock.keys, WRITES);
    const later = enter(order, 'write', ['a']);
    expect([lock.blockedKeyCount, later.blockedKeyCount]).toEqual([0, 1]);
    expect(order.unblockAfter(lock)).toEqual([later]);
  });

  it('returns reads to the read connection when the writes have finished', () => {
    const order = new KeyOrder<Call>();
    const write = enter(order, 'write', ['a']);
    const [late, read] = [enter(order, 'read', ['a']), () => enter(order, 'read', ['a'])];
    order.leave(write);
    expect([late.epoch, read().epoch]).toEqual([WRITES, READ_CONNECTION_EPOCH]);
  });

  it('continues when a waiting call has given up', () => {
    const order = new KeyOrder<Call>();
    const read = enter(order, 'read', ['a']);
    const write = enter(order, 'write', ['a']);
    const last = enter(order, 'write', ['a'], OTHER_WRITES);
    expect(order.leave(write)).toEqual([]);
    expect(order.leave(read)).toEqual([last]);
    expect(order.leave(read)).toEqual([]);
  });

  it('lets no call overtake one that is waiting because of another key', () => {
    const order = new KeyOrder<Call>();
    const read = enter(order, 'read', ['a']);
    const both = enter(order, 'write', ['a', 'b']);
    const behind = [enter(order, 'write', ['b']), enter(order, 'write', ['b', 'c']), enter(order, 'read', ['c'])];
    expect([both, ...behind].map(({ blockedKeyCount: blockedKeys }) => blockedKeys)).toEqual([1, 1, 1, 1]);
    expect(order.leave(read)).toEqual([both, ...behind]);
  });

  it('never lets a write cross a call that is not sent or is in another epoch, and never gets stuck', () => {
    const keys = fc.uniqueArray(fc.constantFrom('a', 'b', 'c'), { minLength: 1 });
    const kind = fc.constantFrom('read' as const, 'write' as const);
    const step = fc.oneof(
      fc.record({ keys, kind, writeEpoch: fc.constantFrom(WRITES, OTHER_WRITES) }),
      fc.record({ leaves: fc.nat() }),
    );
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const order = new KeyOrder<Call>();
        const open: Call[] = [];
        const leave = (call: Call | undefined) => {
          if (call === undefined) return;
          open.splice(open.indexOf(call), 1);
          const waited = open.filter(({ blockedKeyCount: blockedKeys }) => blockedKeys > 0);
          const ready = order.leave(call);
          expect(new Set(ready)).toEqual(
            new Set(waited.filter(({ blockedKeyCount: blockedKeys }) => blockedKeys === 0)),
          );
        };
        const canOvertake = (call: Call, earlier: Call) => call.epoch !== earlier.epoch || earlier.blockedKeyCount > 0;
        const conflicts = (one: Call, other: Call) =>
          !(one.isRead && other.isRead) && one.keys.some((key) => other.keys.includes(key));
        for (const each of steps) {
          if ('kind' in each) open.push(enter(order, each.kind, each.keys, each.writeEpoch));
          else leave(open[each.leaves % open.length]);
          const sent = open.filter(({ blockedKeyCount: blockedKeys }) => blockedKeys === 0);
          const crossing = sent.filter((call) =>
            open.slice(0, open.indexOf(call)).some((earlier) => canOvertake(call, earlier) && conflicts(call, earlier)),
          );
          expect(crossing).toEqual([]);
          expect(open[0]?.blockedKeyCount ?? 0).toBe(0);
        }
        while (open.length > 0) leave(open[0]);
        expect(enter(order, 'write', ['a', 'b', 'c']).blockedKeyCount).toBe(0);
      }),
    );
  });
});
