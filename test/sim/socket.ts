import { EventEmitter } from 'node:events';
import type { Random } from '../support/random.ts';
import type { Incarnation } from './incarnation.ts';

/**
 * A simulated TCP connection between a client and a node. The node's end implements the subset of a node:net socket
 * that src/server/clients/connection.ts uses, and the client's end has three methods. Bytes arrive in order, delayed,
 * and split at arbitrary offsets.
 */
export interface SocketOptions {
  readonly delayMs: { readonly min: number; readonly max: number };
  /** The probability that one write arrives in several chunks. */
  readonly splitChance: number;
}

export interface ClientSide {
  onBytes: (bytes: Buffer) => void;
  /** Called when the node closes or resets the connection, or dies. */
  onClosed: () => void;
}

export class NodeSocket extends EventEmitter {
  readonly remoteAddress = '10.0.0.1';
  readonly remotePort: number;
  writable = true;
  /** The bytes not yet passed to the client. Always 0 after a write, as if the kernel buffer had free space. */
  writableLength = 0;
  readonly #incarnation: Incarnation;
  readonly #random: Random;
  readonly #options: SocketOptions;
  readonly #client: ClientSide;
  #toNodeMs = 0;
  #toClientMs = 0;
  #paused = false;
  readonly #unread: Buffer[] = [];
  #clientEnded = false;
  #inputOver = false;
  #ended = false;
  #closed = false;

  constructor(incarnation: Incarnation, random: Random, options: SocketOptions, client: ClientSide, port: number) {
    super();
    this.remotePort = port;
    this.#incarnation = incarnation;
    this.#random = random;
    this.#options = options;
    this.#client = client;
  }

  // The node's end.

  setNoDelay(): this {
    return this;
  }

  write(bytes: Buffer): boolean {
    if (this.#closed || this.#ended || !this.#incarnation.effect()) return false;
    const copy = Buffer.from(bytes);
    this.#toClient(() => this.#client.onBytes(copy));
    return true;
  }

  end(done?: () => void): this {
    this.#ended = true;
    this.writable = false;
    this.#incarnation.post(0, () => {
      done?.();
      this.#closeIfBothEnded();
    });
    // The client closes its side as soon as it sees ours closed.
    this.#toClient(() => {
      this.#client.onClosed();
      this.halfClose();
    });
    return this;
  }

  destroy(): this {
    this.#close();
    this.#toClient(() => this.#client.onClosed());
    return this;
  }

  pause(): this {
    this.#paused = true;
    return this;
  }

  resume(): this {
    this.#paused = false;
    this.#incarnation.post(0, () => this.#read());
    return this;
  }

  // The client's end.

  /** Sends bytes to the node, which may receive them in several chunks. */
  send(bytes: Buffer): void {
    let rest = bytes;
    while (rest.length > 1 && this.#random.chance(this.#options.splitChance)) {
      const length = 1 + this.#random.below(rest.length - 1);
      this.#toNode(rest.subarray(0, length));
      rest = rest.subarray(length);
    }
    this.#toNode(rest);
  }

  /** Half-closes the connection. The node still replies to the requests it has received. */
  halfClose(): void {
    this.#toNodeMs = Math.max(this.#toNodeMs, this.#incarnation.world.nowMs + this.#delay());
    this.#incarnation.post(this.#toNodeMs - this.#incarnation.world.nowMs, () => {
      this.#clientEnded = true;
      this.#read();
    });
  }

  /** Simulates the death of the client's machine or process: the node sees a connection reset. */
  abort(): void {
    this.#incarnation.post(this.#delay(), () => this.#close());
  }

  /** Simulates the death of the node's process: the connection is reset after the data already sent. */
  nodeDied(): void {
    this.#closed = true;
    this.#toClient(() => this.#client.onClosed());
  }

  #delay(): number {
    const { min, max } = this.#options.delayMs;
    return this.#random.skewed(min, max);
  }

  #toNode(piece: Buffer): void {
    const { world } = this.#incarnation;
    this.#toNodeMs = Math.max(this.#toNodeMs, world.nowMs + this.#delay());
    const copy = Buffer.from(piece);
    this.#incarnation.post(this.#toNodeMs - world.nowMs, () => {
      this.#unread.push(copy);
      this.#read();
    });
  }

  #toClient(deliver: () => void): void {
    const { world } = this.#incarnation;
    this.#toClientMs = Math.max(this.#toClientMs, world.nowMs + this.#delay());
    world.after(this.#toClientMs - world.nowMs, deliver);
  }

  #read(): void {
    while (!this.#paused && !this.#closed) {
      const bytes = this.#unread.shift();
      if (bytes === undefined) break;
      this.emit('data', bytes);
    }
    if (!this.#clientEnded || this.#paused || this.#closed || this.#unread.length > 0) return;
    this.#clientEnded = false;
    this.#inputOver = true;
    this.emit('end');
    this.#closeIfBothEnded();
  }

  #closeIfBothEnded(): void {
    if (this.#ended && this.#inputOver) this.#close();
  }

  #close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.writable = false;
    this.#incarnation.post(0, () => this.emit('close'));
  }
}
