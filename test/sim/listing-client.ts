import type { Random } from '../support/random.ts';
import type { History } from './history.ts';
import { ListingLineReader } from './listing-lines.ts';
import type { MirroredItem } from './mirror-checks.ts';
import type { SimNode } from './node.ts';
import type { Plan } from './plan.ts';
import type { NodeSocket } from './socket.ts';
import type { World } from './world.ts';

/** The prefixes of the kinds of keys that never expire. */
const PREFIXES = ['n', 's', 'x'] as const;
const INTERVAL_MS = 2000;

/**
 * A client that periodically lists keys, each time on a different node. A page is a consistent view, so the history
 * records it as a read of every key that it could contain.
 */
export class ListingClient {
  readonly #id: number;
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #history: History;
  #socket: NodeSocket | null = null;
  #isStopped = false;

  constructor(id: number, world: World, plan: Plan, random: Random, nodes: readonly SimNode[], history: History) {
    this.#id = id;
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#nodes = nodes;
    this.#history = history;
  }

  begin(): void {
    this.#world.after(this.#random.skewed(0, INTERVAL_MS * 4), () => {
      // Abandon a request that is still pending. A read without a reply does not constrain the history.
      this.#socket?.abort();
      this.#socket = null;
      if (this.#isStopped) return;
      this.#list();
      this.begin();
    });
  }

  end(): void {
    this.#isStopped = true;
    this.#socket?.abort();
    this.#socket = null;
  }

  #list(): void {
    const prefix = this.#random.pick(PREFIXES);
    const keys = Array.from({ length: this.#plan.keys }, (_, i) => this.#history.currentKey(`${prefix}${i}`));
    const call = this.#world.nextTimestamp();
    const reader = new ListingLineReader();
    const items = new Map<string, MirroredItem>();
    const socket = this.#random.pick(this.#nodes).connect({
      onClosed() {},
      onBytes: (bytes) => {
        if (this.#socket !== socket) return;
        reader.append(bytes);
        for (let line = reader.next(); line !== null; line = reader.next()) {
          if (line.kind === 'item') items.set(line.key, line);
          else if (line.kind === 'end' && line.word === '') this.#record(keys, items, call);
        }
      },
    });
    this.#socket = socket;
    socket?.send(Buffer.from(`list ${prefix} v\r\n`));
  }

  #record(keys: readonly string[], items: ReadonlyMap<string, MirroredItem>, call: number): void {
    for (const key of keys) {
      const item = items.get(key);
      const output = item === undefined ? { kind: 'miss' as const } : { kind: 'value' as const, ...item };
      this.#history.record(this.#id, { kind: 'gets', key }, output, call);
    }
  }
}
