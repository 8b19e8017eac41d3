import { EventEmitter } from 'node:events';
import type { Random } from '../../support/random.ts';
import { newer } from '../binaries.ts';
import { Incarnation } from '../incarnation.ts';
import { type SimNode, WALL_START_MS } from '../node.ts';
import type { NodeSocket } from '../socket.ts';
import type { World } from '../world.ts';

let running: SimProcess | null = null;

/** The process whose callback or microtask is running. Processes must therefore not share promises. */
export function runningProcess(): SimProcess {
  if (running === null) throw new Error('the platform was used outside an application');
  return running;
}
runningProcess.isAny = () => running !== null;

export const hostOf = (node: SimNode): string => `10.0.0.${node.id}`;

/** The process of an application: its event loop, and the timers and sockets that the client library has open. */
export class SimProcess extends Incarnation {
  readonly random: Random;
  readonly sockets = new Set<ProcessSocket>();
  /** The delays of the library's timers that would keep the process alive. */
  readonly libraryTimers = new Set<{ readonly delayMs: number }>();
  readonly #nodes: readonly SimNode[];

  constructor(world: World, id: number, random: Random, nodes: readonly SimNode[]) {
    super(world, id, newer, WALL_START_MS, { drift: 0, random, iterationMs: 0.05 });
    this.random = random;
    this.#nodes = nodes;
  }

  override call(callback: () => void): void {
    const previous = running;
    running = this;
    super.call(callback);
    running = previous;
  }

  startLibraryTimer(delayMs: number, callback: () => void, isUnref: boolean): () => void {
    const timer = { delayMs };
    if (!isUnref) this.libraryTimers.add(timer);
    const cancel = this.clock.after(delayMs, () => {
      this.libraryTimers.delete(timer);
      callback();
    });
    return () => {
      this.libraryTimers.delete(timer);
      cancel();
    };
  }

  dial(host: string): ProcessSocket {
    return new ProcessSocket(this, this.#nodes.find((node) => hostOf(node) === host) ?? null);
  }

  kill(): void {
    this.alive = false;
    for (const socket of this.sockets) socket.destroy();
  }
}

/** An application's end of a connection: the subset of a node:net socket that the library uses. */
class ProcessSocket extends EventEmitter {
  destroyed = false;
  readableEnded = false;
  writableCorked = 0;
  readonly #process: SimProcess;
  #connection: NodeSocket | null = null;
  #unsent: Buffer[] = [];
  #isForgotten = false;

  constructor(owner: SimProcess, node: SimNode | null) {
    super();
    this.#process = owner;
    owner.sockets.add(this);
    owner.post(0, () => {
      if (this.destroyed) return;
      const onBytes = (bytes: Buffer) => this.#receive(() => this.emit('data', bytes));
      this.#connection = node?.connect({ onBytes, onClosed: () => this.#receive(() => this.destroy()) }) ?? null;
      if (this.#connection === null) return this.reset('ECONNREFUSED');
      this.emit('connect');
      this.#flush();
    });
  }

  setNoDelay(): void {}

  setKeepAlive(): void {}

  unref(): void {}

  write(bytes: Buffer | string): void {
    this.#unsent.push(Buffer.from(bytes));
    this.#flush();
  }

  cork(): void {
    this.writableCorked++;
  }

  uncork(): void {
    this.writableCorked--;
    this.#flush();
  }

  destroy(): void {
    if (this.destroyed) return;
    this.destroyed = true;
    this.#process.sockets.delete(this);
    // The node may still read what was sent before, however late.
    if (this.#process.random.chance(0.7)) this.#connection?.halfClose();
    else this.#connection?.abort();
    this.#process.post(0, () => this.emit('close'));
  }

  reset(code = 'ECONNRESET'): void {
    this.#receive(() => {
      this.emit('error', Object.assign(new Error(code), { code }));
      this.destroy();
    });
  }

  /** Drops all further data in both directions, as a NAT does after it has forgotten a connection. */
  forget(): void {
    this.#isForgotten = true;
  }

  #receive(event: () => void): void {
    if (this.#isForgotten) return;
    this.#process.post(0, () => {
      if (!this.destroyed) event();
    });
  }

  #flush(): void {
    if (this.#connection === null || this.writableCorked > 0 || this.destroyed || this.#unsent.length === 0) return;
    const bytes = Buffer.concat(this.#unsent.splice(0));
    if (!this.#isForgotten) this.#connection.send(bytes);
  }
}
