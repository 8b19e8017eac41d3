import { useEffect, useState } from 'preact/hooks';
import { describeFailure, HttpError, sleep } from '../store/http.ts';

/** Keeps what is on screen current. An event stream would send every value under a prefix, and miss TTL changes. */

export interface Polled<T> {
  readonly state: 'loading' | 'live' | 'stale' | 'denied' | 'loggedOut' | 'wrongCluster';
  readonly why?: string;
  /** When the last read failed. */
  readonly failedAtMs?: number;
  readonly last?: { readonly data: T; readonly atMs: number; readonly isPartial?: true };
}

/** The node has refused the read, so its data is no longer shown. */
export const isRefused = (state: Polled<unknown>['state']): boolean => state === 'denied' || state === 'loggedOut';

type Read<T> = (signal: AbortSignal, previous: T | undefined, onProgress: (partial: T) => void) => Promise<T>;

const INTERVAL_MS_MIN = 1000;
const INTERVAL_MS_MAX = 30_000;
/** Searching and listing locks scan all keys, so a slow read is repeated less often. */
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
    void poll(read, polling.signal, (update) => {
      if (polling.signal.aborted) return;
      setStored((old) => {
        if (old.target !== target || isRefused(update.state)) return { ...update, target };
        // A complete result stays on screen until the next one is complete too.
        return update.last?.isPartial && old.last && !old.last.isPartial ? old : { ...old, ...update };
      });
    });
    return () => polling.abort();
  }, [target, revision]);
  return stored.target === target ? stored : { state: 'loading' };
}

async function poll<T>(read: Read<T>, signal: AbortSignal, report: (update: Polled<T>) => void) {
  let data: T | undefined;
  let lastReadMs = 0;
  let why = OVERDUE;
  while (!signal.aborted) {
    const startMs = performance.now();
    const startTimer = () => setTimeout(() => report({ state: 'stale', why }), OVERDUE_MS + lastReadMs);
    let overdue = startTimer();
    let idleMs = 0;
    try {
      data = await read(signal, data, (partial) => {
        clearTimeout(overdue);
        overdue = startTimer();
        report({ state: 'loading', last: { data: partial, atMs: Date.now(), isPartial: true } });
      });
      const readMs = performance.now() - startMs;
      // One slow read is more likely an election than a large scan.
      idleMs = Math.min(readMs, lastReadMs) * IDLE_TIME_RATIO;
      lastReadMs = readMs;
      why = OVERDUE;
      report({ state: 'live', last: { data, atMs: Date.now() } });
    } catch (error) {
      why = describeFailure(error);
      const state = stateAfter(error);
      report({ state, why, failedAtMs: Date.now() });
      // Repeating a denied request would fill the node's log, or prompt for the password every second.
      if (isRefused(state)) return;
    } finally {
      clearTimeout(overdue);
    }
    await sleep(Math.min(Math.max(idleMs, INTERVAL_MS_MIN), INTERVAL_MS_MAX), signal);
    // A hidden tab gets no animation frames, so it stops polling here.
    await new Promise(requestAnimationFrame);
  }
}

function stateAfter(error: unknown): Polled<unknown>['state'] {
  if (!(error instanceof HttpError)) return 'stale';
  if (error.reason === 'WRONG_CLUSTER') return 'wrongCluster';
  if (error.status === 401) return 'loggedOut';
  return error.status === 403 ? 'denied' : 'stale';
}
