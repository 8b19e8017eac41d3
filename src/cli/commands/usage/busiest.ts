/**
 * Finds the most frequent names in a stream, in bounded memory. This is the Space-Saving algorithm, with evictions in
 * batches. Counts are exact until the first eviction. After it they are lower bounds, but no name with more than
 * 2 / `namesMax` of all requests is lost.
 */

export interface RequestCounts {
  /** A latin1 string (one character per byte). */
  readonly name: string;
  reads: number;
  writes: number;
  writtenBytes: number;
}

/** One sampled request. */
export type Request = { readonly kind: 'read' } | { readonly kind: 'write'; readonly bytes: number };

interface Entry extends RequestCounts {
  /** An upper bound on the name's requests, including those from before it was last evicted. */
  rank: number;
}

/** Bounds memory, and still finds every name with over 0.01% of the requests. */
const TRACKED_NAMES_MAX = 20_000;

export const totalRequestsOf = ({ reads, writes }: RequestCounts): number => reads + writes;

export function countRequest(counts: RequestCounts, request: Request): void {
  if (request.kind === 'read') counts.reads++;
  else {
    counts.writes++;
    counts.writtenBytes += request.bytes;
  }
}

export class BusiestNamesCounter {
  readonly #entries = new Map<string, Entry>();
  readonly #namesMax: number;
  #evictedRankMax = 0;

  constructor(namesMax = TRACKED_NAMES_MAX) {
    this.#namesMax = namesMax;
  }

  add(name: string, request: Request): void {
    let entry = this.#entries.get(name);
    if (entry === undefined) {
      if (this.#entries.size >= this.#namesMax) this.#evictHalf();
      entry = { name, reads: 0, writes: 0, writtenBytes: 0, rank: this.#evictedRankMax };
      this.#entries.set(name, entry);
    }
    entry.rank++;
    countRequest(entry, request);
  }

  /** Returns all names that are being counted, busiest first. Ties are in name order. */
  list(): RequestCounts[] {
    return [...this.#entries.values()].sort(
      (a, b) => totalRequestsOf(b) - totalRequestsOf(a) || (a.name < b.name ? -1 : 1),
    );
  }

  #evictHalf(): void {
    const evicted = [...this.#entries.values()].sort((a, b) => b.rank - a.rank).slice(this.#namesMax / 2);
    this.#evictedRankMax = evicted[0]?.rank ?? 0;
    for (const { name } of evicted) this.#entries.delete(name);
  }
}
