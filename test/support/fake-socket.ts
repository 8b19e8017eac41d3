import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { onTestFinished } from 'vitest';
import { silentLogger } from '../../src/base/logger.ts';
import { createConnectionHost } from '../../src/server/clients/client-port.ts';
import { Connection } from '../../src/server/clients/connection.ts';
import { ConnectionSet } from '../../src/server/clients/connection-set.ts';
import { type ClientLimits, DEFAULT_CLIENT_LIMITS } from '../../src/server/sharing/limits.ts';
import { FakeReplica } from './fake-replica.ts';
import { TextClient } from './text-client.ts';

/** Sockets with buffers of a known size. Those of a real socket hold anything from a few KiB to dozens of MiB. */

export const FAKE_BUFFER_BYTES = 256 * 1024;
/** What Node.js reads from a socket at once. */
const CHUNK_BYTES = 64 * 1024;

/** One end of a connection. As with TCP, a write completes once it fits into the buffer, and arrives later. */
class FakeSocket extends Duplex {
  peer: FakeSocket = this;
  readonly #bufferBytes: number;
  /** The bytes that the kernel would hold on their way to the peer. */
  #buffered = Buffer.alloc(0);
  #pendingWrite: { rest: Buffer; done(): void } | null = null;
  #wantsData = false;
  #isDeliveryScheduled = false;

  constructor(bufferBytes: number) {
    super({ highWaterMark: CHUNK_BYTES });
    this.#bufferBytes = bufferBytes;
  }

  setNoDelay(): void {}

  override _write(rest: Buffer, _encoding: string, done: () => void): void {
    this.#pendingWrite = { rest, done };
    this.#fillBuffer();
  }

  override _read(): void {
    this.#wantsData = true;
    this.peer.#deliverSoon();
  }

  override _final(done: () => void): void {
    done();
    this.#deliverSoon();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (!this.writableFinished) this.peer.destroy();
    done(error);
  }

  #fillBuffer(): void {
    const write = this.#pendingWrite;
    if (write === null) return;
    const accepted = write.rest.subarray(0, this.#bufferBytes - this.#buffered.length);
    write.rest = write.rest.subarray(accepted.length);
    if (accepted.length > 0) {
      this.#buffered = Buffer.concat([this.#buffered, accepted]);
      this.#deliverSoon();
    }
    if (write.rest.length > 0) return;
    this.#pendingWrite = null;
    write.done();
  }

  #deliverSoon(): void {
    if (this.#isDeliveryScheduled) return;
    this.#isDeliveryScheduled = true;
    setImmediate(() => {
      this.#isDeliveryScheduled = false;
      this.#deliver();
    });
  }

  #deliver(): void {
    const { peer } = this;
    while (peer.#wantsData && this.#buffered.length > 0) {
      const chunk = Buffer.from(this.#buffered.subarray(0, CHUNK_BYTES));
      this.#buffered = this.#buffered.subarray(chunk.length);
      peer.#wantsData = peer.push(chunk);
    }
    this.#fillBuffer();
    if (this.writableFinished && this.#buffered.length === 0) peer.push(null);
  }
}

export function fakeSocketPair(bufferBytes = FAKE_BUFFER_BYTES): [Socket, Socket] {
  const [one, other] = [new FakeSocket(bufferBytes), new FakeSocket(bufferBytes)];
  one.peer = other;
  other.peer = one;
  onTestFinished(() => {
    one.destroy();
    other.destroy();
  });
  return [one as unknown as Socket, other as unknown as Socket];
}

/** Like `serveStore`, for clients that connect through fake sockets. */
export function serveFakeSockets(limits: Partial<ClientLimits> = {}, replica = new FakeReplica()) {
  const clients = new ConnectionSet();
  const port = { host: '', port: 0, version: '', storeBytesMax: 1024 ** 3, logger: silentLogger };
  const options = { ...port, clock: replica.realTimerClock, replica };
  const host = createConnectionHost(options, { ...DEFAULT_CLIENT_LIMITS, ...limits }, clients);
  onTestFinished(() => replica.release());
  const connect = (bufferBytes?: number) => {
    const [socket, clientSocket] = fakeSocketPair(bufferBytes);
    clients.add(new Connection(socket, host, host.protocols.clientPort));
    return new TextClient(clientSocket);
  };
  return { connect, connections: clients.connections, counters: host.counters, memory: host.memory };
}
