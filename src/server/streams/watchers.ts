import type { Change, ChangeObserver } from '../../kv/changes.ts';
import type { Replica } from '../../replica/replica.ts';
import type { Counters } from '../requests/counters.ts';
import type { ConnectionInfo } from '../requests/protocol.ts';
import type { FoundItem } from '../requests/slots.ts';
import type { ClientLimits } from '../sharing/limits.ts';
import type { DenialCheck, Stream, StreamContext, StreamSink } from './stream.ts';

/**
 * `watch`: a lossy log of the changes that this node applies, or of the keys that its clients read.
 *
 *   state machine ─ change ─▶ Watchers ─ one shared line ─▶ each Watch ─▶ its connection, as fast as the client reads
 *   connection ─ key ───────────▲
 *
 * Neither source is observed unless a client is watching it.
 */

/** Encodes the log lines, with one character per byte. `number` counts the lines of all watches together. */
export interface WatchFormat {
  change(change: Change, number: number): string;
  fetch(key: string, item: FoundItem | null, client: ConnectionInfo, number: number): string;
  skipped(count: number): string;
}

/** The topic of a `watch` without arguments. */
const DEFAULT_TOPIC = 'fetchers';

export class Watchers implements ChangeObserver {
  readonly limits: Pick<ClientLimits, 'watchersMax' | 'watchedBytesMax'>;
  readonly counters: Counters;
  readonly format: WatchFormat;
  /** Whether `onKeyFetched` has to be called. */
  hasFetchWatchers = false;
  readonly #replica: Replica;
  /** Each watch with its topics. */
  readonly #topicsByWatch = new Map<Watch, readonly string[]>();
  #lineCount = 0;

  constructor(replica: Replica, limits: Watchers['limits'], counters: Counters, format: WatchFormat) {
    this.#replica = replica;
    this.limits = limits;
    this.counters = counters;
    this.format = format;
  }

  get size(): number {
    return this.#topicsByWatch.size;
  }

  /**
   * Returns null if there are too many watchers.
   * @param topics separated by spaces
   * @param wake called while entries are applied, so it must only schedule work
   */
  add(topics: string, wake: () => void): Watch | null {
    if (this.#topicsByWatch.size >= this.limits.watchersMax) return null;
    const watch = new Watch(this, wake);
    this.#topicsByWatch.set(watch, topics === '' ? [DEFAULT_TOPIC] : topics.split(' '));
    this.#updateObservers();
    return watch;
  }

  remove(watch: Watch): void {
    this.#topicsByWatch.delete(watch);
    this.#updateObservers();
  }

  onChange(change: Change): void {
    const line = this.format.change(change, ++this.#lineCount);
    for (const [watch, topics] of this.#topicsByWatch) {
      if (topics.includes('mutations') || (change.verb === 'delete' && topics.includes('deletions'))) watch.push(line);
    }
  }

  /** Reports that a client of this node has read a key; `item` is null for a miss. */
  onKeyFetched(key: string, item: FoundItem | null, client: ConnectionInfo): void {
    const line = this.format.fetch(key, item, client, ++this.#lineCount);
    for (const [watch, topics] of this.#topicsByWatch) if (topics.includes('fetchers')) watch.push(line);
  }

  #updateObservers(): void {
    const topics = new Set([...this.#topicsByWatch.values()].flat());
    this.hasFetchWatchers = topics.has('fetchers');
    this.#replica.view.observe(topics.has('mutations') || topics.has('deletions') ? this : null);
  }
}

/** The bounded line buffer of one watcher. Lines that do not fit are dropped, and replaced by their count. */
export class Watch implements Stream {
  readonly allowsRequests = false;
  readonly isMidMessage = false;
  readonly owesOutput = false;
  readonly #watchers: Watchers;
  readonly #wake: () => void;
  readonly #lines: string[] = [];
  #bufferedBytes = 0;
  /** The number of lines dropped since the last one that fit. */
  #droppedLineCount = 0;
  #hasStarted = false;

  constructor(watchers: Watchers, wake: () => void) {
    this.#watchers = watchers;
    this.#wake = wake;
  }

  push(line: string): void {
    const { counters, format, limits } = this.#watchers;
    const text = this.#droppedLineCount === 0 ? line : format.skipped(this.#droppedLineCount) + line;
    if (this.#bufferedBytes + text.length > limits.watchedBytesMax) {
      this.#droppedLineCount++;
      counters.log_watcher_skipped++;
      return;
    }
    this.#droppedLineCount = 0;
    this.#lines.push(text);
    this.#bufferedBytes += text.length;
    this.#wake();
  }

  start(): void {
    this.#hasStarted = true;
  }

  /** Writes as many lines as the client can take, so there is never a reason to call it again at once. */
  sendNext(sink: StreamSink, { output }: Pick<StreamContext, 'output'>): false {
    if (!this.#hasStarted) return false;
    let sent = 0;
    for (const line of this.#lines) {
      if (!sink.ensureCapacity()) break;
      output.latin1(line);
      this.#bufferedBytes -= line.length;
      sent++;
    }
    this.#lines.splice(0, sent);
    // After a burst, there may be no next line to carry the count.
    if (this.#lines.length === 0 && this.#droppedLineCount > 0 && sink.ensureCapacity()) {
      output.latin1(this.#watchers.format.skipped(this.#droppedLineCount));
      this.#droppedLineCount = 0;
    }
    this.#watchers.counters.log_watcher_sent += sent;
    return false;
  }

  // A lossy log has no position to report, and nothing that it must still deliver.
  sync(): void {}
  finish(): void {}

  reauthorize(denialOf: DenialCheck): boolean {
    return denialOf(null) === null;
  }

  close(): void {
    this.#watchers.remove(this);
  }

  /** The buffers of watchers have limits of their own. */
  heldBytes(): number {
    return 0;
  }
}
