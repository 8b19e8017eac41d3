import type { Change } from '../../kv/changes.ts';
import type { StoredItem } from '../../kv/items/stored-item.ts';
import type { ResultCode } from '../../kv/operations/operations.ts';
import { encodeKey, ttlSecondsLeft } from '../../memcached/items.ts';
import { writeDeletedItem, writeListedItem } from '../../memcached/listings.ts';
import type { LockWaiters } from '../../replica/lock-waiters.ts';
import { COPIED_VALUE_BYTES_MAX } from '../../requests/output.ts';
import { Page, type PageFormat } from '../requests/page.ts';
import type { SharedFormat } from '../streams/shared-subscriptions.ts';
import type { WatchFormat } from '../streams/watchers.ts';

/** The text protocol's formats for `list`, `follow` and `watch`. */

const LINE_END = Buffer.from('\r\n', 'latin1');

export function lineFormat(flags: string): PageFormat {
  const createPage = (nowMs: number) => new LinePage(flags, nowMs);
  return { id: `lines ${flags}`, startsWithReset: false, terminator: null, createPage };
}

export const SHARED_FORMAT: SharedFormat = {
  header: (id) => `ID ${id}\r\n`,
  denied: (id, message) => Buffer.from(`DN ${id} ${message}\r\n`),
  heartbeat: (position) => (position === null ? 'HB\r\n' : `HB ${position}\r\n`),
  paused: 'PS\r\n',
};

/** The lines of `list` and `follow`. */
export class LinePage extends Page {
  readonly #flags: string;
  readonly #nowMs: number;
  readonly #waiters: LockWaiters | undefined;

  /** @param waiters only for a listing of locks */
  constructor(flags: string, nowMs: number, waiters?: LockWaiters) {
    super();
    this.#flags = flags;
    this.#nowMs = nowMs;
    this.#waiters = waiters;
  }

  position(position: string): void {
    this.#writeLine(`EN ${position}`);
  }

  end(next: Buffer | null): void {
    this.#writeLine(next === null ? 'EN' : 'EN m');
  }

  protected writeItem(item: StoredItem): void {
    writeListedItem(this.output, this.#flags, item, this.#nowMs);
    if (this.#waiters) this.output.writeFlagAndNumber('w', this.#waiters.queueLength(item.key));
    this.output.bytes(LINE_END);
    if (this.#flags.includes('v')) this.#writeValue(item);
  }

  protected writeDeleted(key: string): void {
    writeDeletedItem(this.output, this.#flags, key);
  }

  protected writeRestart(): void {
    this.#writeLine('RS');
  }

  #writeLine(line: string): void {
    this.output.latin1(line);
    this.output.bytes(LINE_END);
  }

  /** A large value is not copied. */
  #writeValue(item: StoredItem): void {
    this.countBytes(item.valueLength);
    const lasting = item.valueLength > COPIED_VALUE_BYTES_MAX ? item.stableValue : '';
    if (typeof lasting === 'string') this.output.value('', item);
    else this.appendValueByReference(item.key, lasting);
    this.output.bytes(LINE_END);
  }
}

/** memcached's log lines, which end in a bare newline. */
export const WATCH_FORMAT: WatchFormat = {
  change: changeLine,
  fetch(key, item, { id, nowMs, user }, number) {
    const found = item === null ? 'status=not_found clsid=0' : 'status=found clsid=1';
    const size = item === null ? 0 : item.valueLength;
    const end = lineEnd(user?.name ?? null);
    return `${linePrefix(nowMs, number)} type=item_get key=${encodeKey(key)} ${found} cfd=${id} size=${size}${end}`;
  },
  skipped: (count) => `skipped=${count}\n`,
};

function linePrefix(timeMs: number, number: number): string {
  const microseconds = String((timeMs % 1000) * 1000).padStart(6, '0');
  return `ts=${Math.floor(timeMs / 1000)}.${microseconds} gid=${number}`;
}

/** The user comes last, and only if there is one, so that all of memcached's fields keep their positions. */
function lineEnd(user: string | null): string {
  return user === null ? '\n' : ` user=${encodeKey(Buffer.from(user).toString('latin1'))}\n`;
}

/** A change comes from the log, not from a connection of this node, so cfd is 0. */
function changeLine({ timeMs, key, verb, code, expiresAtMs, valueBytes, author }: Change, number: number): string {
  const head = linePrefix(timeMs, number);
  const name = encodeKey(key);
  if (verb === 'delete')
    return `${head} type=deleted key=${name} cmd=delete clsid=1 size=${valueBytes}${lineEnd(author)}`;
  const ttl = expiresAtMs === Number.POSITIVE_INFINITY ? 0 : ttlSecondsLeft(expiresAtMs, timeMs);
  const store = `status=${WATCH_STATUS_NAMES[code] ?? 'stored'} cmd=${verb} ttl=${ttl} clsid=1 cfd=0 size=${valueBytes}`;
  return `${head} type=item_store key=${name} ${store}${lineEnd(author)}`;
}

/** memcached's names for the results other than success. */
const WATCH_STATUS_NAMES: Readonly<Partial<Record<ResultCode, string>>> = {
  notStored: 'not_stored',
  exists: 'exists',
  notFound: 'not_found',
  tooLarge: 'too_large',
  outOfMemory: 'no_memory',
};
