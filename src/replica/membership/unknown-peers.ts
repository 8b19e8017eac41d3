import type { NodeId } from '../../raft/state/types.ts';

/**
 * An unknown node that has asked for a link keeps a cluster from being bootstrapped until it has not asked for this
 * long. A refused member asks again within 800 ms, so a single hello of an unknown node costs a moment.
 */
const REMEMBERED_MS = 1_200;
/**
 * The same for a node that has asked several times, as a member does. Much longer than the network is usually cut,
 * because members that are only cut off would be forgotten.
 */
const INSISTENT_ELECTION_TIMEOUTS = 100;
const INSISTENT_ASKS = 3;
/** Bounds the memory. One unknown node blocks the bootstrap; the others are only named in the message. */
const REMEMBERED_MAX = 16;

/** How often an unknown node asked for a link, and when last. */
interface Asked {
  readonly times: number;
  readonly lastMs: number;
}

/** The nodes of this cluster's name that this node does not know and that asked for a link lately. */
export class UnknownPeers {
  readonly #insistentMs: number;
  readonly #asked = new Map<NodeId, Asked>();

  constructor(electionTimeoutMs: number) {
    this.#insistentMs = INSISTENT_ELECTION_TIMEOUTS * electionTimeoutMs;
  }

  /** Ascending. */
  get ids(): NodeId[] {
    return [...this.#asked.keys()].sort((a, b) => a - b);
  }

  /** Returns whether that is news. */
  add(id: NodeId, nowMs: number): boolean {
    const known = this.#asked.get(id);
    if (known === undefined && this.#asked.size >= REMEMBERED_MAX) return false;
    this.#asked.set(id, { times: (known?.times ?? 0) + 1, lastMs: nowMs });
    return known === undefined;
  }

  /** Forgets those that have given up, or all. Returns whether there were any. */
  forget(nowMs: number, isAll: boolean): boolean {
    const before = this.#asked.size;
    for (const [id, { times, lastMs }] of this.#asked) {
      const rememberedMs = times < INSISTENT_ASKS ? REMEMBERED_MS : this.#insistentMs;
      if (isAll || nowMs - lastMs > rememberedMs) this.#asked.delete(id);
    }
    return this.#asked.size < before;
  }
}
