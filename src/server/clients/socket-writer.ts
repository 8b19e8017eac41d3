import type { Socket } from 'node:net';
import type { Job } from '../../base/long-work.ts';
import type { LargeValue } from '../../requests/output.ts';
import type { ConnectionHost } from './connection-host.ts';

type WriterHost = Pick<
  ConnectionHost<unknown>,
  'clock' | 'replica' | 'limits' | 'output' | 'counters' | 'memory' | 'longWork'
>;

/**
 * The way of the replies of one connection from the shared output to its socket. A large value is sent in pieces, each
 * when the client has read those before it. So it is never copied as a whole, and others are served in between
 * (docs/why/speed.md, "A large value is sent in pieces").
 */
export class SocketWriter {
  readonly #socket: Socket;
  readonly #host: WriterHost;
  /** Memory that the socket keeps beside the unread bytes themselves: the rest of a buffer that was given to it. */
  #slackBytes = 0;
  /** What the account of the port has of it. */
  #countedBytes = 0;
  /** Bytes had to wait in the stream of the socket, and `onDrained` is still to be called. */
  #isWaiting = false;
  #cancelLinger: (() => void) | null = null;
  /** The large value that is being sent. */
  #large: LargeValue | null = null;
  /** How much of it was sent. */
  #sentBytes = 0;
  readonly #connection: Job;
  readonly #onDrained: () => void;

  /**
   * @param onDrained called when the system has taken all bytes that had to wait. The event 'drain' would come only if
   * these were many.
   */
  constructor(socket: Socket, host: WriterHost, connection: Job, onDrained: () => void) {
    this.#socket = socket;
    this.#host = host;
    this.#connection = connection;
    this.#onDrained = onDrained;
  }

  /** A large value was sent in part: no other reply may be gathered. */
  get isMidValue(): boolean {
    return this.#large !== null;
  }

  /**
   * Whether more replies may be gathered. Sends what there is if it is much. False while the client has too many
   * replies to read (`onDrained` goes on), or after too much work in this turn.
   */
  hasCapacity(): boolean {
    const { output, longWork, limits } = this.#host;
    if (output.isFull) {
      this.send();
      if (!longWork.mayGoOn(this.#connection)) return false;
    }
    return this.#large === null && this.#socket.writableLength <= limits.unsentBytesMax;
  }

  /** Sends what was gathered, or more of the large value that is being sent. */
  send(): void {
    const { output, longWork } = this.#host;
    if (!output.isEmpty) {
      const large = output.takeLarge();
      if (large === null) {
        this.#write();
        return;
      }
      this.#setLarge(large);
      this.#sendPiece(large);
    }
    while (this.#large !== null && this.#socket.writableLength === 0 && longWork.mayGoOn(this.#connection)) {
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

  /** Whoever sends a value without a key counts it until it is sent, because many clients may get the same. */
  #largeBytes(): number {
    return this.#large === null || this.#large.key === '' ? 0 : this.#large.value.length;
  }

  #setLarge(large: LargeValue | null): void {
    const countedBytes = this.#largeBytes();
    this.#large = large;
    this.#host.memory.addValue(this.#largeBytes() - countedBytes);
    this.#sentBytes = 0;
  }

  /** Nothing reaches a socket whose side is ended. */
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
      // The system has a copy of all, so the memory may be used again.
      output.clear();
      return;
    }
    this.#isWaiting = true;
    this.#slackBytes = output.memory.length - socket.writableLength;
    output.detach();
    this.count();
  }

  /** The socket has got rid of one write. */
  readonly #written = (): void => {
    if (!this.#isWaiting || this.count() > 0) return;
    this.#isWaiting = false;
    this.#onDrained();
  };

  /** Tells the account of the port what the client has not read, and returns it. */
  count(): number {
    const unread = this.#socket.writableLength;
    return this.#hold(unread === 0 ? 0 : unread + this.#slackBytes);
  }

  /** What the end of this connection would free. */
  heldBytes(): number {
    const large = this.#large;
    if (large === null || this.#host.replica.get(large.key)?.lastingValue === large.value) return this.count();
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

  /** The socket is gone, with all that it held. */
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
