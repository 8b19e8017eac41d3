/** What requests have read of their sessions, so that saving or renewing one needs no second read. */
import type { Item } from '../client/main.ts';

export interface SessionRead {
  readonly id: string;
  readonly startedAtMs: number;
  /** Null while the read is in flight, if the session is missing, and once its request has saved it. */
  item: Item | null;
}

/** Returns the item as it would be read now, if nobody has written or renewed it since. */
export function itemAsOfNow({ item, startedAtMs }: SessionRead): Item | null {
  if (item === null || item.ttlSeconds === null) return item;
  return { ...item, ttlSeconds: item.ttlSeconds - Math.floor((Date.now() - startedAtMs) / 1000) };
}

/** Covers the requests that are in flight in a busy process. A request whose read was dropped only reads again. */
const READS_MAX = 4096;
/** Bounds the memory to 32 MiB. A typical session has under a kilobyte. */
const VALUE_BYTES_MAX = 8192;

/**
 * The latest read of each session, unless this process has written the session since. `@fastify/session` copies the
 * data that it loads, so only the id connects its save to its read.
 */
export class LatestReads extends Map<string, SessionRead> {
  /** Remembers the read before it is sent, so that a write that overlaps it can discard it. */
  async read(id: string, load: () => Promise<Item | null>): Promise<SessionRead> {
    const read: SessionRead = { id, startedAtMs: Date.now(), item: null };
    this.delete(id);
    if (this.size === READS_MAX) this.delete(this.keys().next().value ?? id);
    this.set(id, read);
    read.item = await load();
    if (read.item === null || read.item.value.length > VALUE_BYTES_MAX) this.delete(id);
    return read;
  }
}
