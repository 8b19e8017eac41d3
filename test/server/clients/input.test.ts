import fc from 'fast-check';
import { expect, it, vi } from 'vitest';
import type { Clock } from '../../../src/base/clock.ts';
import { Command } from '../../../src/requests/commands.ts';
import { Input } from '../../../src/server/clients/input.ts';
import { SlotPool } from '../../../src/server/requests/slots.ts';
import { PortMemory } from '../../../src/server/sharing/memory.ts';
import { FakeReplica } from '../../support/fake-replica.ts';

it('never charges -0 to the memory account, which would deoptimize it', () => {
  const given: number[] = [];
  class Recorder extends PortMemory {
    override add(bytes: number): void {
      given.push(bytes);
      super.add(bytes);
    }
  }
  const memory = new Recorder(1000, {} as Clock, [], () => {});
  const input = new Input(memory);
  input.clear();
  input.append(Buffer.from('get a\r\n'));
  input.consume(7);
  const window = { onSubmitted() {}, onCompleted() {} };
  const largeWrites = { onWriteProposed() {}, onWriteCompleted() {} };
  const slots = new SlotPool(new FakeReplica(), memory, largeWrites, { reads: window, writes: window });
  const slot = slots.acquire({ handleSlotReady() {}, addQueuedBytes() {} }, Command.get);
  slot.abandon();
  slots.release(slot);
  expect(given.filter((bytes) => Object.is(bytes, -0))).toEqual([]);
  expect(memory.bytes).toBe(0);
});

it('reassembles a large request and accounts for its memory, however it is split', () => {
  const request = Buffer.from(Array.from({ length: 300_000 }, (_, i) => (i * 31) >>> 8));
  const sizes = fc.infiniteStream(
    fc.oneof(fc.integer({ min: 1, max: 3_000 }), fc.integer({ min: 16_000, max: 65_536 })),
  );
  fc.assert(
    fc.property(sizes, fc.integer({ min: 100_000, max: request.length }), (chunks, needBytes) => {
      const memory = new PortMemory(1e9, {} as Clock, [], () => {});
      const input = new Input(memory);
      for (let at = 0; input.length < needBytes; ) {
        const end = at + (chunks.next().value ?? 1);
        input.append(Buffer.from(request.subarray(at, end)));
        at = end;
        input.needBytes = needBytes;
        if (input.length < needBytes) input.shrink();
        expect(memory.bytes).toBe(input.heldBytes);
      }
      const whole = input.buffer?.subarray(input.start, input.end);
      expect(whole?.equals(request.subarray(0, input.length))).toBe(true);
      input.consume(input.length);
      expect(memory.bytes).toBe(0);
    }),
    { numRuns: 50 },
  );
});

it.each([
  { request: 'a value of known length', isLengthKnown: true, heldBytesMax: 1e9 },
  { request: 'a value while memory is scarce', isLengthKnown: true, heldBytesMax: 1 },
  { request: 'a line of unknown length', isLengthKnown: false, heldBytesMax: 1e9 },
])('copies each byte only a few times when $request arrives in small chunks', ({ isLengthKnown, heldBytesMax }) => {
  const input = new Input(new PortMemory(heldBytesMax, {} as Clock, [], () => {}));
  const [chunk, requestBytes] = [Buffer.alloc(500), 1_000_000];
  const copy = vi.spyOn(Buffer.prototype, 'copy');
  while (input.length < requestBytes) {
    input.append(chunk);
    if (isLengthKnown) input.needBytes = requestBytes;
    input.shrink();
  }
  const copiedBytes = copy.mock.results.reduce((sum, { value }) => sum + value, 0);
  expect(copiedBytes).toBeGreaterThanOrEqual(requestBytes);
  expect(copiedBytes).toBeLessThan(4 * requestBytes);
});

it('reuses the buffers of large values, but never that of a consumed line', () => {
  const memory = new PortMemory(1e9, {} as Clock, [], () => {});
  const receive = (input: Input, byte: string, isBlock: boolean) => {
    for (let i = 0; i < 5; i++) {
      input.append(Buffer.alloc(50_000, byte));
      if (isBlock) input.needBytes = 250_000;
    }
    const taken = input.buffer?.subarray(input.start, input.end) ?? Buffer.alloc(0);
    input.consume(250_000);
    return taken;
  };
  const line = receive(new Input(memory), 'a', false);
  const value = receive(new Input(memory), 'b', true);
  const next = receive(new Input(memory), 'c', true);
  expect([line.length, next.length]).toEqual([250_000, 250_000]);
  expect(line.equals(Buffer.alloc(250_000, 'a'))).toBe(true);
  expect(next.equals(Buffer.alloc(250_000, 'c'))).toBe(true);
  expect(value.buffer).toBe(next.buffer);
});
