export interface Evictable {
  readonly id: number;
  readonly owner: string;
  readonly lastUsedMs: number;
  /** Owned by `EvictionOrder`, and not part of the replicated state. */
  heapIndex: number;
}

/**
 * Orders each owner's sessions by idle time, in a binary heap per owner. Ties go to the lower id, so that the order
 * depends only on what snapshots contain. A list in order of use would not do: a node that has loaded a snapshot could
 * not tell which of two sessions was used first within one millisecond, and might evict another one than its peers.
 */
export class EvictionOrder<Session extends Evictable> {
  readonly #heapsByOwner = new Map<string, Session[]>();

  /** The session's owner must not change until it is removed. */
  add(session: Session): void {
    const heap = this.#heapOf(session);
    this.#heapsByOwner.set(session.owner, heap);
    sift(heap, session, heap.length);
  }

  remove(session: Session): void {
    const heap = this.#heapOf(session);
    const last = heap.pop();
    if (last !== undefined && last !== session) sift(heap, last, session.heapIndex);
    if (heap.length === 0) this.#heapsByOwner.delete(session.owner);
  }

  /** Must be called after `lastUsedMs` has changed. */
  update(session: Session): void {
    sift(this.#heapOf(session), session, session.heapIndex);
  }

  /** Returns the longest-idle session among the owners that have at least `sessionsMin` sessions. */
  idlest(sessionsMin = 1): Session | undefined {
    let idlest: Session | undefined;
    for (const heap of this.#heapsByOwner.values())
      if (heap.length >= sessionsMin && isIdler(heap[0], idlest)) idlest = heap[0];
    return idlest;
  }

  idlestOfLargestOwner(): Session | undefined {
    let sessionsMax = 0;
    for (const heap of this.#heapsByOwner.values()) sessionsMax = Math.max(sessionsMax, heap.length);
    return this.idlest(sessionsMax);
  }

  #heapOf({ owner }: Session): Session[] {
    return this.#heapsByOwner.get(owner) ?? [];
  }
}

/** A missing session sorts last. */
function isIdler(a: Evictable | undefined, b: Evictable | undefined): boolean {
  if (a === undefined || b === undefined) return a !== undefined;
  return a.lastUsedMs === b.lastUsedMs ? a.id < b.id : a.lastUsedMs < b.lastUsedMs;
}

/** Puts `session` into the vacant position `index`, or as far above or below it as the order requires. */
function sift(heap: Evictable[], session: Evictable, index: number): void {
  let vacant = index;
  while (vacant > 0) {
    const parent = heap[(vacant - 1) >> 1];
    if (parent === undefined || isIdler(parent, session)) break;
    vacant = move(heap, parent, vacant);
  }
  for (;;) {
    const left = 2 * vacant + 1;
    const child = heap[isIdler(heap[left + 1], heap[left]) ? left + 1 : left];
    if (child === undefined || isIdler(session, child)) break;
    vacant = move(heap, child, vacant);
  }
  move(heap, session, vacant);
}

/** Returns the position that the session has vacated. */
function move(heap: Evictable[], session: Evictable, index: number): number {
  const vacated = session.heapIndex;
  heap[index] = session;
  session.heapIndex = index;
  return vacated;
}
