import type { Random } from '../support/random.ts';
import type { ClusterChecks } from './checks.ts';
import { type ListingLine, ListingLineReader } from './listing-lines.ts';
import type { MirroredItem } from './mirror-checks.ts';
import type { SimNode } from './node.ts';
import type { NodeSocket } from './socket.ts';
import type { World } from './world.ts';

/** How long a subscriber waits without receiving anything before it fails over to another node. */
const IDLE_TIMEOUT_MS = 10_000;

const SHARED_SUBSCRIPTIONS = 4;

class Mirror {
  readonly items = new Map<string, MirroredItem>();
  readonly key: string;
  readonly isExact: boolean;
  position = '';
  /** Whether the node has accepted the request on the current connection. */
  isAccepted = false;
  /** The lines received since the last `EN`. */
  pendingLines: ListingLine[] = [];
  /** The next `EN` must include this index, because it was committed when the client sent its request. */
  requiredIndex = 0;

  constructor(key: string, isExact: boolean) {
    this.key = key;
    this.isExact = isExact;
  }

  readonly selects = (key: string) => (this.isExact ? key === this.key : key.startsWith(this.key));
}

/**
 * A subscriber that mirrors items, and switches nodes at random or after a failure. It has either one subscription, or
 * several that share the connection and come and go. A mirror is compared with the store at each `EN` line, and at each
 * heartbeat that has a position.
 */
export class SubscriberClient {
  readonly #id: number;
  readonly #world: World;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #checks: ClusterChecks;
  readonly #isSharing: boolean;
  /** By subscription id. */
  readonly #mirrors = new Map<number, Mirror>();
  #nextId = 0;
  /** The subscription whose update is arriving. */
  #updatedId = 0;
  #nodeAt: number;
  #socket: NodeSocket | null = null;
  #reader = new ListingLineReader();
  /** What to do at each `OK` or `MN` that is still due. */
  #replyHandlers: (() => void)[] = [];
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
    this.#isSharing = random.chance(0.6);
    while (this.#nextId < (this.#isSharing ? SHARED_SUBSCRIPTIONS : 1))
      this.#mirrors.set(this.#nextId++, this.#newMirror());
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
    for (const id of this.#mirrors.keys()) if (this.#random.chance(0.2)) this.#mirrors.set(id, this.#newMirror());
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
    this.#replyHandlers = [];
    for (const [id, mirror] of this.#mirrors) this.#follow(id, mirror);
    this.#resetIdleTimer();
  }

  #newMirror(): Mirror {
    const { keys } = this.#checks.mirrors;
    if (keys.length > 0 && this.#random.chance(0.5)) return new Mirror(this.#random.pick(keys), true);
    return new Mirror(this.#random.pick(['', '', 's', 't', 'n0']), false);
  }

  #follow(id: number, mirror: Mirror): void {
    const { key, isExact, position } = mirror;
    mirror.isAccepted = false;
    mirror.pendingLines = [];
    mirror.requiredIndex = this.#checks.lastCommitted;
    const line = `follow ${key || '*'} v${isExact ? ' o' : ''}${position && ` P${position}`}`;
    const accept = () => {
      mirror.isAccepted = true;
    };
    if (this.#isSharing) this.#send(`${line} I${id}`, accept);
    else this.#send(line, null);
  }

  #send(line: string, onReply: (() => void) | null = () => {}): void {
    if (onReply !== null) this.#replyHandlers.push(onReply);
    this.#world.trace(() => `f${this.#id}→${this.#nodes[this.#nodeAt]?.id}: ${line}`);
    this.#socket?.send(Buffer.from(`${line}\r\n`, 'latin1'));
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
    else if (line.kind === 'current' || line.kind === 'ok') this.#replyHandlers.shift()?.();
    else if (line.kind === 'header') this.#updatedId = Number(line.word);
    else if (line.kind === 'paused') this.#send('mn');
    else if (line.kind === 'heartbeat') {
      for (const mirror of this.#mirrors.values())
        if (mirror.isAccepted && line.word !== '') this.#check(mirror, line.word);
    } else this.#handleUpdateLine(line);
  }

  #handleUpdateLine(line: ListingLine): void {
    const id = this.#updatedId;
    const mirror = this.#mirrors.get(id);
    if (mirror === undefined) throw new Error(`received an update after the end of subscription ${id}`);
    if (line.kind !== 'end') {
      mirror.pendingLines.push(line);
      return;
    }
    for (const pending of mirror.pendingLines.splice(0)) {
      if (pending.kind === 'item') mirror.items.set(pending.key, pending);
      else if (pending.kind === 'deleted') mirror.items.delete(pending.key);
      else mirror.items.clear();
    }
    this.#check(mirror, line.word);
    // A shared connection has to last until a heartbeat now and then.
    if (this.#random.chance(this.#isSharing ? 0.01 : 0.1)) this.#failOver();
    else if (this.#random.chance(0.2)) this.#requestSync(id, mirror);
    else if (mirror.isAccepted && this.#random.chance(0.1)) this.#replace(id, mirror);
  }

  #check(mirror: Mirror, position: string): void {
    mirror.position = position;
    const index = Number(position.split('-')[1]);
    const subscriber = `subscriber ${this.#id} of "${mirror.key}"`;
    this.#world.trace(() => `f${this.#id}: ${mirror.items.size} items of "${mirror.key}" as of ${position}`);
    if (index < mirror.requiredIndex)
      this.#world.fail(
        'no stale mirrors',
        `${subscriber} received index ${index}, but ${mirror.requiredIndex} was committed before its request`,
      );
    mirror.requiredIndex = 0;
    this.#checks.mirrors.check(subscriber, mirror.items, mirror.selects, index);
  }

  #replace(id: number, mirror: Mirror): void {
    mirror.isAccepted = false;
    this.#send(`unfollow ${id}`, () => {
      const next = this.#newMirror();
      const nextId = this.#random.chance(0.5) ? id : this.#nextId++;
      this.#mirrors.delete(id);
      this.#mirrors.set(nextId, next);
      this.#follow(nextId, next);
    });
  }

  #requestSync(id: number, mirror: Mirror): void {
    const socket = this.#socket;
    this.#world.after(this.#random.skewed(0, 500), () => {
      if (this.#socket !== socket) return;
      const { lastCommitted } = this.#checks;
      this.#send(this.#isSharing ? `mn I${id}` : 'mn', () => {
        mirror.requiredIndex = lastCommitted;
      });
    });
  }
}
