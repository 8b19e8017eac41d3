import type { Random } from '../../support/random.ts';
import type { World } from '../world.ts';
import { MINUTE_MS } from './faults.ts';
import type { Requests } from './requests.ts';

export const LIMITED_PREFIX = 'limited:';
/** Few enough that a later write rarely hides one that was applied twice. */
const REQUESTS_PER_KEY = 4;
const ABSENT = { 'if-none-match': '*' };

/** Starts every kind of write, on keys that are replaced after a few uses. */
export class Workload {
  readonly keys = new Set<string>();
  readonly #world: World;
  readonly #random: Random;
  readonly #requests: Requests;
  readonly #uses = new Map<string, number>();
  #valueCount = 0;

  constructor(world: World, random: Random, requests: Requests) {
    this.#world = world;
    this.#random = random;
    this.#requests = requests;
  }

  startOne(): void {
    const starts = [
      () => this.#put(this.#key('item:')),
      () => this.#swap(this.#key('item:')),
      () => this.#delete(this.#key('item:')),
      () => this.#count(this.#key('counter:')),
      () => this.#lock(this.#key('lock:')),
      () => this.#lock(this.#key('lock:')),
      () => this.#fillQuota(),
    ];
    this.#random.pick(starts)();
  }

  #key(prefix: string): string {
    const uses = this.#uses.get(prefix) ?? 0;
    this.#uses.set(prefix, uses + 1);
    const key = `${prefix}${Math.floor(uses / REQUESTS_PER_KEY)}`;
    this.keys.add(key);
    return key;
  }

  #value(): string {
    return `value ${this.#valueCount++}`;
  }

  #put(key: string, onDone?: () => void): void {
    const value = this.#value();
    this.#requests.write({ kind: 'put', key, value }, { method: 'PUT', target: `/items/${key}?`, body: value }, onDone);
  }

  #delete(key: string): void {
    this.#requests.write({ kind: 'delete', key }, { method: 'DELETE', target: `/items/${key}?` });
  }

  #swap(key: string): void {
    this.#requests.read(key, ({ status, etag, body }) => {
      const value = this.#value();
      const [ifValue, headers] = status === 200 ? [body, { 'if-match': etag }] : [null, ABSENT];
      const request = { method: 'PUT', target: `/items/${key}?`, headers, body: value } as const;
      this.#requests.write({ kind: 'put', key, value, ifValue }, request);
    });
  }

  #count(key: string): void {
    const creates = this.#random.chance(0.7);
    const body = JSON.stringify({ operations: [{ op: creates ? 'sumup' : 'incr', key }] });
    this.#requests.write({ kind: 'count', key, creates }, { method: 'POST', target: '/transactions?', body });
  }

  #lock(key: string): void {
    const value = this.#value();
    const target = `/items/${key}?waitMs=${this.#random.pick([0, 3_000, 40_000, 20 * MINUTE_MS, 20 * MINUTE_MS])}`;
    const input = { kind: 'put', key, value, ifValue: null, respectsQueue: true } as const;
    this.#requests.write(input, { method: 'PUT', target, headers: ABSENT, body: value }, ({ status, etag }) => {
      const release = { method: 'DELETE', target: `/items/${key}?`, headers: { 'if-match': etag } } as const;
      if (status !== 204) return;
      this.#world.after(this.#random.pick([1_000, 30_000, 3 * MINUTE_MS]), () =>
        this.#requests.write({ kind: 'delete', key, ifValue: value }, release),
      );
    });
  }

  /** The quota has space for one item, so a rejected write would fit a little later. */
  #fillQuota(): void {
    const key = `${LIMITED_PREFIX}${this.#valueCount}`;
    this.keys.add(key);
    this.#put(key, () => this.#world.after(this.#random.pick([1_000, 2 * MINUTE_MS]), () => this.#delete(key)));
  }
}
