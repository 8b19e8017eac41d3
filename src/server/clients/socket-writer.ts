import type { Socket } from 'node:net';
import type { Job } from '../../base/background-scheduler.ts';
import type { LargeValue } from '../../requests/output.ts';
import type { ConnectionHost } from './connection-host.ts';

type WriterHost = Pick<
  ConnectionHost<unknown>,
  'clock' | 'replica' | 'limits' | 'output' | 'counters' | 'memory' | 'scheduler'
>;

/**
 * Moves the replies of one connection from the shared output buffer to its socket. A large value is sent in pieces,
 * each after the client has read the previous one, so it is never copied as a whole and other connections are served in
 * between.
 */
export class SocketWriter {
  readonly #socket: Socket;
  readonly #host: WriterHost;
  /** The unused part of an output buffer that the socket has taken over. */
  #slackBytes = 0;
  /** How much is currently charged to the port's memory. */
  #countedBytes = 0;
  /** Whether the socket has buffered bytes, and `onDrained` is still to be called. */
  #isWaiting = false;
  #cancelLinger: (() => void) | null = null;
  /** The large value that is being sent. */
  #large: LargeValue | null = null;
  #sentBytes = 0;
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
    return this.#large !== null;
  }

  /**
   * Whether more replies may be written. Flushes the output buffer if it is full. Returns false while the client has
   * too many unread replies, or when the time slice is used up; the connection is then served again later.
   */
  hasCapacity(): boolean {
    const { output, scheduler, limits } = this.#host;
    if (output.isFull) {
      this.send();
      if (!scheduler.canContinue(this.#connection)) return false;
    }
    return this.#large === null && this.#socket.writableLength <= limits.unsentBytesMax;
  }

  /** Flushes the output buffer, or continues with the large value that is being sent. */
  send(): void {
    const { output, scheduler } = this.#host;
    if (!output.isEmpty) {
      const large = output.takeLarge();
      if (large === null) {
        this.#write();
        return;
      }
      this.#setLarge(large);
      this.#sendPiece(large);
    }
    while (this.#large !== null && this.#socket.writableLength === 0 && scheduler.canContinue(this.#connection)) {
      this.#sendPiece(this.#large);
    }
  }

  #sendPiece({ value, rest }: LargeValue): void {
    const { output } = this.#host;
    const end = this.#sentBytes + output.room;
    output.bytes(value.subarray(this.#sentBytes, end));
    this.#sentBytes = end;
    if (end >= value.length) {
      output.bytes(rest);
      this.#setLarge(null);
    }
    this.#write();
  }

  /** A value without a key is charged by its producer, because many clients may share it. */
  #largeBytes(): number {
    return this.#large === null || this.#large.key === '' ? 0 : this.#large.value.length;
  }

  #setLarge(large: LargeValue | null): void {
    const countedBytes = this.#largeBytes();
    this.#large = large;
    this.#host.memory.addValue(this.#largeBytes() - countedBytes);
    this.#sentBytes = 0;
  }

  /** Writes the output buffer to the socket, or discards it if the socket is no longer writable. */
  #write(): void {
    const { output, counters } = this.#host;
    const socket = this.#socket;
    counters.bytes_written += output.length;
    if (!socket.writable) {
      output.clear();
      this.#setLarge(null);
      return;
    }
    if (socket.writableLength > 0) {
      socket.write(Buffer.from(output.gathered()), this.#written);
      output.clear();
      this.count();
      return;
    }
    socket.write(output.gathered(), this.#written);
    if (socket.writableLength === 0) {
      // The kernel has copied everything, so the buffer can be reused.
      output.clear();
      return;
    }
    this.#isWaiting = true;
    this.#slackBytes = output.memory.length - socket.writableLength;
    output.detach();
    this.count();
  }

  /** Called when the socket has completed a write. */
  readonly #written = (): void => {
    if (!this.#isWaiting || this.count() > 0) return;
    this.#isWaiting = false;
    this.#onDrained();
  };

  /** Charges the unsent bytes to the port's memory, and returns their size. */
  count(): number {
    const unread = this.#socket.writableLength;
    return this.#hold(unread === 0 ? 0 : unread + this.#slackBytes);
  }

  /** The memory that closing the connection would free. */
  heldBytes(): number {
    const large = this.#large;
    if (large === null || this.#host.replica.get(large.key)?.stableValue === large.value) return this.count();
    return this.count() + this.#largeBytes();
  }

  /** Half-closes the socket. Node.js destroys it when the client has closed its side, too. */
  end(): void {
    const socket = this.#socket;
    socket.end(() => {
      if (!socket.destroyed && !socket.readableEnded) this.#linger(this.#host.limits.lingerTotalMsMax);
    });
  }

  /** Closes the socket once the client has stopped sending, or after `leftMs` at the latest. */
  #linger(leftMs: number): void {
    const socket = this.#socket;
    const { bytesRead } = socket;
    const waitMs = Math.min(leftMs, this.#host.limits.lingerMsMax);
    this.#cancelLinger?.();
    this.#cancelLinger = this.#host.clock.after(waitMs, () => {
      if (leftMs > waitMs && socket.bytesRead > bytesRead) this.#linger(leftMs - waitMs);
      else socket.destroy();
    });
  }

  /** Releases all memory after the socket has closed. */
  release(): void {
    this.#cancelLinger?.();
    this.#isWaiting = false;
    this.#hold(0);
    this.#setLarge(null);
  }

  #hold(bytes: number): number {
    this.#host.memory.add(bytes - this.#countedBytes);
    this.#countedBytes = bytes;
    return bytes;
  }
}
