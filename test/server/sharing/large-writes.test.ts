import { setImmediate as turn } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import type { Failure } from '../../../src/replica/failure.ts';
import { LargeWrites } from '../../../src/server/sharing/large-writes.ts';
import { FakeReplica } from '../../support/fake-replica.ts';

/** Enough for three writes. */
const BYTES_MAX = 250;
const BYTES = 100;

/** Creates connections with the given numbers of large writes. `order` records whose writes were proposed. */
function createWriters(writes: Readonly<Record<string, number>>) {
  const order: string[] = [];
  const replica = new FakeReplica();
  const largeWrites = new LargeWrites(replica, BYTES_MAX, () => false);
  const writers = Object.entries(writes).map(([name, count]) => {
    let left = count;
    const writer = {
      serve() {
        while (left > 0 && largeWrites.admitOrEnqueue(writer, true)) {
          largeWrites.onWriteProposed(BYTES);
          order.push(name);
          left--;
        }
      },
    };
    return writer;
  });
  /** Makes the replica complete `count` writes. */
  const answer = async (count: number, failure: Failure | null = null) => {
    for (let i = 0; i < count; i++) largeWrites.onWriteCompleted(BYTES, failure);
    await turn();
  };
  return { replica, largeWrites, order, writers, answer };
}

describe('large writes', () => {
  it('of one connection resume when earlier ones have completed', async () => {
    const { order, writers, answer } = createWriters({ a: 6 });
    writers[0]?.serve();
    expect(order.join('')).toBe('aaa');
    await answer(1);
    expect(order.join('')).toBe('aaaa');
    await answer(4);
    expect(order.join('')).toBe('aaaaaa');
  });

  it('of several connections are admitted in round-robin order', async () => {
    const { order, writers, answer } = createWriters({ a: 9, b: 3, c: 2 });
    for (const writer of writers) writer.serve();
    expect(order.join('')).toBe('aaa');
    for (let i = 0; i < 4; i++) await answer(3);
    expect(order.join('')).toBe('aaaabcabcabaaa');
  });

  it('cannot jump the queue when their connection is served for another reason', async () => {
    const { order, writers, answer } = createWriters({ a: 6, b: 4 });
    for (const writer of writers) writer.serve();
    await answer(1);
    expect(order.join('')).toBe('aaaa');
    const answered = answer(1);
    writers[0]?.serve();
    expect(order.join('')).toBe('aaaa');
    await answered;
    expect(order.join('')).toBe('aaaab');
  });

  it('neither delay small writes nor wait for them', () => {
    const { largeWrites, writers } = createWriters({ a: 4, b: 1 });
    const [a, b] = writers;
    if (a === undefined || b === undefined) throw new Error('two writers');
    a.serve();
    expect([largeWrites.isWaiting(a), largeWrites.isWaiting(b)]).toEqual([true, false]);
    expect(largeWrites.admitOrEnqueue(b, false)).toBe(true);
    expect(largeWrites.admitOrEnqueue(b, true)).toBe(false);
    expect(largeWrites.isWaiting(b)).toBe(true);
  });

  it('are all admitted while they time out, so that none waits in vain', async () => {
    const { order, writers, answer } = createWriters({ a: 9 });
    writers[0]?.serve();
    await answer(1, 'timeout');
    expect(order.length).toBe(9);
  });

  it('wait, as all other requests, while the replica accepts none', async () => {
    const { replica, largeWrites, order, writers } = createWriters({ a: 1, b: 1 });
    const [a, b] = writers;
    if (a === undefined || b === undefined) throw new Error('two writers');
    replica.setAccepting(false);
    a.serve();
    expect([order.length, largeWrites.admitOrEnqueue(b, false)]).toEqual([0, false]);
    replica.setAccepting(true);
    replica.setAccepting(false);
    await turn();
    expect(order.length).toBe(0);
    replica.setAccepting(true);
    await turn();
    expect(order.join('')).toBe('ab');
  });
});
