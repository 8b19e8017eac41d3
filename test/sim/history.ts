import { checkPartitioned } from '../support/linearizability/checker.ts';
import {
  type MemcachedInput,
  type MemcachedOperation,
  type MemcachedOutput,
  memcachedModel,
} from '../support/linearizability/memcached-model.ts';
import type { World } from './world.ts';

/**
 * The history of client operations, and the keys that clients share. A key with too many operations or unknown outcomes
 * is replaced by a new key of the same kind, because the cost of the linearizability check grows steeply with unknown
 * outcomes.
 */

/** How a key is used: `n` for incr, decr and sums, `s` for strings, `t` for items with a TTL, `x` for incr only. */
export type KeyKind = 'n' | 's' | 't' | 'x';
const KINDS: readonly KeyKind[] = ['n', 's', 't', 'x'];

const UNKNOWN_PER_KEY_MAX = 5;
const OPERATIONS_PER_KEY_MAX = 120;
/**
 * The step limit of the linearizability search for one history (about two seconds). Nearly all histories need only a
 * few thousand steps.
 */
const STEPS_MAX = 500_000;

interface KeyUse {
  readonly name: string;
  operations: number;
  unknown: number;
  /** For `x` keys: the sum of acknowledged increments, and of those with an unknown outcome. */
  acknowledgedSum: number;
  unknownSum: number;
}

export class History {
  replies = 0;
  unknown = 0;
  /** The number of writes rejected because all disks were full. */
  refused = 0;
  /** The number of sums that their bound stopped. */
  outOfBounds = 0;
  /** Whether the store was flushed, which invalidates the counter totals. */
  flushed = false;
  readonly #world: World;
  readonly #operations: MemcachedOperation[] = [];
  readonly #flushes: MemcachedOperation[] = [];
  readonly #keys = new Map<string, KeyUse>();
  readonly #current = new Map<string, KeyUse>();

  constructor(world: World, keysOfEachKind: number) {
    this.#world = world;
    for (const kind of KINDS) for (let i = 0; i < keysOfEachKind; i++) this.#rotateKey(`${kind}${i}`);
  }

  get length(): number {
    return this.#operations.length;
  }

  /** Returns the current name of the shared key identified by `keyId`. */
  currentKey(keyId: string): string {
    return this.#current.get(keyId)?.name ?? keyId;
  }

  /** Every name that a shared key has had. */
  allKeys(): string[] {
    return [...this.#keys.keys()];
  }

  /** Records a finished operation. If it has no output, its outcome is unknown. */
  record(client: number, input: MemcachedInput, output: MemcachedOutput | undefined, call: number): void {
    const operation = { client, input, output, call, return: this.#world.nextTimestamp() };
    if (output === undefined) this.unknown++;
    if (output?.kind === 'reply' && output.text === 'OUT_OF_BOUNDS') this.outOfBounds++;
    if (input.kind === 'flush') {
      this.flushed = true;
      this.#flushes.push(operation);
      return;
    }
    this.#operations.push(operation);
    const use = this.#keys.get(input.key);
    if (use === undefined) return;
    use.operations++;
    if (output === undefined) use.unknown++;
    if (input.kind === 'incr' && output === undefined) use.unknownSum += input.delta;
    if (input.kind === 'incr' && output?.kind === 'reply' && /^\d+$/.test(output.text))
      use.acknowledgedSum += input.delta;
    if (use.unknown < UNKNOWN_PER_KEY_MAX && use.operations < OPERATIONS_PER_KEY_MAX) return;
    const keyId = input.key.split('.')[0] ?? '';
    if (this.currentKey(keyId) === input.key) this.#rotateKey(keyId);
  }

  /** Records that the item with this value may expire at any time from `call` on. */
  mayExpire(client: number, key: string, value: string, call: number): void {
    this.#operations.push({ client, input: { kind: 'expire', key, value }, output: undefined, call, return: call });
  }

  /**
   * Checks that each counter includes all acknowledged increments, and beyond those only increments with an unknown
   * outcome.
   */
  checkCounters(countIn: (key: string) => number): void {
    if (this.flushed) return;
    for (const { name, acknowledgedSum, unknownSum } of this.#keys.values()) {
      if (!name.startsWith('x')) continue;
      const value = countIn(name);
      if (value >= acknowledgedSum && value <= acknowledgedSum + unknownSum) continue;
      const sum = `${acknowledgedSum} increments were acknowledged and ${unknownSum} have an unknown outcome`;
      this.#world.fail('exactly once', `counter ${name} is ${value}; ${sum}`);
    }
  }

  /** Checks linearizability. Returns false if the search reached its limit without a verdict. */
  checkLinearizability(): boolean {
    // Each key is checked separately, so a flush counts as an operation on every key.
    const flushes = [...new Set(this.#operations.map(({ input }) => input.key))].flatMap((key) =>
      this.#flushes.map((flush): MemcachedOperation => ({ ...flush, input: { kind: 'flush', key } })),
    );
    const operations = [...this.#operations, ...flushes];
    const limits = { timeLimitMs: Number.POSITIVE_INFINITY, stepsMax: STEPS_MAX };
    const result = checkPartitioned(memcachedModel, operations, (input) => input.key, limits);
    if (result.verdict === 'not-linearizable') {
      const last = result.longest.slice(-6).map((operation) => JSON.stringify(operation));
      const stuck = result.stuck.map((operation) => JSON.stringify(operation));
      const message = `key ${result.key}: after\n  ${last.join('\n  ')}\nnone of these can be linearized next:\n  ${stuck.join('\n  ')}`;
      this.#world.fail('linearizability', message);
    }
    return result.verdict !== 'unknown';
  }

  #rotateKey(keyId: string): void {
    const generation = this.#keys.size;
    const use = { name: `${keyId}.${generation}`, operations: 0, unknown: 0, acknowledgedSum: 0, unknownSum: 0 };
    this.#keys.set(use.name, use);
    this.#current.set(keyId, use);
  }
}
