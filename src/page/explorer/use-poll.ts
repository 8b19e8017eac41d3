import { useEffect, useState } from 'preact/hooks';
import { describeFailure, HttpError, sleep } from '../store/http.ts';

/** Keeps what is on screen current. An event stream would send every value under a prefix, and miss TTL changes. */

export interface Polled<T> {
  readonly state: 'loading' | 'live' | 'stale' | 'denied' | 'invalid';
  readonly why?: string;
  readonly last?: { readonly data: T; readonly atMs: number; readonly revision: number };
}

type Read<T> = (signal: AbortSignal, previous?: T) => Promise<T>;

const INTERVAL_MS_MIN = 1000;
const INTERVAL_MS_MAX = 30_000;
/** Listing locks scans all keys, so a slow read is repeated less often. */
const IDLE_TIME_RATIO = 10;
/** A node without a majority holds a read until it times out. The data must not look current for that long. */
const OVERDUE_MS = 3000;
const OVERDUE = 'The node is slow to respond. It may be unable to reach a majority of the cluster.';

/**
 * @param target identifies what `read` reads. A new target discards the data
 * @param revision a new revision reads again at once
 */
export function usePoll<T>(target: string, revision: number, read: Read<T>): Polled<T> {
  const [stored, setStored] = useState<Polled<T> & { target: string }>({ target, state: 'loading' });
  useEffect(() => {
    const polling = new AbortController();
    void poll(read, revision, polling.signal, (update) => {
      if (polling.signal.aborted) return;
      setStored((old) => ({ ...(update.state === 'stale' && old.target === target && old), ...update, target }));
    });
    return () => polling.abort();
  }, [target, revision]);
  return stored.target === target ? stored : { state: 'loading' };
}

async function poll<T>(read: Read<T>, revision: number, signal: AbortSignal, report: (update: Polled<T>) => void) {
  let data: T | undefined;
  let lastReadMs = 0;
  let why = OVERDUE;
  while (!signal.aborted) {
    const startMs = performance.now();
    const overdue = setTimeout(() => report({ state: 'stale', why }), OVERDUE_MS + lastReadMs);
    let idleMs = 0;
    try {
      data = await read(signal, data);
      const readMs = performance.now() - startMs;
      // One slow read is more likely an election than a large scan.
      idleMs = Math.min(readMs, lastReadMs) * IDLE_TIME_RATIO;
      lastReadMs = readMs;
      why = OVERDUE;
      report({ state: 'live', last: { data, atMs: Date.now(), revision } });
    } catch (error) {
      why = describeFailure(error);
      const state = stateAfter(error);
      report({ state, why });
      // Repeating a denied request would fill the node's log, or prompt for the password every second.
      if (state !== 'stale') return;
    } finally {
      clearTimeout(overdue);
    }
    await sleep(Math.min(Math.max(idleMs, INTERVAL_MS_MIN), INTERVAL_MS_MAX), signal);
    // A hidden tab gets no animation frames, so it stops polling here.
    await new Promise(requestAnimationFrame);
  }
}

function stateAfter(error: unknown): 'stale' | 'denied' | 'invalid' {
  if (!(error instanceof HttpError) || error.status >= 500) return 'stale';
  return error.status === 401 || error.status === 403 ? 'denied' : 'invalid';
}
