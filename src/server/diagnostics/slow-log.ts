import type { SlowCause } from './delay-history.ts';

export interface SlowRequest {
  /** When the request ended, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** From its arrival until its reply. After a stall, this assumes that it arrived when the stall began. */
  readonly durationMs: number;
  readonly cause: SlowCause;
  /** The equivalent command of the memcached text protocol. */
  readonly command: string;
  /** The first key or the prefix, with one character per byte. Empty if the command has none. */
  readonly key: string;
  readonly isKeyTruncated: boolean;
  /** Null if the node has no `authFile`. */
  readonly user: string | null;
  /** The remote address and port. Empty if the connection was reset before they were looked up. */
  readonly client: string;
  /** `completed`, `disconnected` if the client did not wait for the reply, or the failure, such as `timeout`. */
  readonly outcome: string;
}

export interface SlowLogEntry extends SlowRequest {
  /** How many slow requests of one connection, with the same cause and in the same second, this is the slowest of. */
  readonly count: number;
}

/** Bounds the log's memory and the response of `GET /slowlog`. */
export const ENTRIES_MAX = 200;
/** One incident delays thousands of requests at once, and must not push out all earlier incidents. */
export const ENTRIES_PER_SECOND_MAX = 10;

interface Group {
  readonly connectionId: number;
  slowest: SlowRequest;
  count: number;
}

/** A bounded list of a node's slowest recent requests. */
export class SlowLog {
  readonly #earlier: Group[] = [];
  /** The groups of the second that began at `#secondStartMs`. */
  #current: Group[] = [];
  #secondStartMs = Number.NEGATIVE_INFINITY;
  /** The group of the last request, if it was kept. */
  #lastGroup: Group | undefined;

  /** @param describe called only if the request is kept, so that most requests of an incident cost little */
  add(nowMs: number, connectionId: number, cause: SlowCause, durationMs: number, describe: () => SlowRequest): void {
    if (nowMs - this.#secondStartMs >= 1000) this.#beginSecond(nowMs);
    const current = this.#current;
    const group = current.find((each) => each.connectionId === connectionId && each.slowest.cause === cause);
    this.#lastGroup = group;
    if (group !== undefined) {
      group.count++;
      if (durationMs > group.slowest.durationMs) group.slowest = describe();
      return;
    }
    const index = current.length < ENTRIES_PER_SECOND_MAX ? current.length : indexOfFastest(current);
    if (durationMs > (current[index]?.slowest.durationMs ?? -1)) {
      this.#lastGroup = { connectionId, slowest: describe(), count: 1 };
      current[index] = this.#lastGroup;
    }
  }

  /** Adds a request with the same connection, cause and times as the last one. */
  repeatLast(): void {
    if (this.#lastGroup !== undefined) this.#lastGroup.count++;
  }

  /** Oldest first. */
  entries(): SlowLogEntry[] {
    const entries = [...this.#earlier, ...this.#current].map(({ slowest, count }) => ({ ...slowest, count }));
    return entries.sort((a, b) => a.atMs - b.atMs);
  }

  /** Evicts only from the older half, so that the log holds both the newest entries and the slowest earlier ones. */
  #beginSecond(nowMs: number): void {
    const earlier = this.#earlier;
    earlier.push(...this.#current);
    while (earlier.length > ENTRIES_MAX - ENTRIES_PER_SECOND_MAX) {
      earlier.splice(indexOfFastest(earlier.slice(0, ENTRIES_MAX / 2)), 1);
    }
    this.#current = [];
    this.#secondStartMs = nowMs;
  }
}

function indexOfFastest(groups: readonly Group[]): number {
  const durations = groups.map(({ slowest }) => slowest.durationMs);
  return durations.indexOf(Math.min(...durations));
}
