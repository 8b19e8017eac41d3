import type { Change, ChangeObserver } from '../../kv/changes.ts';
import type { ResultCode } from '../../kv/operations/operations.ts';
import { encodeKey, secondsLeft } from '../../memcached/items.ts';
import type { Output } from '../../memcached/output.ts';
import type { Replica } from '../../replica/replica.ts';
import type { Counters, FoundItem } from '../requests/slots.ts';
import type { ClientLimits } from '../sharing/limits.ts';

/**
 * The lines that wait for one watching connection, bounded: what finds no room is counted and lost, and the reader is
 * told how much that was before the next line that it gets.
 */
export class Watch {
  readonly #bytesMax: number;
  readonly #counters: Counters;
  readonly #onLine: () => void;
  readonly #lines: string[] = [];
  /** Bytes of the lines that the socket has not taken. */
  #bytes = 0;
  /** The number of lines that were dropped since the last one that found room. */
  #skipped = 0;

  constructor(bytesMax: number, counters: Counters, onLine: () => void) {
    this.#bytesMax = bytesMax;
    this.#counters = counters;
    this.#onLine = onLine;
  }

  push(line: string): void {
    const skippedLine = this.#skipped === 0 ? '' : `skipped=${this.#skipped}\n`;
    if (this.#bytes + skippedLine.length + line.length > this.#bytesMax) {
      this.#skipped++;
      this.#counters.log_watcher_skipped++;
      return;
    }
    this.#skipped = 0;
    this.#lines.push(skippedLine + line);
    this.#bytes += skippedLine.length + line.length;
    this.#onLine();
  }

  /** Gives away lines as far as there is room. The connection calls again when the client has read. */
  sendTo(outgoing: { hasRoom(): boolean }, output: Output): void {
    let sent = 0;
    for (const line of this.#lines) {
      if (!outgoing.hasRoom()) break;
      output.latin1(line);
      this.#bytes -= line.length;
      sent++;
    }
    this.#lines.splice(0, sent);
    this.#counters.log_watcher_sent += sent;
  }
}

/** The connection that asked for a key. */
interface Client {
  readonly id: number;
  /** This node's Unix time. */
  readonly nowMs: number;
}

/** What `watch` alone means. */
const DEFAULT_STREAM = 'fetchers';

/**
 * The connections that watch the changes that this node applies, or the keys that its clients ask for.
 *
 *   state machine ─ change ─▶ Watchers ─ one line for all ─▶ Watch of each ─▶ its connection, as fast as it reads
 *   connection ─ key ───────────▲
 *
 * Both are observed only while a client watches them.
 */
export class Watchers implements ChangeObserver {
  readonly #replica: Replica;
  readonly #limits: ClientLimits;
  readonly #counters: Counters;
  /** Each with the streams that its client asked for. */
  readonly #watches = new Map<Watch, readonly string[]>();
  /** Whether `fetched` is to be called. */
  hasFetchers = false;
  /** The lines made so far: each has its number. */
  #lines = 0;

  constructor(replica: Replica, limits: ClientLimits, counters: Counters) {
    this.#replica = replica;
    this.#limits = limits;
    this.#counters = counters;
  }

  get size(): number {
    return this.#watches.size;
  }

  /**
   * Null if too many watch already. `onLine` is called while entries are applied: it must only record them.
   * @param streams the names of memcached's streams, separated by spaces
   */
  add(streams: string, onLine: () => void): Watch | null {
    if (this.#watches.size >= this.#limits.watchersMax) return null;
    const watch = new Watch(this.#limits.watchedBytesMax, this.#counters, onLine);
    this.#watches.set(watch, streams === '' ? [DEFAULT_STREAM] : streams.split(' '));
    this.#observe();
    return watch;
  }

  remove(watch: Watch): void {
    this.#watches.delete(watch);
    this.#observe();
  }

  #observe(): void {
    const watched = new Set([...this.#watches.values()].flat());
    this.hasFetchers = watched.has('fetchers');
    this.#replica.view.observe(watched.has('mutations') || watched.has('deletions') ? this : null);
  }

  changed(change: Change): void {
    const line = lineOf(change, ++this.#lines);
    for (const [watch, streams] of this.#watches) {
      if (streams.includes('mutations') || (change.verb === 'delete' && streams.includes('deletions')))
        watch.push(line);
    }
  }

  /** A client of this node has asked for a key; `item` is null for a miss. */
  fetched(key: string, item: FoundItem | null, { id, nowMs }: Client): void {
    const found = item === null ? 'status=not_found clsid=0' : 'status=found clsid=1';
    const size = item === null ? 0 : item.valueLength;
    const head = headOf(nowMs, ++this.#lines);
    const line = `${head} type=item_get key=${encodeKey(key)} ${found} cfd=${id} size=${size}\n`;
    for (const [watch, streams] of this.#watches) if (streams.includes('fetchers')) watch.push(line);
  }
}

/** The lines have memcached's form, which ends in a bare newline. */
function headOf(timeMs: number, number: number): string {
  const microseconds = String((timeMs % 1000) * 1000).padStart(6, '0');
  return `ts=${Math.floor(timeMs / 1000)}.${microseconds} gid=${number}`;
}

/** A change belongs to no connection of this node: cfd is 0. */
function lineOf({ timeMs, key, verb, code, expiresAtMs, valueBytes }: Change, number: number): string {
  const head = headOf(timeMs, number);
  const name = encodeKey(key);
  if (verb === 'delete') return `${head} type=deleted key=${name} cmd=delete clsid=1 size=${valueBytes}\n`;
  const ttl = expiresAtMs === Number.POSITIVE_INFINITY ? 0 : secondsLeft(expiresAtMs, timeMs);
  const store = `status=${STATUSES[code] ?? 'stored'} cmd=${verb} ttl=${ttl} clsid=1 cfd=0 size=${valueBytes}`;
  return `${head} type=item_store key=${name} ${store}\n`;
}

/** How memcached calls the results other than a success. */
const STATUSES: Readonly<Partial<Record<ResultCode, string>>> = {
  notStored: 'not_stored',
  exists: 'exists',
  notFound: 'not_found',
  tooLarge: 'too_large',
  outOfMemory: 'no_memory',
};
