import {
  type MemcachedInput,
  type MemcachedOutput,
  memcachedModel,
} from '../support/linearizability/memcached-model.ts';
import type { Random } from '../support/random.ts';
import type { History } from './history.ts';
import type { SimNode } from './node.ts';
import type { Plan } from './plan.ts';
import { isOutcomeUnknown, isRefused, type Reply, ReplyReader } from './replies.ts';
import { bytesOf, generateForKey, generateRequest, type Request, type Workload } from './requests.ts';
import type { NodeSocket } from './socket.ts';
import type { World } from './world.ts';

/**
 * Closed-loop clients that speak the wire protocol: connect to a node, send a burst of requests, wait for the replies,
 * and pause. When a node dies or times out, they fail over to the next node. All their operations are recorded in one
 * history.
 */

interface Pending {
  readonly request: Request;
  readonly call: number;
}

/** The fraction of each `burstPeriodMs` period during which clients are active, in runs with synchronized bursts. */
const BUSY_SHARE = 0.2;

export class Client {
  readonly id: number;
  #finishing = false;
  /** The number of requests that got a reply other than an error. */
  served = 0;
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #history: History;
  readonly #workload: Workload;
  #nodeAt: number;
  #socket: NodeSocket | null = null;
  #reader = new ReplyReader();
  #pending: Pending[] = [];
  /** The number of the current burst. Callbacks from earlier bursts are ignored. */
  #burst = 0;
  #names = 0;
  readonly #uniques = new Map<string, number>();
  /** A private key, so every reply is predictable. It is replaced after an unknown outcome. */
  #ownKey = '';
  #ownState = memcachedModel.init();

  constructor(
    id: number,
    world: World,
    plan: Plan,
    random: Random,
    nodes: readonly SimNode[],
    history: History,
    flushes: boolean,
  ) {
    this.id = id;
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#nodes = nodes;
    this.#history = history;
    this.#workload = { keys: plan.keys, flushes, currentKey: (keyId) => history.currentKey(keyId) };
    this.#nodeAt = id % nodes.length;
    this.#takeNewOwnKey();
  }

  /** Stops sending requests. Those in flight may still get replies. */
  finish(): void {
    this.#finishing = true;
  }

  /** Records all pending requests in the history with an unknown outcome. */
  end(): void {
    this.#disconnect('closes');
  }

  begin(): void {
    this.#scheduleBurst();
  }

  #scheduleBurst(): void {
    const burst = ++this.#burst;
    this.#world.after(this.#thinkMs(), () => {
      if (burst === this.#burst) this.#send();
    });
  }

  #thinkMs(): number {
    const { thinkMs, burstPeriodMs } = this.#plan;
    if (burstPeriodMs === 0) return this.#random.skewed(0, thinkMs * 4);
    const delayMs = this.#random.skewed(0, thinkMs * BUSY_SHARE * 4);
    const periodOffsetMs = (this.#world.nowMs + delayMs) % burstPeriodMs;
    return periodOffsetMs < burstPeriodMs * BUSY_SHARE ? delayMs : delayMs + burstPeriodMs - periodOffsetMs;
  }

  #send(): void {
    if (this.#finishing || this.#history.length >= this.#plan.operationsMax) return;
    this.#socket ??= this.#connect();
    if (this.#socket === null) {
      this.#failOver();
      return;
    }
    const requests = this.#generate();
    const call = this.#world.nextTimestamp();
    let text = '';
    for (const each of requests) {
      text += bytesOf(each);
      this.#world.trace(() => `c${this.id}→${this.#nodes[this.#nodeAt]?.id}: ${show(bytesOf(each))}`);
      if (each.expires && 'value' in each.input) {
        this.#history.mayExpire(this.id, each.input.key, each.input.value, call);
      }
      if (each.noreply) this.#history.record(this.id, each.input, undefined, call);
      else this.#pending.push({ request: each, call });
    }
    this.#socket.send(Buffer.from(text, 'latin1'));
    const burst = ++this.#burst;
    this.#world.after(this.#plan.clientTimeoutMs, () => {
      if (burst !== this.#burst) return;
      this.#disconnect('timed out');
      this.#failOver();
    });
  }

  #generate(): Request[] {
    const requests: Request[] = [];
    const length = this.#random.chance(0.5) ? 1 : 1 + this.#random.below(6);
    const own = !this.#workload.flushes && this.#random.chance(0.2);
    for (let i = 0; i < length; i++) {
      const name = `c${this.id}.${this.#names++}`;
      const uniqueOf = (key: string) => this.#uniques.get(key);
      const generated = own
        ? generateForKey(this.#random, this.#ownKey, name, uniqueOf)
        : generateRequest(this.#random, this.#workload, name, uniqueOf);
      requests.push(own ? { ...generated, noreply: false } : generated);
    }
    return requests;
  }

  #connect(): NodeSocket | null {
    this.#reader = new ReplyReader();
    const socket = this.#nodes[this.#nodeAt]?.connect(
      {
        onBytes: (bytes) => {
          if (this.#socket === socket) this.#handleBytes(bytes);
        },
        onClosed: () => {
          if (this.#socket !== socket || socket === null) return;
          this.#disconnect('connection closed');
          this.#failOver();
        },
      },
      this.id,
    );
    return socket ?? null;
  }

  #failOver(): void {
    for (let i = 0; i < this.#nodes.length; i++) {
      this.#nodeAt = (this.#nodeAt + 1) % this.#nodes.length;
      const node = this.#nodes[this.#nodeAt];
      if (node?.isProvisioned === true && !node.isRemoved) break;
    }
    this.#scheduleBurst();
  }

  #handleBytes(bytes: Buffer): void {
    this.#world.hashBytes(bytes);
    this.#reader.append(bytes);
    try {
      for (let pending = this.#pending[0]; pending !== undefined; pending = this.#pending[0]) {
        const reply = this.#reader.next();
        if (reply === null) return;
        this.#pending.shift();
        this.#handleReply(pending, reply);
      }
      if (!this.#reader.isEmpty) throw new Error('a reply without a request');
      this.#scheduleBurst();
    } catch (error) {
      this.#world.fail('protocol conformance', `client ${this.id}: ${(error as Error).message}`);
    }
  }

  #handleReply({ request: { input }, call }: Pending, reply: Reply): void {
    this.#history.replies++;
    this.#world.trace(() => `c${this.id}: ${show(textOf(reply))} ← ${input.kind} ${input.key}`);
    if (isOutcomeUnknown(reply)) {
      this.#recordUnknown({ input, call });
      return;
    }
    if (isRefused(reply)) {
      this.#history.refused++;
      return;
    }
    this.served++;
    const output = outputOf(input, reply);
    if (output.kind === 'value' && output.unique !== null) this.#uniques.set(input.key, output.unique);
    this.#history.record(this.id, input, output, call);
    if (input.key === this.#ownKey) this.#checkOwn(input, output);
  }

  /** Records a request whose outcome is unknown. */
  #recordUnknown({ input, call }: { readonly input: MemcachedInput; readonly call: number }): void {
    if (input.key === this.#ownKey) this.#takeNewOwnKey();
    if (input.kind === 'get' || input.kind === 'gets' || input.kind === 'gat' || input.kind === 'gats') return;
    if (input.kind === 'touch') return;
    this.#history.record(this.id, input, undefined, call);
  }

  #disconnect(why: string): void {
    this.#world.trace(() => `c${this.id}: ${why}`);
    this.#burst++;
    this.#socket?.abort();
    this.#socket = null;
    for (const { request: each, call } of this.#pending.splice(0)) this.#recordUnknown({ input: each.input, call });
  }

  /**
   * Commands on one connection take effect in order, and no other client uses this key, so the reply is predictable.
   */
  #checkOwn(input: MemcachedInput, output: MemcachedOutput): void {
    const after = memcachedModel.step(this.#ownState, input, output);
    if (after === undefined) {
      this.#world.fail(
        'program order',
        `client ${this.id}: ${JSON.stringify(input)} returned ${JSON.stringify(output)} in ${JSON.stringify(this.#ownState)}`,
      );
      return;
    }
    this.#ownState = after;
  }

  #takeNewOwnKey(): void {
    this.#ownKey = `own-${this.id}-${this.#names++}`;
    this.#ownState = memcachedModel.init();
  }
}

export function outputOf(input: MemcachedInput, { line, items }: Reply): MemcachedOutput {
  const isRead = input.kind === 'get' || input.kind === 'gets' || input.kind === 'gat' || input.kind === 'gats';
  if (!isRead) {
    if (items.length > 0) throw new Error(`${input.kind} returned an item`);
    return { kind: 'reply', text: line };
  }
  if (line !== 'END' || items.length > 1) throw new Error(`${input.kind} returned ${show(line)}`);
  const item = items[0];
  if (item === undefined) return { kind: 'miss' };
  if (item.key !== input.key) throw new Error(`${input.kind} ${input.key} returned ${item.key}`);
  return { kind: 'value', value: item.value, unique: item.unique };
}

function textOf({ line, items }: Reply): string {
  return `${items.map(({ value, unique }) => `${value} ${unique ?? ''} `).join('')}${line}`;
}

function show(text: string): string {
  const flat = text.replaceAll('\r\n', '⏎');
  return flat.length > 90 ? `${flat.slice(0, 80)}…(${flat.length})` : flat;
}
