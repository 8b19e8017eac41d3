import type { Socket } from 'node:net';
import type { Clock } from '../../base/clock.ts';
import type { ClientLimits } from '../sharing/limits.ts';
import type { PortMemory } from '../sharing/memory.ts';
import { ArrivalEpochs } from './arrival-epochs.ts';

/** Node.js reads up to about 2 MiB from a socket per poll, so a poll that gets less than this has emptied it. */
const FULL_POLL_BYTES_MIN = 256 * 1024;
/** Added to the size of each chunk, for its `Buffer` object in memory and its TLS framing in the socket. */
const CHUNK_OVERHEAD_BYTES = 256;

export interface SocketServices {
  readonly clock: Clock;
  readonly memory: PortMemory;
  readonly limits: ClientLimits;
}

/** An attempt to empty the socket, which would show that all further bytes arrive in `epoch` or later. */
interface Sweep {
  readonly epoch: number;
  heldBytesMax: number;
  /** What the current poll has delivered. Infinite at first, because the socket may not be polled yet. */
  polledBytes: number;
}

/**
 * Passes a socket's bytes to its connection, and dates them (`read-progress.ts`). The socket of a deep pipeline is
 * never empty, so a *sweep* reads it even while the connection is paused, and holds the chunks until it resumes.
 */
export class SocketReader {
  /** By byte offset. */
  readonly epochs = new ArrivalEpochs();
  heldBytes = 0;
  readonly #socket: Socket;
  readonly #services: SocketServices;
  readonly #onData: (chunk: Buffer) => void;
  readonly #onEnd: () => void;
  /** Null stands for the end of the input. */
  #heldChunks: (Buffer | null)[] = [];
  #readBytes = 0;
  #isConnectionPaused = false;
  #isSocketPaused = false;
  #sweep: Sweep | null = null;

  constructor(socket: Socket, services: SocketServices, onData: (chunk: Buffer) => void, onEnd: () => void) {
    this.#socket = socket;
    this.#services = services;
    this.#onData = onData;
    this.#onEnd = onEnd;
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.on('end', () => (this.#heldChunks.length > 0 ? this.#heldChunks.push(null) : onEnd()));
  }

  /** An epoch from before the next unread byte reached the machine. */
  get nextEpoch(): number {
    return this.epochs.at(this.#readBytes);
  }

  pause(): void {
    this.#isConnectionPaused = true;
    this.#updateSocket();
  }

  resume(): void {
    this.#isConnectionPaused = false;
    if (this.#heldChunks.length > 0) this.#services.clock.endOfIteration(() => this.#deliverHeldChunks());
    this.#updateSocket();
  }

  /** Discards the held chunks of a closed connection. */
  release(): void {
    if (this.heldBytes > 0) this.#charge(-this.heldBytes);
    this.#heldChunks = [];
    this.#sweep = null;
  }

  /** Starts or continues a sweep for an epoch that has begun. It gives up when it holds more than `heldBytesMax`. */
  sweep(epoch: number, heldBytesMax: number): void {
    this.epochs.mark(this.#readBytes + this.#services.limits.socketBufferBytesMax, epoch);
    if (this.#sweep?.epoch === epoch) this.#sweep.heldBytesMax = heldBytesMax;
    else this.#sweep = { epoch, heldBytesMax, polledBytes: Number.POSITIVE_INFINITY };
    this.#updateSocket();
  }

  /** Call at the end of each event loop iteration during a sweep. Returns whether the sweep continues. */
  continueSweep(): boolean {
    const sweep = this.#sweep;
    if (sweep === null) return false;
    if (sweep.polledBytes < FULL_POLL_BYTES_MIN) this.epochs.mark(this.#readBytes, sweep.epoch);
    sweep.polledBytes = 0;
    this.#updateSocket();
    return this.#sweep !== null;
  }

  get #mustHoldChunks(): boolean {
    return this.#isConnectionPaused || this.#heldChunks.length > 0;
  }

  #receive(chunk: Buffer): void {
    this.#readBytes += chunk.length;
    if (this.#sweep !== null) this.#sweep.polledBytes += sizeOf(chunk);
    if (this.#mustHoldChunks) {
      this.#heldChunks.push(chunk);
      this.#charge(sizeOf(chunk));
    } else this.#onData(chunk);
    this.#updateSocket();
  }

  #deliverHeldChunks(): void {
    while (!this.#isConnectionPaused && this.#heldChunks.length > 0) {
      const chunk = this.#heldChunks.shift();
      if (chunk) {
        this.#charge(-sizeOf(chunk));
        this.#onData(chunk);
      } else this.#onEnd();
    }
    this.#updateSocket();
  }

  #charge(bytes: number): void {
    this.heldBytes += bytes;
    this.#services.memory.add(bytes);
  }

  /** Ends a sweep that has succeeded or run out of memory, and pauses or resumes the socket. */
  #updateSocket(): void {
    const sweep = this.#sweep;
    if (sweep !== null && (this.nextEpoch === sweep.epoch || this.heldBytes > sweep.heldBytesMax)) this.#sweep = null;
    const mustPause = this.#mustHoldChunks && this.#sweep === null;
    if (mustPause === this.#isSocketPaused) return;
    this.#isSocketPaused = mustPause;
    if (mustPause) this.#socket.pause();
    else this.#socket.resume();
  }
}

function sizeOf(chunk: Buffer): number {
  return chunk.length + CHUNK_OVERHEAD_BYTES;
}
