/** With thousands of keys in the map, most other keys still fall into an empty bucket. */
const BUCKETS = 2 ** 16;

/** A map that can be searched for the key of every write, because a miss rarely allocates a string. */
export class KeyMap<Value> {
  readonly #values = new Map<string, Value>();
  /** How many keys each bucket has. A collision costs only the string. */
  readonly #bucketSizes = new Uint32Array(BUCKETS);

  get size(): number {
    return this.#values.size;
  }

  values(): Iterable<Value> {
    return this.#values.values();
  }

  get(key: string): Value | undefined {
    return this.#values.get(key);
  }

  find(bytes: Buffer, start: number, end: number): Value | undefined {
    if (this.#bucketSizes[bucketOf(bytes, start, end)] === 0) return undefined;
    return this.#values.get(bytes.toString('latin1', start, end));
  }

  /** The key must be new. */
  add(key: string, value: Value): void {
    this.#values.set(key, value);
    this.#count(key, 1);
  }

  delete(key: string): void {
    if (this.#values.delete(key)) this.#count(key, -1);
  }

  #count(key: string, change: number): void {
    const bucket = bucketOf(Buffer.from(key, 'latin1'), 0, key.length);
    this.#bucketSizes[bucket] = (this.#bucketSizes[bucket] ?? 0) + change;
  }
}

function bucketOf(bytes: Buffer, start: number, end: number): number {
  let hash = 0;
  for (let at = start; at < end; at++) hash = (31 * hash + (bytes[at] ?? 0)) & (BUCKETS - 1);
  return hash;
}
