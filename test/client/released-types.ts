/** The client's types as released in 0.2.0. Applications implement them, so this file must not change. */

interface WriteOptions {
  readonly ttlSeconds?: number;
  readonly flags?: number;
}

interface Item {
  readonly value: Buffer;
  readonly unique: string;
  readonly flags: number;
  readonly ttlSeconds: number | null;
}

interface ListOptions {
  readonly after?: string;
  readonly limit?: number;
}

interface FollowOptions {
  readonly signal?: AbortSignal;
  readonly exact?: boolean;
}

export interface Copy extends AsyncIterable<ReadonlyMap<string, Item | null>> {
  readonly items: ReadonlyMap<string, Item>;
  current(): Promise<void>;
}

interface Change {
  readonly timeMs: number;
  readonly key: string;
  readonly command: string;
  readonly status: string;
  readonly valueBytes: number;
}

export interface Transaction {
  get(key: string): Promise<string | null>;
  getJson<Type = unknown>(key: string): Promise<Type | null>;
  getItem(key: string): Promise<Item | null>;
  set(key: string, value: string | Uint8Array, options?: WriteOptions): void;
  setJson(key: string, value: unknown, options?: WriteOptions): void;
  delete(key: string): void;
}

interface TransactionOptions {
  readonly signal?: AbortSignal;
}

export interface Client {
  get(key: string): Promise<string | null>;
  getJson<Type = unknown>(key: string): Promise<Type | null>;
  getItem(key: string): Promise<Item | null>;
  getMany(keys: Iterable<string>): Promise<Map<string, string>>;
  set(key: string, value: string | Uint8Array, options?: WriteOptions): Promise<void>;
  setJson(key: string, value: unknown, options?: WriteOptions): Promise<void>;
  add(key: string, value: string | Uint8Array, options?: WriteOptions): Promise<boolean>;
  cas(key: string, value: string | Uint8Array, unique: string, options?: WriteOptions): Promise<boolean>;
  delete(key: string, unique?: string): Promise<boolean>;
  incr(key: string, by?: number | bigint, options?: Pick<WriteOptions, 'ttlSeconds'>): Promise<bigint>;
  touch(key: string, ttlSeconds?: number): Promise<boolean>;
  list(prefix: string, options?: ListOptions): Promise<Map<string, Item>>;
  deleteAll(prefix: string): Promise<number>;
  follow(prefix: string, options?: FollowOptions): Promise<Copy>;
  transact<Result>(work: (transaction: Transaction) => Promise<Result>, options?: TransactionOptions): Promise<Result>;
  update<Text extends string | null>(
    key: string,
    change: (text: string | null) => Text,
    options?: WriteOptions,
  ): Promise<Text>;
  watch(onChange: (change: Change) => void, signal: AbortSignal): Promise<void>;
  close(): void;
  [Symbol.dispose](): void;
}
