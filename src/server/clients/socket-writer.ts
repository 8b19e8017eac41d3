import type { Socket } from 'node:net';
import type { Job } from '../../base/background-scheduler.ts';
import type { LargeValue } from '../../requests/output.ts';
import { EMPTY_REPLY } from '../../requests/request.ts';
import type { PortServices } from './connection-host.ts';

type WriterHost = Pick<PortServices, 'clock' | 'replica' | 'limits' | 'output' | 'counters' | 'memory' | 'scheduler'>;

/**
 * Moves the replies of one connection from the shared output buffer to its socket. A large value is sent in pieces,
 * each after the client has read the previous one, so it is never copied as a whole and other connections are served in
 * between.
 */
export class SocketWriter {
  readonly #socket: Socket;
  readonly #host: WriterHost;
  /** The unused part of an output buffer that the socket has taken over. */
  #unusedBufferBytes = 0;
  /** How much is currently charged to the port's memory. */
  #chargedBytes = 0;
  /** Whether the socket has buffered bytes, and `onDrained` is still to be called. */
  #isWaitingForDrain = false;
  #cancelLinger: (() => void) | null = null;
  /** The large value that is being sent. */
  #largeValue: LargeValue | null = null;
  #largeValueSentBytes = 0;
  readonly #connection: Job;
  readonly #onDrained: () => void;

  /**
   * @param onDrained called when the kernel has accepted all buffered bytes. The socket's 'drain' event is no
   * substitute, because it is emitted only after the high-water mark was reached.
   */
  constructor(socket: Socket, host: WriterHost, connection: Job, onDrained: () => void) {
    this.#socket = socket;
    this.#host = host;
    this.#connection = connection;
    this.#onDrained = onDrained;
  }

  /** Whether a large value is partly sent, so that no other reply may be written. */
  get isMidValue(): boolean {
    return this.#largeValue !== null;
  }

  /**
   * Flushes the output buffer if it is full. Returns false while the client has too many unread replies, or when the
   * time slice is used up; the connection is then served again later.
   */
  ensureCapacity(): boolean {
    const { output, scheduler, limits } = this.#host;
    if (output.isFull) {
      this.send();
      if (!scheduler.continueOrYield(this.#connection)) return false;
    }
    return this.#largeValue === null && this.#socket.writableLength <= limits.unsentBytesMax;
  }

  /** Flushes the output buffer, or continues with the large value that is being sent. */
  send(): void {
    const { output, scheduler } = this.#host;
    if (!output.isEmpty) {
      const large = output.takeLargeValue();
      if (large === null) {
        this.#write();
        return;
      }
      this.#setLargeValue(large);
      this.#sendLargeValueChunk(large);
    }
    while (
      this.#largeValue !== null &&
      this.#socket.writableLength === 0 &&
      scheduler.continueOrYield(this.#connection)
    ) {
      this.#sendLargeValueChunk(this.#largeValue);
    }
  }

  #sendLargeValueChunk({ value, rest }: LargeValue): void {
    const { output } = this.#host;
    const end = this.#largeValueSentBytes + output.freeBytes;
    output.bytes(value.subarray(this.#largeValueSentBytes, end));
    this.#largeValueSentBytes = end;
    if (end >= value.length) {
      output.bytes(rest);
      this.#setLargeValue(null);
    }
    this.#write();
  }

  /** A value without a key is charged by its producer, because many clients may share it. */
  #chargedLargeValueBytes(): number {
    return this.#largeValue === null || this.#largeValue.key === '' ? 0 : this.#largeValue.value.length;
  }

  #setLargeValue(large: LargeValue | null): void {
    const countedBytes = this.#chargedLargeValueBytes();
    this.#largeValue = large;
    this.#host.memory.addValue(this.#chargedLargeValueBytes() - countedBytes);
    this.#largeValueSentBytes = 0;
  }

  /** Writes the output buffer to the socket, or discards it if the socket is no longer writable. */
  #write(): void {
    const { output, counters } = this.#host;
    const socket = this.#socket;
    counters.bytes_written += output.length;
    if (!socket.writable) {
      output.clear();
      this.#setLargeValue(null);
      return;
    }
    if (socket.writableLength > 0) {
      socket.write(Buffer.from(output.bufferedBytes()), this.#onWriteComplete);
      output.clear();
      this.#setChargedBytes(this.#unsentBytes());
      return;
    }
    // Node.js defers a write's callback with `process.nextTick`, even if the kernel accepts the bytes at once. It
    // nearly always does, so the callback is attached to an empty write, and only if bytes are left. TLS writes never
    // complete at once.
    const isTls = 'encrypted' in socket;
    socket.write(output.bufferedBytes(), isTls ? this.#onWriteComplete : undefined);
    if (socket.writableLength === 0) {
      // The kernel has copied everything, so the buffer can be reused.
      output.clear();
      return;
    }
    if (!isTls) socket.write(EMPTY_REPLY, this.#onWriteComplete);
    this.#isWaitingForDrain = true;
    this.#unusedBufferBytes = output.underlyingBuffer.length - socket.writableLength;
    output.detachBuffer();
    this.#setChargedBytes(this.#unsentBytes());
  }

  /** Called when the socket has completed a write. */
  readonly #onWriteComplete = (): void => {
    if (!this.#isWaitingForDrain) return;
    this.#setChargedBytes(this.#unsentBytes());
    if (this.#chargedBytes > 0) return;
    this.#isWaitingForDrain = false;
    this.#onDrained();
  };

  /** The memory that the socket retains until the kernel has accepted its bytes. */
  #unsentBytes(): number {
    const { writableLength } = this.#socket;
    return writableLength === 0 ? 0 : writableLength + this.#unusedBufferBytes;
  }

  /** The memory that closing the connection would free. */
  heldBytes(): number {
    const large = this.#largeValue;
    const isInStore = large !== null && this.#host.replica.get(large.key)?.stableValue === large.value;
    return this.#unsentBytes() + (isInStore ? 0 : this.#chargedLargeValueBytes());
  }

  /** Half-closes the socket. Node.js destroys it when the client has closed its side, too. */
  end(): void {
    const socket = this.#socket;
    socket.end(() => {
      if (!socket.destroyed && !socket.readableEnded) this.#closeAfterLinger(this.#host.limits.lingerTotalMsMax);
    });
  }

  /** Closes the socket once the client has stopped sending, or after `leftMs` at the latest. */
  #closeAfterLinger(leftMs: number): void {
    const socket = this.#socket;
    const { bytesRead } = socket;
    const waitMs = Math.min(leftMs, this.#host.limits.lingerMsMax);
    this.#cancelLinger?.();
    this.#cancelLinger = this.#host.clock.after(waitMs, () => {
      if (leftMs > waitMs && socket.bytesRead > bytesRead) this.#closeAfterLinger(leftMs - waitMs);
      else socket.destroy();
    });
  }

  /** Releases all memory after the socket has closed. */
  release(): void {
    this.#cancelLinger?.();
    this.#isWaitingForDrain = false;
    this.#setChargedBytes(0);
    this.#setLargeValue(null);
  }

  #setChargedBytes(bytes: number): void {
    this.#host.memory.add(bytes - this.#chargedBytes);
    this.#chargedBytes = bytes;
  }
}
