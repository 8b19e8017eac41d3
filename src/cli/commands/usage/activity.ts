import { decodeKey } from '../../admin/listing.ts';
import { forEachPrefix } from '../../terminal/key-prefixes.ts';
import { BusiestNamesCounter, countRequest, type Request, type RequestCounts, totalRequestsOf } from './busiest.ts';
import type { Scope } from './scan.ts';

/** Counts the lines of `watch` by prefix, key and user. */

export interface ActivityCounts {
  readonly total: RequestCounts;
  /** Requests that the nodes did not report, because this command read too slowly. They may be for any key. */
  readonly skipped: number;
  readonly prefixes: readonly RequestCounts[];
  readonly keys: readonly RequestCounts[];
  /** Empty if no request named a user. Otherwise, the name is empty for requests without one. */
  readonly users: readonly RequestCounts[];
}

const WATCH_EVENT_PATTERN = / type=(item_get|item_store|deleted) key=(\S+) .*?\bsize=(\d+)(?:.* user=(\S+))?/;
const SKIPPED_LINE_PATTERN = /^skipped=(\d+)/;
/** How many prefixes of a key are counted. This bounds the work per request. */
const PREFIXES_PER_KEY_MAX = 4;

export class Activity {
  readonly #scope: Scope;
  readonly #total: RequestCounts = { name: '', reads: 0, writes: 0, writtenBytes: 0 };
  readonly #prefixes = new BusiestNamesCounter();
  readonly #keys = new BusiestNamesCounter();
  readonly #users = new BusiestNamesCounter();
  #skippedEventCount = 0;

  constructor(scope: Scope) {
    this.#scope = scope;
  }

  addLine(line: string): void {
    const [, type, encodedKey, size, user = ''] = WATCH_EVENT_PATTERN.exec(line) ?? [];
    if (encodedKey === undefined) {
      this.#skippedEventCount += Number(SKIPPED_LINE_PATTERN.exec(line)?.[1] ?? 0);
      return;
    }
    const { prefix, separators } = this.#scope;
    const key = decodeKey(encodedKey);
    if (!key.startsWith(prefix)) return;
    const request: Request =
      type === 'item_get' ? { kind: 'read' } : { kind: 'write', bytes: type === 'deleted' ? 0 : Number(size) };
    countRequest(this.#total, request);
    this.#keys.add(key, request);
    this.#users.add(decodeKey(user), request);
    let prefixes = 0;
    forEachPrefix(key, prefix.length, separators, (length) => {
      if (++prefixes <= PREFIXES_PER_KEY_MAX) this.#prefixes.add(key.slice(0, length), request);
    });
  }

  counts(): ActivityCounts {
    const { top } = this.#scope;
    const users = this.#users.list();
    return {
      total: this.#total,
      skipped: this.#skippedEventCount,
      prefixes: this.#prefixes.list().filter(isNotRepeatedByNext).slice(0, top),
      keys: this.#keys.list().slice(0, top),
      users: users.some(({ name }) => name !== '') ? users.slice(0, top) : [],
    };
  }
}

/** Drops a prefix if a longer one has all of its requests. `BusiestNamesCounter.list` puts that one next. */
function isNotRepeatedByNext(counts: RequestCounts, index: number, list: readonly RequestCounts[]): boolean {
  const next = list[index + 1];
  return next === undefined || !next.name.startsWith(counts.name) || totalRequestsOf(next) !== totalRequestsOf(counts);
}
