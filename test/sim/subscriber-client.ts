import type { Random } from '../support/random.ts';
import type { ClusterChecks } from './checks.ts';
import { type ListingLine, ListingLineReader } from './listing-lines.ts';
import type { MirroredItem } from './mirror-checks.ts';
import type { SimNode } from './node.ts';
import type { NodeSocket } from './socket.ts';
import type { World } from './world.ts';

/** Placeholder for `#syncIndex` while the client is about to ask how current its mirror is. */
const SYNC_SCHEDULED = -1;
/** How long a subscriber waits without receiving anything before it fails over to another node. */
const IDLE_TIMEOUT_MS = 10_000;

/**
 * A subscriber that mirrors items, and switches nodes at random or after a failure. Its mirror is compared with the
 * store at each `EN` line.
 */
export class SubscriberClient {
  readonly #id: number;
  readonly #world: World;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #checks: ClusterChecks;
  readonly #mirror = new Map<string, MirroredItem>();
  #nodeAt: number;
  #prefix = '';
  #position = '';
  #socket: NodeSocket | null = null;
  #reader = new ListingLineReader();
  /** The lines received since the last `EN`. */
  #pendingLines: ListingLine[] = [];
  /** The next `EN` must include this index, because it was committed when the client sent its request. */
  #requiredIndex = 0;
  /** Like `#requiredIndex`, but for the first `EN` after the next `MN`. */
  #syncIndex = 0;
  /** The number of the current timer. Earlier timers are ignored. */
  #timerId = 0;
  #isStopped = false;

  constructor(id: number, world: World, random: Random, nodes: readonly SimNode[], checks: ClusterChecks) {
    this.#id = id;
    this.#world = world;
    this.#random = random;
    this.#nodes = nodes;
    this.#checks = checks;
    this.#nodeAt = id % nodes.length;
  }

  begin(): void {
    this.#world.after(this.#random.skewed(0, 1000), () => this.#subscribe());
  }

  end(): void {
    this.#isStopped = true;
    this.#disconnect();
  }

  #subscribe(): void {
    if (this.#isStopped) return;
    if (this.#random.chance(0.2)) {
      this.#position = '';
      this.#mirror.clear();
      this.#prefix = this.#random.pick(['', '', 's', 't', 'n0']);
    }
    const node = this.#nodes[this.#nodeAt];
    const socket = node?.connect({
      onBytes: (bytes) => {
        if (this.#socket === socket) this.#handleBytes(bytes);
      },
      onClosed: () => {
        if (this.#socket === socket) this.#failOver();
      },
    });
    this.#socket = socket ?? null;
    this.#reader = new ListingLineReader();
    this.#pendingLines = [];
    this.#syncIndex = 0;
    this.#requiredIndex = this.#checks.lastCommitted;
    const line = `follow ${this.#prefix || '*'} v${this.#position === '' ? '' : ` P${this.#position}`}`;
    this.#world.trace(() => `f${this.#id}→${node?.id}: ${line}`);
    this.#socket?.send(Buffer.from(`${line}\r\n`, 'latin1'));
    this.#resetIdleTimer();
  }

  #resetIdleTimer(): void {
    const timerId = ++this.#timerId;
    this.#world.after(this.#socket === null ? 500 : IDLE_TIMEOUT_MS, () => {
      if (timerId === this.#timerId) this.#failOver();
    });
  }

  #disconnect(): void {
    this.#timerId++;
    this.#socket?.abort();
    this.#socket = null;
  }

  #failOver(): void {
    this.#disconnect();
    this.#nodeAt = (this.#nodeAt + 1 + this.#random.below(2)) % this.#nodes.length;
    this.begin();
  }

  #handleBytes(bytes: Buffer): void {
    this.#resetIdleTimer();
    this.#reader.append(bytes);
    try {
      for (let line = this.#reader.next(); line !== null && this.#socket !== null; line = this.#reader.next()) {
        this.#handleLine(line);
      }
    } catch (error) {
      this.#world.fail('protocol conformance', `subscriber ${this.#id}: ${(error as Error).message}`);
    }
  }

  #handleLine(line: ListingLine): void {
    if (line.kind === 'refusal') this.#failOver();
    else if (line.kind === 'current') {
      this.#requiredIndex = Math.max(this.#requiredIndex, this.#syncIndex);
      this.#syncIndex = 0;
    } else if (line.kind === 'end') this.#applyPendingLines(line.word);
    else this.#pendingLines.push(line);
  }

  #applyPendingLines(position: string): void {
    for (const line of this.#pendingLines) {
      if (line.kind === 'item') this.#mirror.set(line.key, line);
      else if (line.kind === 'deleted') this.#mirror.delete(line.key);
      else this.#mirror.clear();
    }
    this.#pendingLines = [];
    this.#position = position;
    const index = Number(position.split('-')[1]);
    const subscriber = `subscriber ${this.#id}`;
    this.#world.trace(() => `f${this.#id}: ${this.#mirror.size} items as of ${position}`);
    if (index < this.#requiredIndex)
      this.#world.fail(
        'no stale mirrors',
        `${subscriber} received index ${index}, but ${this.#requiredIndex} was committed before its request`,
      );
    this.#requiredIndex = 0;
    this.#checks.mirrors.check(subscriber, this.#mirror, this.#prefix, index);
    if (this.#random.chance(0.1)) this.#failOver();
    else if (this.#syncIndex === 0 && this.#random.chance(0.2)) this.#requestSync();
  }

  #requestSync(): void {
    const socket = this.#socket;
    // Only one request may be pending, because the reply does not identify its request.
    this.#syncIndex = SYNC_SCHEDULED;
    this.#world.after(this.#random.skewed(0, 500), () => {
      if (this.#socket !== socket) return;
      this.#syncIndex = this.#checks.lastCommitted;
      this.#world.trace(() => `f${this.#id}: mn after ${this.#syncIndex}`);
      socket?.send(Buffer.from('mn\r\n'));
    });
  }
}
