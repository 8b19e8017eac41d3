/** Scripted nodes on an in-memory network, driven by a manual clock, so that tests can assert exact timing. */
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import type { ClientSettings } from '../../../src/client/nodes/connection.ts';
import { createSender } from '../../../src/client/nodes/failover.ts';
import { NodePool } from '../../../src/client/nodes/pool.ts';
import { PROBE_REQUEST } from '../../../src/client/nodes/probe-round.ts';
import { Streams } from '../../../src/client/streams.ts';
import { createManualClock } from '../../support/manual-clock.ts';

const STEP_MS = 10;
const REPLIES: readonly (readonly [RegExp, string])[] = [
  [/^mn notice/, 'CLUSTER name=fake id= index=0 members=\r\nMN'],
  [/^mn/, 'MN\r\nID $id\r\nEN h-1'],
  [/^follow/, 'OK\r\nID $id\r\nEN h-1'],
  [/^unfollow/, 'NOT_FOUND'],
  [/^watch/, 'OK'],
  [/^session end/, 'OK'],
  [/^session/, 'OK a-1 0'],
  [/^get/, 'END'],
  [/^list/, 'EN'],
  [/incr/, '1'],
  [/touch/, 'TOUCHED'],
];

export class ScriptedNode {
  /** `no-leader` answers only greetings. `frozen` and `no-leader` answer the rest when they are `up` again. */
  state: 'up' | 'down' | 'frozen' | 'no-leader' | 'full' | 'denying' = 'up';
  roundTripMs = 0;
  msPerByte = 0;
  /** The node spends this long on each new connection in turn, even if the client has closed it. */
  handshakeMs = 0;
  handshakesEndAtMs = 0;
  hasSessions = true;
  /** Requests that are slow, together with the requests after them on the same connection. */
  slowRequests: RegExp | null = null;
  dials = 0;
  readonly received: string[] = [];
  readonly sockets = new Set<ScriptedSocket>();

  /** Requests other than greetings and probes. */
  get requests(): string[] {
    return this.received.filter((text) => !text.startsWith('mn notice') && text !== PROBE_REQUEST);
  }

  disconnect(): void {
    for (const socket of this.sockets) socket.destroy();
  }

  /** Returns null if the request has to wait. */
  replyTo(request: string): string | null {
    if (this.state === 'frozen' || this.slowRequests?.test(request)) return null;
    if (this.state === 'no-leader' && !request.startsWith('mn notice')) return null;
    if (this.state === 'full') return 'ERROR Too many open connections';
    if (this.state === 'denying') return 'CLIENT_ERROR authentication failure';
    if (!this.hasSessions && request.startsWith('session')) return 'ERROR';
    const reply = REPLIES.find(([pattern]) => pattern.test(request))?.[1] ?? 'ERROR';
    return reply.replace('$id', / I(\d+)/.exec(request)?.[1] ?? '');
  }
}

class ScriptedSocket extends EventEmitter {
  destroyed = false;
  readableEnded = false;
  writableCorked = 1;
  readonly #node: ScriptedNode;
  readonly #acceptedAtMs: number;
  readonly #now: () => number;
  readonly #unanswered: { readonly request: string; readonly sentAtMs: number }[] = [];

  constructor(node: ScriptedNode, now: () => number) {
    super();
    this.#node = node;
    this.#now = now;
    if (node.handshakeMs > 0) node.handshakesEndAtMs = Math.max(now(), node.handshakesEndAtMs) + node.handshakeMs;
    this.#acceptedAtMs = node.handshakesEndAtMs;
    node.dials++;
    node.sockets.add(this);
  }

  setNoDelay(): void {}
  setKeepAlive(): void {}
  unref(): void {}

  write(bytes: Buffer | string): void {
    this.#node.received.push(bytes.toString());
    this.#unanswered.push({ request: bytes.toString(), sentAtMs: this.#now() });
  }

  destroy(): void {
    if (this.destroyed) return;
    this.destroyed = true;
    this.#node.sockets.delete(this);
    queueMicrotask(() => this.emit('close'));
  }

  /** Delivers the replies that are due. */
  poll(): void {
    if (this.#node.state === 'down') this.emit('error', new Error('connect ECONNREFUSED'));
    else this.emit('connect');
    if (this.#now() < this.#acceptedAtMs) return;
    for (const { request, sentAtMs } of [...this.#unanswered]) {
      const reply = this.#node.replyTo(request);
      const dueAtMs = sentAtMs + this.#node.roundTripMs + this.#node.msPerByte * request.length;
      if (this.destroyed || reply === null || this.#now() < dueAtMs) return;
      this.#unanswered.shift();
      this.emit('data', Buffer.from(`${reply}\r\n`));
    }
  }
}

/** A client's network layer, which starts with the first of `nodes`. */
export function createNetwork(nodes: readonly ScriptedNode[], overrides: Partial<ClientSettings> = {}) {
  const time = createManualClock();
  const events: string[] = [];
  const immediates: (() => void)[] = [];
  const settings = {
    nodes: nodes.map((_, port) => ({ host: 'node', port })),
    tls: null,
    login: null,
    timeoutMs: 15_000,
    nodeTimeoutMs: 3_000,
    hasSession: true,
    clock: { ...time.clock, endOfIteration: (callback: () => void) => void immediates.push(callback) },
    random: () => 0,
    observer: {
      onConnect: (node: string) => void events.push(`connect ${node}`),
      onFailover: (from: string, to: string) => void events.push(`failover ${from} ${to}`),
      onError: ({ code }: { code: string }) => void events.push(`error ${code}`),
    },
    dial: ({ port }: { port: number }) =>
      new ScriptedSocket(nodes[port] ?? new ScriptedNode(), time.clock.monotonicMs) as unknown as Socket,
    ...overrides,
  };
  const pool = new NodePool(settings);
  const sender = createSender(settings, pool);

  /** One iteration of the event loop, `ms` after the last: timers, then I/O, then immediates. */
  async function step(ms: number): Promise<void> {
    time.advance(ms);
    for (const node of nodes) for (const socket of [...node.sockets]) socket.poll();
    for (const callback of immediates.splice(0)) callback();
    await new Promise((resolve) => process.nextTick(resolve));
  }

  async function run(ms: number): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += STEP_MS) await step(STEP_MS);
  }

  /** Runs until `promise` settles, and returns how long that took. */
  async function timeOf(promise: Promise<unknown>): Promise<number> {
    const startMs = time.clock.monotonicMs();
    let isSettled = false;
    const settled = promise.finally(() => {
      isSettled = true;
    });
    settled.catch(() => {});
    while (!isSettled && time.clock.monotonicMs() < startMs + 60_000) await step(STEP_MS);
    if (!isSettled) throw new Error('the promise is still pending after a minute');
    await settled;
    return time.clock.monotonicMs() - startMs;
  }

  return {
    time,
    events,
    settings,
    pool,
    sender,
    streams: new Streams(pool, '', new AbortController().signal),
    step,
    run,
    timeOf,
    get: () => sender.send(['a'], Buffer.from('get a\r\n'), 'read'),
    incr: () => sender.send(['n'], Buffer.from('incr n 1\r\n'), 'once'),
    touch: () => sender.send(['t'], Buffer.from('touch t 0\r\n'), 'once'),
  };
}

/** Three nodes, and a client that has both of its connections to the first. */
export async function createConnectedNetwork(options: Partial<Pick<ScriptedNode, 'roundTripMs' | 'hasSessions'>> = {}) {
  const createNode = () => Object.assign(new ScriptedNode(), options);
  const nodes = [createNode(), createNode(), createNode()] as const;
  const network = createNetwork(nodes);
  await network.timeOf(Promise.all([network.get(), network.touch()]));
  return { ...network, nodes };
}
