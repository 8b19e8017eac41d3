/**
 * Presents a subscription's mirror without the key prefix, and optionally with parsed values. The view reads through
 * to the mirror instead of copying it, so that it changes at exactly the same moment.
 */
import { inspect } from 'node:util';
import type { Item, Subscription } from './api.ts';
import { fromJson } from './json.ts';
import { checkMethods } from './unused-arguments.ts';

type Decode<Source, Value> = (key: string, source: Source) => Value;

export function createSubscriptionView<Value>(
  subscription: Subscription,
  keyPrefix: string,
  decode: Decode<Item, Value>,
): Subscription<Value> {
  const decodeChange = (key: string, item: Item | null) => (item === null ? null : decode(key, item));
  return checkMethods<Subscription<Value>>(
    'subscription',
    { current: 'listener' },
    {
      items: new MapView(subscription.items, keyPrefix, decode),
      get status() {
        return subscription.status;
      },
      get lastError() {
        return subscription.lastError;
      },
      current: () => subscription.current(),
      [Symbol.asyncIterator]() {
        // Not a generator, whose `return` would have to wait for the next change.
        const source = subscription[Symbol.asyncIterator]();
        const iterator: AsyncIterableIterator<ReadonlyMap<string, Value | null>> = {
          async next() {
            const step = await source.next();
            return step.done ? step : { done: false, value: new MapView(step.value, keyPrefix, decodeChange) };
          },
          async return(value) {
            await source.return?.();
            return { done: true, value };
          },
          [Symbol.asyncIterator]: () => iterator,
        };
        return iterator;
      },
    },
  );
}

/** Returns a decoder that parses each version of an item only once. */
export function createJsonDecoder<Value>(): Decode<Item, Value> {
  const cache = new WeakMap<Item, { readonly value: Value }>();
  return (key, item) => {
    const parsed = cache.get(item) ?? { value: fromJson(key, item.value) };
    cache.set(item, parsed);
    return parsed.value;
  };
}

/** Hides the key that equals the key prefix, which would appear as the invalid empty key. */
class MapView<Source, Value> implements ReadonlyMap<string, Value> {
  readonly #source: ReadonlyMap<string, Source>;
  readonly #keyPrefix: string;
  readonly #decode: Decode<Source, Value>;

  constructor(source: ReadonlyMap<string, Source>, keyPrefix: string, decode: Decode<Source, Value>) {
    this.#source = source;
    this.#keyPrefix = keyPrefix;
    this.#decode = decode;
  }

  get size(): number {
    return this.#source.size - (this.#source.has(this.#keyPrefix) ? 1 : 0);
  }

  has(key: string): boolean {
    return key !== '' && this.#source.has(this.#keyPrefix + key);
  }

  get(key: string): Value | undefined {
    const source = key === '' ? undefined : this.#source.get(this.#keyPrefix + key);
    return source === undefined ? undefined : this.#decode(key, source);
  }

  *keys(): MapIterator<string> {
    for (const stored of this.#source.keys())
      if (stored !== this.#keyPrefix) yield stored.slice(this.#keyPrefix.length);
  }

  *values(): MapIterator<Value> {
    for (const [, value] of this) yield value;
  }

  *entries(): MapIterator<[string, Value]> {
    for (const [stored, source] of this.#source) {
      const key = stored.slice(this.#keyPrefix.length);
      if (key !== '') yield [key, this.#decode(key, source)];
    }
  }

  forEach(callback: (value: Value, key: string, map: this) => void, thisArg?: unknown): void {
    for (const [key, value] of this) callback.call(thisArg, value, key, this);
  }

  [Symbol.iterator](): MapIterator<[string, Value]> {
    return this.entries();
  }

  [inspect.custom](): Map<string, Value> {
    return new Map(this);
  }
}
