import type { Random } from '../support/random.ts';
import type { ClusterChecks } from './checks.ts';
import { type CopyLine, CopyLineReader } from './listing-lines.ts';
import type { CopiedItem } from './mirror-checks.ts';
import type { SimNode } from './node.ts';
import type { NodeSocket } from './socket.ts';
import type { World } from './world.ts';

/** Placeholder for `#askedIndex` while the client is about to ask how current its mirror is. */
const ABOUT_TO_ASK = -1;
/** How long a subscriber waits without receiving anything before it fails over to another node. */
const SILENCE_MS_MAX = 10_000;

/**
 * A subscriber that mirrors items, and switches nodes at random or after a failure. Its mirror is compared with the
 * store at each `EN` line.
 */
export class FollowerClient {
  readonly #id: number;
  readonly #world: World;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #checks: ClusterChecks;
  readonly #copy = new Map<string, CopiedItem>();
  #nodeAt: number;
  #prefix = '';
  #position = '';
  #socket: NodeSocket | null = null;
  #reader = new CopyLineReader();
  /** The lines received since the last `EN`. */
  #news: CopyLine[] = [];
  /** The next `EN` must include this index, because it was committed when the client sent its request. */
  #owedIndex = 0;
  /** Like `#owedIndex`, but for the first `EN` after the next `MN`. */
  #askedIndex = 0;
  /** The number of the current timer. Earlier timers are ignored. */
  #wait = 0;
  #isOver = false;

  constructor(id: number, world: World, random: Random, nodes: readonly SimNode[], checks: ClusterChecks) {
    this.#id = id;
    this.#world = world;
    this.#random = random;
    this.#nodes = nodes;
    this.#checks = checks;
    this.#nodeAt = id % nodes.length;
  }

  begin(): void {
    this.#world.after(this.#random.skewed(0, 1000), () => this.#follow());
  }

  end(): void {
    this.#isOver = true;
    this.#leave();
  }

  #follow(): void {
    if (this.#isOver) return;
    if (this.#random.chance(0.2)) {
      this.#position = '';
      this.#copy.clear();
      this.#prefix = this.#random.pick(['', '', 's', 't', 'n0']);
    }
    const node = this.#nodes[this.#nodeAt];
    const socket = node?.connect({
      onBytes: (bytes) => {
        if (this.#socket === socket) this.#received(bytes);
      },
      onClosed: () => {
        if (this.#socket === socket) this.#elsewhere();
      },
    });
    this.#socket = socket ?? null;
    this.#reader = new CopyLineReader();
    this.#news = [];
    this.#askedIndex = 0;
    this.#owedIndex = this.#checks.lastCommitted;
    const line = `follow ${this.#prefix || '*'} v${this.#position === '' ? '' : ` P${this.#position}`}`;
    this.#world.say(() => `f${this.#id}→${node?.id}: ${line}`);
    this.#socket?.send(Buffer.from(`${line}\r\n`, 'latin1'));
    this.#await();
  }

  #await(): void {
    const wait = ++this.#wait;
    this.#world.after(this.#socket === null ? 500 : SILENCE_MS_MAX, () => {
      if (wait === this.#wait) this.#elsewhere();
    });
  }

  #leave(): void {
    this.#wait++;
    this.#socket?.abort();
    this.#socket = null;
  }

  #elsewhere(): void {
    this.#leave();
    this.#nodeAt = (this.#nodeAt + 1 + this.#random.below(2)) % this.#nodes.length;
    this.begin();
  }

  #received(bytes: Buffer): void {
    this.#await();
    this.#reader.append(bytes);
    try {
      for (let line = this.#reader.next(); line !== null && this.#socket !== null; line = this.#reader.next()) {
        this.#take(line);
      }
    } catch (error) {
      this.#world.fail('replies are as the protocol has them', `follower ${this.#id}: ${(error as Error).message}`);
    }
  }

  #take(line: CopyLine): void {
    if (line.kind === 'refusal') this.#elsewhere();
    else if (line.kind === 'current') {
      this.#owedIndex = Math.max(this.#owedIndex, this.#askedIndex);
      this.#askedIndex = 0;
    } else if (line.kind === 'end') this.#ended(line.word);
    else this.#news.push(line);
  }

  #ended(position: string): void {
    for (const line of this.#news) {
      if (line.kind === 'item') this.#copy.set(line.key, line);
      else if (line.kind === 'gone') this.#copy.delete(line.key);
      else this.#copy.clear();
    }
    this.#news = [];
    this.#position = position;
    const index = Number(position.split('-')[1]);
    const who = `follower ${this.#id}`;
    this.#world.say(() => `f${this.#id}: ${this.#copy.size} items as of ${position}`);
    if (index < this.#owedIndex)
      this.#world.fail('copies are not stale', `${who} is told ${index}, and had asked after ${this.#owedIndex}`);
    this.#owedIndex = 0;
    this.#checks.copies.check(who, this.#copy, this.#prefix, index);
    if (this.#random.chance(0.1)) this.#elsewhere();
    else if (this.#askedIndex === 0 && this.#random.chance(0.2)) this.#ask();
  }

  #ask(): void {
    const socket = this.#socket;
    // Only one request may be pending, because the reply does not identify its request.
    this.#askedIndex = ABOUT_TO_ASK;
    this.#world.after(this.#random.skewed(0, 500), () => {
      if (this.#socket !== socket) return;
      this.#askedIndex = this.#checks.lastCommitted;
      this.#world.say(() => `f${this.#id}: mn after ${this.#askedIndex}`);
      socket?.send(Buffer.from('mn\r\n'));
    });
  }
}
