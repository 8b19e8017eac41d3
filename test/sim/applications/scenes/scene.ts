import { inspect, isDeepStrictEqual } from 'node:util';
import { type Client, type ConnectOptions, connect, type RaftkvClient } from '../../../../src/client/main.ts';
import type { Random } from '../../../support/random.ts';
import { describe } from '../../incarnation.ts';
import type { Application } from '../application.ts';
import { DIRECT_PORT, type Link } from '../link.ts';
import { hostOf } from '../process.ts';
import type { Stage } from '../stage.ts';

/** Short programs, each named after the promise of the manual that it checks. */
export type Scripts = Readonly<Record<string, (scene: Scene) => Promise<void>>>;

export const ALL_NODES = [1, 2, 3];
/** Long enough for a few calls and their notifications. */
export const SETTLE_MS = 100;
/** Far above the cluster's own round trip, and below the delay after which a client probes. */
const COUNTED_ROUND_TRIP_MS = 160;

export const range = (length: number): number[] => Array.from({ length }, (_, i) => i);

/** Resolves with `done`, or with the code of the error, or with the error if it has no code. */
export async function outcomeOf(call: PromiseLike<unknown> | (() => unknown)): Promise<unknown> {
  try {
    await (typeof call === 'function' ? call() : call);
    return 'done';
  } catch (error) {
    return Object(error).code ?? error;
  }
}

export async function collect<Value>(values: AsyncIterable<Value> | undefined): Promise<Value[]> {
  const all: Value[] = [];
  for await (const value of values ?? []) all.push(value);
  return all;
}

export function whenAborted(signal: AbortSignal): Promise<unknown> {
  return signal.aborted ? Promise.resolve() : new Promise((resolve) => signal.addEventListener('abort', resolve));
}

/**
 * One run of a script, with its own process, user and key prefix. The only faults are those that the script causes, so
 * it can expect exact results, and any other error is a violation.
 */
export class Scene {
  readonly stage: Stage;
  readonly app: Application;
  readonly random: Random;
  readonly link: Link;
  readonly keyPrefix: string;
  /** Uses the link. */
  readonly store: RaftkvClient;
  /** `store`, or a wrapper around it. */
  readonly client: Client;
  /** Plays another application: it has another user, and bypasses the link. */
  readonly other: RaftkvClient;
  /** Called when the script has ended. */
  readonly cleanups: (() => void)[] = [];
  readonly #property: string;
  readonly #name: string;
  readonly #clients: RaftkvClient[] = [];

  constructor(stage: Stage, app: Application, property: string, name: string) {
    this.stage = stage;
    this.app = app;
    this.random = app.random;
    this.link = app.process.link;
    this.keyPrefix = `${app.name}:`;
    this.#property = property;
    this.#name = name;
    this.store = this.connect();
    this.client = this.random.chance(0.3) ? { ...this.store } : this.store;
    this.other = this.connectOther();
  }

  async play(script: Scripts[string]): Promise<void> {
    await this.app.call(`"${this.#name}"`, () =>
      script(this).catch((error: unknown) => this.#check(false, () => `failed with ${describe(error)}`)),
    );
    for (const cleanup of this.cleanups) cleanup();
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  get options(): ConnectOptions {
    const { nodes, passwords } = this.stage.cluster;
    const { name } = this.app;
    return { nodes: nodes.map(hostOf), user: name, password: passwords[name], keyPrefix: this.keyPrefix };
  }

  connect(options: Partial<ConnectOptions> = {}): RaftkvClient {
    const client = connect({ ...this.options, ...options });
    this.#clients.push(client);
    return client;
  }

  connectOther(node = this.random.pick(this.stage.cluster.nodes)): RaftkvClient {
    const { passwords } = this.stage.cluster;
    const address = `${hostOf(node)}:${DIRECT_PORT}`;
    return this.connect({ nodes: [address], user: 'operator', password: passwords['operator'] });
  }

  /** Opens the connections for reads and writes, and the session. */
  async warmUp(store = this.store): Promise<RaftkvClient> {
    await Promise.all([store.get('nothing'), store.transact(async (transaction) => transaction.delete('nobody'))]);
    return store;
  }

  sleep(ms = SETTLE_MS): Promise<void> {
    return this.app.sleep(ms);
  }

  /** Resets the link's connections to the nodes `from`. From now on, the nodes `refusing` refuse new ones. */
  disconnect(refusing: readonly number[] = [], from = ALL_NODES): void {
    this.link.refusing = refusing;
    for (const socket of this.app.process.sockets)
      if (socket.link === this.link && from.includes(socket.nodeId)) socket.reset();
  }

  /** Replaces the user's grants with these prefixes. */
  grant(write: readonly string[], read: readonly string[] = []): Promise<void> {
    const prefixed = (prefix: string) => this.keyPrefix + prefix;
    this.stage.cluster.grants[this.app.name] = { write: write.map(prefixed), read: read.map(prefixed) };
    this.stage.cluster.reload();
    return this.sleep(1);
  }

  setQuota(bytes: number, prefix = ''): Promise<void> {
    this.stage.cluster.quotas[this.keyPrefix + prefix] = bytes;
    this.stage.cluster.reload();
    return this.sleep(SETTLE_MS);
  }

  /** Null without a TTL, and undefined without an item. */
  async ttlOf(key: string): Promise<number | null | undefined> {
    return (await this.other.getItem(key))?.ttlSeconds;
  }

  async countRoundTrips(calls: () => unknown): Promise<number> {
    const startMs = this.app.nowMs;
    this.link.roundTripMs = COUNTED_ROUND_TRIP_MS;
    await calls();
    this.link.roundTripMs = 0;
    return Math.floor((this.app.nowMs - startMs) / COUNTED_ROUND_TRIP_MS);
  }

  equal(what: string, actual: unknown, expected: unknown): void {
    const show = (value: unknown) =>
      value instanceof Error ? `${value}` : inspect(value, { depth: 4, breakLength: Infinity, maxStringLength: 80 });
    this.#check(isDeepStrictEqual(actual, expected), () => `got ${show(actual)}, not ${show(expected)}, for ${what}`);
  }

  between(what: string, actual: unknown, min: number, max: number): void {
    const holds = typeof actual === 'number' && min <= actual && actual <= max;
    this.#check(holds, () => `got ${actual}, not ${min} to ${max}, for ${what}`);
  }

  /** Checks how a call ends (see `outcomeOf`), and how long from now. */
  async ends(what: string, call: Parameters<typeof outcomeOf>[0], outcome: unknown, msMax = Infinity, msMin = 0) {
    const startMs = this.app.nowMs;
    this.equal(what, await outcomeOf(call), outcome);
    this.between(`the duration of ${what}`, Math.round(this.app.nowMs - startMs), msMin, msMax);
  }

  #check(holds: boolean, describeViolation: () => string): void {
    this.app.check(this.#property, holds, () => `"${this.#name}" ${describeViolation()}`);
  }
}
