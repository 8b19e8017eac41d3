import { describe, expect, it } from 'vitest';
import { type MemoryHolder, PortMemory } from '../../../src/server/sharing/memory.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { serveFakeSockets } from '../../support/fake-socket.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { turn } from '../../support/text-client.ts';

const MIB = 1024 * 1024;

class FakeHolder implements MemoryHolder {
  isClosed = false;
  bytes: number;
  lastProgressAt: number;
  readonly #memory: PortMemory;

  /** `freeBytes`: counted, but shared with the store. */
  constructor(memory: PortMemory, bytes: number, lastProgressAt: number, freeBytes = 0) {
    this.#memory = memory;
    this.bytes = bytes;
    this.lastProgressAt = lastProgressAt;
    memory.add(bytes + freeBytes);
  }

  heldBytes(): number {
    return this.bytes;
  }

  evict(): void {
    this.isClosed = true;
    this.#memory.add(-this.bytes);
    this.bytes = 0;
  }
}

function createMemory(bytesMax: number) {
  const time = createManualClock();
  const holders: FakeHolder[] = [];
  let closed = 0;
  const memory = new PortMemory(bytesMax, time.clock, holders, (count) => {
    closed += count;
  });
  const hold = (bytes: number, lastProgressAt: number, freeBytes = 0) => {
    const holder = new FakeHolder(memory, bytes, lastProgressAt, freeBytes);
    holders.push(holder);
    return holder;
  };
  return { memory, time, hold, closed: () => closed };
}

describe('the memory that a port holds for its clients', () => {
  it('is reclaimed from those that have held the most for the longest, as far as necessary', () => {
    const { memory, hold, closed } = createMemory(1000);
    memory.receivedChunkCount = 100;
    const large = hold(600, 99);
    const old = hold(250, 1);
    const small = hold(140, 99);
    memory.reclaim();
    expect(closed()).toBe(0);
    const newcomer = hold(100, 100);
    memory.reclaim();
    expect([large, old, small, newcomer].map(({ isClosed }) => isClosed)).toEqual([false, true, false, false]);
    hold(300, 100);
    memory.reclaim();
    expect([large, small, newcomer].map(({ isClosed }) => isClosed)).toEqual([true, false, false]);
    expect([closed(), memory.bytes]).toEqual([2, 540]);
  });

  it('shrinks the per-connection limits under pressure, but always allows one request', () => {
    const { memory } = createMemory(1000);
    const shares = [0, 500, 750, 999, 1000, 5000].map((bytes) => {
      memory.add(bytes - memory.bytes);
      return memory.share(100);
    });
    expect(shares).toEqual([100, 100, 50, 1, 1, 1]);
  });

  it('excludes values that the store also holds, and rescans in case they are replaced', () => {
    const { memory, time, hold, closed } = createMemory(1000);
    const holder = hold(0, 0, 2000);
    memory.reclaim();
    expect(closed()).toBe(0);
    holder.bytes = 2000;
    time.advance(1000);
    expect(closed()).toBe(1);
    expect(memory.bytes).toBe(0);
    time.advance(1000);
    expect(time.pending()).toBe(0);
  });
});

describe('a client port', () => {
  it('executes few requests at a time whose replies hold large values', async () => {
    const replica = new FakeReplica();
    const { port } = await serveStore({}, replica);
    const client = await newClient(port);
    client.send(`set x 0 0 ${MIB / 2}\r\n${'x'.repeat(MIB / 2)}\r\n`);
    await client.reply('STORED\r\n');
    replica.proposals = [];
    replica.hold = true;
    client.send('append x 0 0 1\r\nx\r\nmg x T0 v\r\n'.repeat(5));
    while (replica.pendingWrites < 4) await turn();
    for (let i = 0; i < 5; i++) await turn();
    expect(replica.proposals).toEqual(['append x', 'metaGet x', 'append x', 'metaGet x']);
    replica.release();
    const replies = await client.reply(`VA ${MIB / 2 + 5}\r\n${'x'.repeat(MIB / 2 + 5)}\r\n`);
    expect(replies.match(/STORED/g)).toHaveLength(5);
  });

  it('returns to zero after all clients have disconnected', async () => {
    const replica = new FakeReplica();
    const { connect, connections, memory } = serveFakeSockets({}, replica);
    const client = connect();
    client.send(`set x 0 0 ${MIB / 2}\r\n${'x'.repeat(MIB / 2)}\r\n`);
    await client.reply('STORED\r\n');
    client.socket.pause();
    client.send(`${'get x x\r\n'.repeat(20)}mg x T0 v\r\ngat 0 x y x\r\nset y 0 0 1000\r\nunfinished`);
    while (memory.bytes < MIB / 16) await turn();
    replica.hold = true;
    const other = connect();
    other.send('gat 0 x y\r\nmg y N9 c\r\nget x y\r\nget ');
    while (replica.pendingReads === 0) await turn();
    for (const { socket } of [client, other]) socket.destroy();
    while (connections.size > 0) await turn();
    replica.release();
    while (replica.pendingWrites + replica.pendingReads > 0) await turn();
    expect(memory.bytes).toBe(0);
  });
});
