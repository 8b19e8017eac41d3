/** The rows of the table, and what they need from each store's client. */
import { randomUUID } from 'node:crypto';

export interface Operations {
  get(key: string): Promise<string | null>;
  set(key: string, value: string): Promise<unknown>;
  incr(key: string): Promise<unknown>;
  /** Atomically stores an item and adds 1 to a counter. */
  order(key: string, value: string, counter: string): Promise<unknown>;
  /** Like `order`, but fails instead of taking the counter beyond `STOCK`. */
  sell(key: string, value: string, counter: string): Promise<unknown>;
  /** Takes 1 from `account`, unless `id` has been charged. Fails below 0, and reads the balance. */
  charge(account: string, id: string): Promise<unknown>;
  update(key: string, change: (value: string | null) => string): Promise<unknown>;
  lockAndRelease(key: string): Promise<unknown>;
}

export interface Store {
  readonly name: string;
  readonly version: string;
  readonly pids: readonly number[];
  readonly clients: readonly Operations[];
}

export interface Pattern {
  readonly label: string;
  /** Concurrent callers, each of which waits for its result before calling again. */
  readonly callers: number;
  /** Whether each call changes `COUNTER` by 1, which is then verified. */
  readonly counts?: boolean;
  /** No other caller uses `key`. */
  readonly call: (client: Operations, key: string) => Promise<unknown>;
}

/** The callers are spread over this many clients, as over the instances of an application. */
export const CLIENTS = 8;
export const COUNTER = 'counter';
export const VALUE = 'x'.repeat(100);
export const LOCK_TTL_SECONDS = 10;
/** Outlasts the run, so that no round pays for the expiry of another's markers. */
export const MARKER_TTL_SECONDS = 3600;
export const STOCK = 1_000_000_000;
/** No round gets from here to 0 or to `STOCK`. */
export const COUNTER_START = STOCK / 2;

const addOne = (value: string | null) => `${Number(value) + 1}`;

export const PATTERNS: readonly Pattern[] = [
  { label: '`set`', callers: 1, call: (client, key) => client.set(key, VALUE) },
  { label: '`set`', callers: 64, call: (client, key) => client.set(key, VALUE) },
  // Reads the items of the previous row.
  { label: '`get`', callers: 64, call: (client, key) => client.get(key) },
  { label: '`incr` of one key', callers: 64, counts: true, call: (client) => client.incr(COUNTER) },
  { label: 'Orders', callers: 64, counts: true, call: (client, key) => client.order(key, VALUE, COUNTER) },
  { label: 'Selling one product', callers: 64, counts: true, call: (client, key) => client.sell(key, VALUE, COUNTER) },
  { label: '`update` of one key', callers: 64, counts: true, call: (client) => client.update(COUNTER, addOne) },
  { label: 'Separate locks', callers: 64, call: (client, key) => client.lockAndRelease(`lock:${key}`) },
  { label: 'One lock', callers: 16, call: (client) => client.lockAndRelease('lock') },
];

/** Runs after memory is measured, because each call leaves a marker, and a faster store would hold more of them. */
export const CHARGING: Pattern = {
  label: 'Charging one account once',
  callers: 64,
  counts: true,
  call: (client) => client.charge(COUNTER, randomUUID()),
};
