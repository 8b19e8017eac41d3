import type { Socket } from 'node:net';
import { expect, it } from 'vitest';
import { FRAME_BYTES_MAX } from '../../src/transport/frame.ts';
import { Outbox } from '../../src/transport/outbox.ts';
import { Random } from '../support/random.ts';
import { frameOf } from './support.ts';

/** Like a real socket, it retains written buffers without copying them until the kernel accepts their bytes. */
class SlowSocket {
  readonly writable = true;
  writableLength = 0;
  readonly sent: Buffer[] = [];
  /** The memory underlying all written buffers. */
  readonly allocations = new Set<ArrayBufferLike>();
  #unsent: Buffer[] = [];

  cork(): void {}
  uncork(): void {}

  write(bytes: Buffer): void {
    this.#unsent.push(bytes);
    this.writableLength += bytes.length;
    this.allocations.add(bytes.buffer);
  }

  drain(): void {
    this.sent.push(Buffer.concat(this.#unsent));
    this.#unsent = [];
    this.writableLength = 0;
  }
}

function newOutbox() {
  const socket = new SlowSocket();
  return { socket, outbox: new Outbox(socket as unknown as Socket, FRAME_BYTES_MAX) };
}

it('sends every frame intact, however slowly the socket drains', () => {
  const random = new Random(1);
  const { socket, outbox } = newOutbox();
  const frames: Buffer[] = [];
  for (let i = 0; i < 2000; i++) {
    const parts = Array.from({ length: random.below(4) }, () => Buffer.alloc(random.below(3000), i));
    outbox.send('data', parts);
    frames.push(frameOf('data', ...parts));
    if (random.below(2) === 0) outbox.flush();
    if (random.below(20) === 0) socket.drain();
  }
  outbox.flush();
  socket.drain();
  expect(Buffer.concat(socket.sent).equals(Buffer.concat(frames))).toBe(true);
});

it('reuses one buffer for small frames while the socket keeps up', () => {
  const { socket, outbox } = newOutbox();
  for (let i = 0; i < 1000; i++) {
    outbox.send('data', [Buffer.alloc(1000)]);
    outbox.flush();
    socket.drain();
  }
  expect(socket.allocations.size).toBe(1);
});
