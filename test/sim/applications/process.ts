import type { LookupAddress } from 'node:dns';
import { EventEmitter } from 'node:events';
import { isIP, type TcpNetConnectOpts } from 'node:net';
import type { Random } from '../../support/random.ts';
import { newer } from '../binaries.ts';
import type { Event } from '../event-queue.ts';
import { Incarnation } from '../incarnation.ts';
import { addressOf, type SimNode, WALL_START_MS } from '../node.ts';
import type { NodeSocket } from '../socket.ts';
import type { World } from '../world.ts';
import { BALANCED_HOST, CLUSTER_HOST, DIRECT_PORT, Link } from './link.ts';

/** A node, as an application sees it. */
export type Reachable = Pick<SimNode, 'id' | 'connect'> & { readonly running: object | null };

/** The share of responses that arrive in two parts. */
const SPLIT_SHARE = 0.1;

let running: SimProcess | null = null;

/** The process whose callback or microtask is running. Processes must therefore not share promises. */
export function runningProcess(): SimProcess {
  if (running === null) throw new Error('the platform was used outside an application');
  return running;
}
runningProcess.isAny = () => running !== null;

export const hostOf = (node: Reachable): string => `10.0.0.${node.id}`;

/** The process of an application: its event loop, and the timers and sockets that the client library has open. */
export class SimProcess extends Incarnation {
  readonly random: Random;
  readonly link = new Link();
  readonly sockets = new Set<ProcessSocket>();
  /** The delays of the library's timers that would keep the process alive. */
  readonly libraryTimers = new Set<{ readonly delayMs: number }>();
  readonly #nodes: readonly Reachable[];
  #busyUntilMs = 0;
  /** The callbacks that became due while the process was busy. */
  readonly #overdue: (() => void)[] = [];
  #isResuming = false;
  #balancedCount = 0;

  constructor(world: World, id: number, random: Random, nodes: readonly Reachable[]) {
    super(world, id, newer, WALL_START_MS, { drift: 0, random, iterationMs: 0.05 });
    this.random = random;
    this.#nodes = nodes;
  }

  /** Runs ahead of the world's time during a callback that has called `spend`. */
  override get nowMs(): number {
    return Math.max(this.world.nowMs, this.#busyUntilMs);
  }

  /** Blocks the event loop, as a slow function does. */
  spend(ms: number): void {
    this.#busyUntilMs = this.nowMs + ms;
  }

  override resume(): void {
    this.#isResuming = true;
    super.resume();
    this.#isResuming = false;
  }

  override post(delayMs: number, callback: () => void, isTimer = false): Event {
    // The callbacks that a pause has held back already wait for the process to be free.
    if (this.#isResuming) return super.post(delayMs, callback, isTimer);
    const runWhenFree = () => {
      if (this.#overdue.length === 0 && this.#busyUntilMs <= this.world.nowMs) callback();
      else if (this.#overdue.push(() => event.run && callback()) === 1) this.#catchUp();
    };
    const aheadMs = running === this ? this.nowMs - this.world.nowMs : 0;
    const event = super.post(aheadMs + delayMs, runWhenFree, isTimer);
    return event;
  }

  #catchUp(): void {
    super.post(this.nowMs - this.world.nowMs, () => {
      this.call(() => this.#overdue.shift()?.());
      if (this.#overdue.length > 0) this.#catchUp();
    });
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

  dial({ host = '', port, lookup }: TcpNetConnectOpts): ProcessSocket {
    const socket = new ProcessSocket(this, port === DIRECT_PORT ? new Link() : this.link);
    const open = (ip: unknown) => socket.open(this.#nodeAt(ip));
    this.post(0, () => (isIP(host) ? open(host) : lookup?.(host, {}, (_, ip) => open(ip))));
    return socket;
  }

  #nodeAt(ip: unknown): Reachable | undefined {
    if (ip !== BALANCED_HOST) return this.#nodes.find((node) => hostOf(node) === ip);
    const nodes = this.#nodes.filter((node) => node.running !== null);
    return nodes[(this.nodeId + this.#balancedCount++) % nodes.length];
  }

  resolve(host: string): LookupAddress[] {
    const nodes = this.#nodes.filter(({ id }) => host === CLUSTER_HOST || host === addressOf(id).host);
    const addresses = nodes.map((node) => ({ address: hostOf(node), family: 4 }));
    return this.random.chance(0.5) ? addresses : addresses.reverse();
  }

  kill(): void {
    this.alive = false;
    for (const socket of this.sockets) socket.destroy();
  }
}

interface Direction {
  readonly name: 'inbound' | 'outbound';
  /** What has yet to enter the link's bottleneck, oldest first. */
  readonly departures: (() => void)[];
  /** What is crossing the link, oldest first. */
  readonly arrivals: (() => void)[];
  busyUntilMs: number;
}

/** An application's end of a connection: the subset of a node:net socket that the library uses. */
class ProcessSocket extends EventEmitter {
  destroyed = false;
  readableEnded = false;
  writableCorked = 0;
  readonly link: Link;
  readonly #process: SimProcess;
  readonly #inbound: Direction = { name: 'inbound', departures: [], arrivals: [], busyUntilMs: 0 };
  readonly #outbound: Direction = { name: 'outbound', departures: [], arrivals: [], busyUntilMs: 0 };
  nodeId = 0;
  #connection: NodeSocket | null = null;
  #unsent: Buffer[] = [];
  #isForgotten = false;

  constructor(owner: SimProcess, link: Link) {
    super();
    this.#process = owner;
    this.link = link;
    link.dialCount++;
    owner.sockets.add(this);
  }

  open(node: Reachable | undefined): void {
    if (this.destroyed) return;
    this.nodeId = node?.id ?? 0;
    this.#outbound.busyUntilMs = this.#process.nowMs + this.link.handshakeMs;
    const onBytes = (bytes: Buffer) => {
      for (const packet of this.link.carryResponse(bytes, this.nodeId))
        this.#cross(this.#inbound, () => this.#receiveBytes(packet), packet.length);
    };
    const onClosed = () => this.#cross(this.#inbound, () => this.#receive(() => this.destroy()));
    if (!this.link.refusing.includes(this.nodeId)) this.#connection = node?.connect({ onBytes, onClosed }) ?? null;
    if (this.#connection === null) this.reset('ECONNREFUSED');
    else this.emit('connect');
    this.#flush();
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
    this.link.bottlenecks?.inbound.drop(this);
    // The node may still read what was sent before, however late.
    const ending = this.#process.random.chance(0.7) ? 'halfClose' : 'abort';
    this.#cross(this.#outbound, () => this.#connection?.[ending]());
    this.#process.post(0, () => this.emit('close'));
  }

  reset(code = 'ECONNRESET'): void {
    this.#process.post(0, () => {
      if (this.destroyed) return;
      this.emit('error', Object.assign(new Error(code), { code }));
      this.destroy();
    });
  }

  /** Drops all further data in both directions, as a NAT does after it has forgotten a connection. */
  forget(): void {
    this.#isForgotten = true;
  }

  #cross(direction: Direction, arrive: () => void, bytes = 0): void {
    const { world } = this.#process;
    const { silent, stalledUntilMs, bytesPerMs, roundTripMs, extraRoundTripMs } = this.link;
    if (silent.includes(this.nodeId)) this.forget();
    const sentAtMs = direction === this.#outbound ? this.#process.nowMs : world.nowMs;
    const bottleneck = this.link.bottlenecks?.[direction.name];
    const ownMs = bottleneck ? 0 : bytes / bytesPerMs;
    direction.busyUntilMs = Math.max(direction.busyUntilMs, stalledUntilMs, sentAtMs) + ownMs;
    const waitMs = direction.busyUntilMs - world.nowMs;
    const latencyMs = (roundTripMs + extraRoundTripMs(this.nodeId)) / 2;
    const travel = (ms: number) => this.#runInOrder(direction.arrivals, ms, arrive);
    if (bottleneck === undefined) travel(waitMs + latencyMs);
    else if (direction === this.#inbound && this.destroyed) this.#resetClosed(latencyMs);
    else this.#runInOrder(direction.departures, waitMs, () => bottleneck.carry(this, bytes, () => travel(latencyMs)));
  }

  /** The kernel keeps sending the data of a closed socket, but only until a response arrives, which it rejects. */
  #resetClosed(latencyMs: number): void {
    this.#process.world.after(latencyMs, () => {
      this.link.bottlenecks?.outbound.drop(this);
      this.#runInOrder(this.#outbound.arrivals, latencyMs, () => this.#connection?.abort());
    });
  }

  /** A shorter delay does not let a callback overtake the earlier ones in `queue`. */
  #runInOrder(queue: (() => void)[], delayMs: number, callback: () => void): void {
    queue.push(callback);
    if (delayMs === 0) queue.shift()?.();
    else this.#process.world.after(delayMs, () => queue.shift()?.());
  }

  #receiveBytes(bytes: Buffer): void {
    const { random } = this.#process;
    if (this.link.losesResponses) this.forget();
    const cut = random.chance(SPLIT_SHARE) ? random.below(bytes.length) : 0;
    if (cut > 0) this.#receive(() => this.emit('data', bytes.subarray(0, cut)));
    this.#receive(() => this.emit('data', bytes.subarray(cut)));
  }

  #receive(event: () => void): void {
    if (this.#isForgotten) return;
    this.#process.post(0, () => {
      if (!this.destroyed) event();
    });
  }

  #flush(): void {
    if (this.#connection === null || this.writableCorked > 0 || this.destroyed || this.#unsent.length === 0) return;
    for (const packet of this.link.carryRequest(Buffer.concat(this.#unsent.splice(0)), this.nodeId))
      this.#cross(this.#outbound, () => this.#isForgotten || this.#connection?.send(packet), packet.length);
  }
}
