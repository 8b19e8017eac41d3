import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import type { Clock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import { createSender, type Sender } from '../../src/client/nodes/failover.ts';
import { PROBE_REQUEST } from '../../src/client/nodes/probe-round.ts';
import type { Reply } from '../../src/client/nodes/reply-reader.ts';
import {
  type MemcachedInput,
  type MemcachedOutput,
  memcachedModel,
  withoutPadding,
} from '../support/linearizability/memcached-model.ts';
import type { Random } from '../support/random.ts';
import type { History } from './history.ts';
import type { SimNode } from './node.ts';
import type { Plan } from './plan.ts';
import { generateForKey, generateRequest, type Request, type Workload } from './requests.ts';
import type { NodeSocket } from './socket.ts';
import { drainMicrotasks, type World } from './world.ts';

/** A node's response, `nothing` if the call had no effect, or undefined if the outcome is unknown. */
type Outcome = MemcachedOutput | 'nothing' | undefined;

/**
 * An application that uses the real client library, and issues bursts of calls without awaiting them. When nodes die,
 * freeze or are partitioned, the library resends pending calls in its session. Each write must take effect exactly
 * once, and calls for the same key must take effect in order.
 */
export class LibraryClient {
  readonly #id: number;
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #history: History;
  readonly #workload: Workload;
  readonly #sender: Sender;
  /** Whether sessions in this run last until their client closes. */
  readonly #keepsSessions: boolean;
  /** In a session, every write has a known outcome. A new cluster briefly has no sessions. */
  #hasSession = false;
  /** Whether some requests to resume the session are made to fail, as they do after a restore or a recovery. */
  readonly #losesSessions: boolean;
  /** How many connections have carried requests other than probes. A failover needs a new one. */
  #connectionsUsed = 0;
  #finishing = false;
  #names = 0;
  readonly #uniques = new Map<string, number>();
  /** A private key, so every reply is predictable. It is replaced after an unknown outcome. */
  #ownKey = '';
  #ownState = memcachedModel.init();

  constructor(id: number, world: World, plan: Plan, random: Random, nodes: readonly SimNode[], history: History) {
    this.#id = id;
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#history = history;
    this.#workload = { keys: plan.keys, flushes: false, currentKey: (keyId) => history.currentKey(keyId) };
    const endsSessions = plan.faults.some((kind) => kind === 'diskFull' || kind === 'clockJump');
    this.#keepsSessions = plan.upgrade === null && !endsSessions;
    this.#losesSessions = random.chance(0.3);
    this.#sender = createSender({
      nodes: nodes.map((node) => ({ host: 'simulated', port: node.id })),
      tls: null,
      login: null,
      timeoutMs: plan.clientTimeoutMs * random.pick([2, 5, 20]),
      nodeTimeoutMs: plan.clientTimeoutMs,
      // The real ratio to the election timeout is about 1. A shorter delay also causes needless failovers, which are
      // the dangerous ones: the old node is alive, and still executes what it has received.
      probeDelayMs: Math.min(plan.clientTimeoutMs / 6, plan.timing.electionTimeoutMs) * random.pick([0.1, 0.3, 1, 100]),
      clock: clockOf(world),
      random: () => random.next(),
      hasSession: true,
      observer: {
        onConnect() {},
        onFailover: (from, to, reason) => world.trace(() => `l${id}: fails over from ${from} to ${to}: ${reason}`),
        onError() {},
      },
      dial: ({ port }) => {
        const node = nodes.find(({ id }) => id === port) ?? null;
        let isUsed = false;
        const socket = new ClientSocket(world, random, node, id, (bytes) => {
          const request = bytes.toString('latin1');
          if (!isUsed && !request.startsWith('mn notice') && request !== PROBE_REQUEST) {
            isUsed = true;
            this.#connectionsUsed++;
          }
          return this.#maybeLoseSession(bytes);
        });
        socket.prependListener('data', (bytes: Buffer) => this.#detectSession(bytes.toString('latin1')));
        return socket as unknown as Socket;
      },
    });
    this.#takeNewOwnKey();
  }

  begin(): void {
    this.#world.after(this.#random.skewed(0, this.#plan.thinkMs * 4), () => {
      void this.#sendBurst();
      drainMicrotasks();
    });
  }

  /** Stops issuing calls. Pending calls may still complete. */
  finish(): void {
    this.#finishing = true;
  }

  /** Closes the client, so that pending calls enter the history with an unknown outcome. */
  end(): void {
    this.#finishing = true;
    this.#sender.close();
    drainMicrotasks();
  }

  #detectSession(received: string): void {
    if (this.#hasSession || !this.#keepsSessions || !/^OK [0-9a-f]+-\d+ \d+\r$/m.test(received)) return;
    this.#hasSession = true;
    // The calls in flight were sent without a session.
    this.#takeNewOwnKey();
  }

  /** Redirects a request to resume the session to a session that does not exist. */
  #maybeLoseSession(request: Buffer): Buffer {
    const [, cluster] = /^session ([0-9a-f]+)-\d+ \d+\r\n$/.exec(request.toString('latin1')) ?? [];
    if (cluster === undefined || !this.#losesSessions || !this.#random.chance(0.5)) return request;
    return Buffer.from(`session ${cluster}-${Number.MAX_SAFE_INTEGER} 1\r\n`);
  }

  async #sendBurst(): Promise<void> {
    if (this.#finishing || this.#history.length >= this.#plan.operationsMax) return;
    const isOwn = this.#random.chance(0.4);
    const requests = Array.from({ length: 1 + this.#random.below(8) }, () => this.#generate(isOwn));
    const connectionsUsed = this.#connectionsUsed;
    const outputs = await Promise.all(requests.map((request) => this.#call(request)));
    const inputs = requests.map(({ input }) => input);
    if (isOwn) this.#checkOwn(inputs, outputs, this.#connectionsUsed > connectionsUsed);
    this.begin();
  }

  #generate(isOwn: boolean): Request {
    const name = `l${this.#id}.${this.#names++}`;
    const uniqueOf = (key: string) => this.#uniques.get(key);
    for (;;) {
      const generated = isOwn
        ? generateForKey(this.#random, this.#ownKey, name, uniqueOf)
        : generateRequest(this.#random, this.#workload, name, uniqueOf);
      // The library has no call for the others.
      if (!generated.noreply && generated.input.kind !== 'gat' && generated.input.kind !== 'gats') return generated;
    }
  }

  async #call({ input, text, expires }: Request): Promise<Outcome> {
    const call = this.#world.nextTimestamp();
    const { key, kind } = input;
    const isInSession = this.#hasSession;
    if (expires && 'value' in input) this.#history.mayExpire(this.#id, key, input.value, call);
    this.#world.trace(() => `l${this.#id}: ${kind} ${key}`);
    const line = kind === 'gets' ? `mg ${key} v c\r\n` : text;
    const isRead = kind === 'get' || kind === 'gets';
    // Every fourth storage command is wrapped in a transaction, which has the same guarantees.
    const isTransaction = STORES.test(line) && call % 4 === 0;
    const request = Buffer.from(isTransaction ? `begin\r\n${line}commit\r\n` : line, 'latin1');
    const shape = isTransaction ? { lastLine: COMMITTED, numberAt: request.length - 'commit\r\n'.length } : {};
    const connectionsUsed = this.#connectionsUsed;
    const output = await this.#sender.send([key], request, isRead ? 'read' : 'once', shape).then(
      (reply) => (isTransaction ? committedOf(reply) : outputOf(input, reply)),
      (error: unknown) => this.#failed(error, isInSession, this.#connectionsUsed > connectionsUsed),
    );
    this.#history.replies++;
    this.#world.trace(() => `l${this.#id}: ${JSON.stringify(output)} ← ${kind} ${key}`);
    if (output === 'nothing') return output;
    this.#history.record(this.#id, input, output, call);
    if (output?.kind === 'value' && output.unique !== null) this.#uniques.set(key, output.unique);
    return output;
  }

  #failed(error: unknown, isInSession: boolean, mayHaveFailedOver: boolean): Outcome {
    const { code, message } = error instanceof RaftkvError ? error : { code: '', message: String(error) };
    if (code === 'NOT_DONE') return 'nothing';
    const [, response] = /^the node answered "(.*)"$/.exec(message) ?? [];
    if (code === 'REQUEST_REFUSED' && response !== undefined) return { kind: 'reply', text: response };
    // An eviction alone must cause no error: the outcome is unknown only if a response was lost as well.
    const mayLoseSession = this.#losesSessions || (this.#plan.sessionsMax !== null && mayHaveFailedOver);
    const hasCause = /no answer within|was closed/.test(message) || (mayLoseSession && /session ended/.test(message));
    const isExpected = code === 'OUTCOME_UNKNOWN' && (!isInSession || hasCause);
    if (!isExpected) this.#world.fail('known outcomes in a session', `client ${this.#id}: ${message}`);
    return undefined;
  }

  /**
   * No other client uses this key, so every reply is predictable. Only after a failover may a read also see writes
   * that were issued after it.
   */
  #checkOwn(inputs: readonly MemcachedInput[], outputs: readonly Outcome[], mayHaveFailedOver: boolean): void {
    const reads: { readonly value: string | null; readonly from: number }[] = [];
    const values = [this.#ownState.value];
    for (const [i, input] of inputs.entries()) {
      const output = outputs[i];
      if (input.key !== this.#ownKey || output === 'nothing') continue;
      if (output?.kind === 'value' || output?.kind === 'miss') {
        reads.push({ value: output.kind === 'miss' ? null : withoutPadding(output.value), from: values.length - 1 });
        continue;
      }
      const after = output === undefined ? undefined : memcachedModel.step(this.#ownState, input, output);
      if (after === undefined) {
        if (output !== undefined) this.#failOrder(`${JSON.stringify(input)} returned ${output.text}`);
        this.#takeNewOwnKey();
        return;
      }
      this.#ownState = after;
      values.push(after.value);
    }
    const allowed = (from: number) => values.slice(from, mayHaveFailedOver ? undefined : from + 1);
    const wrong = reads.find(({ value, from }) => !allowed(from).includes(value));
    if (wrong !== undefined) this.#failOrder(`read ${wrong.value} where there were ${allowed(wrong.from)}`);
  }

  #failOrder(what: string): void {
    if (!this.#hasSession) return;
    const { value } = this.#ownState;
    this.#world.fail('program order across connections', `client ${this.#id}, with ${value}: ${what}`);
  }

  #takeNewOwnKey(): void {
    this.#ownKey = `${this.#random.pick(['n', 's', 'x'])}own-${this.#id}-${this.#names++}`;
    this.#ownState = memcachedModel.init();
  }
}

const STORES = /^(set|add|replace|cas) /;
const COMMITTED = /^(COMMITTED|NOT_COMMITTED|ERROR|CLIENT_ERROR|SERVER_ERROR)/;

/** The result of a transaction's only command. Unlike a plain `set`, one that is too large changes nothing. */
function committedOf({ line }: Reply): Outcome {
  const [, reason = 'STORED'] = /^NOT_COMMITTED 1 (.*)$/.exec(line) ?? [];
  return reason.startsWith('SERVER_ERROR') ? 'nothing' : { kind: 'reply', text: reason };
}

function outputOf(input: MemcachedInput, { line, values }: Reply): MemcachedOutput {
  if (input.kind !== 'get' && input.kind !== 'gets') return { kind: 'reply', text: line };
  const value = values.get(input.kind === 'get' ? input.key : '');
  if (value === undefined) return { kind: 'miss' };
  const [, unique = null] = / c(\d+)$/.exec(line) ?? [];
  return { kind: 'value', value: value.toString('latin1'), unique: unique === null ? null : Number(unique) };
}

/** Schedules a callback, and then runs the promise continuations that it triggers. */
function schedule(world: World, delayMs: number, callback: () => void) {
  return world.after(delayMs, () => {
    callback();
    drainMicrotasks();
  });
}

function clockOf(world: World): Clock {
  return {
    wallMs: () => world.nowMs,
    monotonicMs: () => world.nowMs,
    after(delayMs, callback) {
      const event = schedule(world, Math.max(1, delayMs), callback);
      return () => {
        event.run = null;
      };
    },
    endOfIteration: (callback) => void schedule(world, 0, callback),
  };
}

/** The client's end of a connection: the subset of a node:net socket that the library uses. */
class ClientSocket extends EventEmitter {
  destroyed = false;
  readableEnded = false;
  writableCorked = 0;
  readonly #world: World;
  readonly #random: Random;
  readonly #rewrite: (bytes: Buffer) => Buffer;
  #connection: NodeSocket | null = null;
  #unsent: Buffer[] = [];

  constructor(
    world: World,
    random: Random,
    node: SimNode | null,
    clientId: number,
    rewrite: (bytes: Buffer) => Buffer,
  ) {
    super();
    this.#rewrite = rewrite;
    this.#world = world;
    this.#random = random;
    schedule(world, 0, () => {
      if (this.destroyed) return;
      this.#connection =
        node?.connect(
          {
            onBytes: (bytes) => this.#receive(() => this.emit('data', bytes)),
            onClosed: () => this.#receive(() => this.destroy()),
          },
          clientId,
        ) ?? null;
      if (this.#connection === null) {
        this.emit('error', new Error('connect ECONNREFUSED'));
        this.destroy();
        return;
      }
      this.emit('connect');
      this.#flush();
    });
  }

  setNoDelay(): void {}

  setKeepAlive(): void {}

  write(bytes: Buffer | string): void {
    this.#unsent.push(this.#rewrite(Buffer.from(bytes)));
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
    // The node may still read what was sent before, however late.
    if (this.#random.chance(0.7)) this.#connection?.halfClose();
    else this.#connection?.abort();
    schedule(this.#world, 0, () => this.emit('close'));
  }

  #receive(event: () => void): void {
    if (this.destroyed) return;
    event();
    drainMicrotasks();
  }

  #flush(): void {
    if (this.#connection === null || this.writableCorked > 0 || this.destroyed || this.#unsent.length === 0) return;
    this.#connection.send(Buffer.concat(this.#unsent.splice(0)));
  }
}
