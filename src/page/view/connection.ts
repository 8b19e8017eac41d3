import type { ClusterView } from '../../server/feed/types.ts';
import type { FeedRefusal } from '../model/disconnection.ts';

/**
 * Connects to the event feed of the node that served the page. `EventSource` reconnects automatically, but not after an
 * HTTP error (such as from a node that is starting) or when the connection hangs, so this module handles all
 * reconnection itself.
 */

/** Reconnect if no view arrives for this long. Views normally arrive once per second. */
const FEED_IDLE_TIMEOUT_MS = 3_500;
const RECONNECT_DELAY_MS = 1_000;
const FEED_PATH = 'events';

/** @param onDisconnected called after each failure, with the node's refusal, or null if it did not respond */
export function connectToFeed(
  onView: (view: ClusterView) => void,
  onDisconnected: (refusal: FeedRefusal | null) => void,
): void {
  const source = new EventSource(FEED_PATH);
  const fail = async () => {
    // After a network error, the source is still trying to connect.
    const wasRefused = source.readyState === EventSource.CLOSED;
    source.close();
    clearTimeout(watchdog);
    retryAfter(wasRefused ? await fetchRefusal() : null);
  };
  // While the node refuses, only `fetchRefusal` asks, so that a retry costs one request and one failed login.
  const retryAfter = (refusal: FeedRefusal | null) => {
    onDisconnected(refusal);
    setTimeout(async () => {
      const nextRefusal = refusal && (await fetchRefusal());
      if (nextRefusal === null) connectToFeed(onView, onDisconnected);
      else retryAfter(nextRefusal);
    }, RECONNECT_DELAY_MS);
  };
  let watchdog = setTimeout(fail, FEED_IDLE_TIMEOUT_MS);
  source.addEventListener('error', fail);
  source.addEventListener('cluster', ({ data }) => {
    clearTimeout(watchdog);
    watchdog = setTimeout(fail, FEED_IDLE_TIMEOUT_MS);
    onView(JSON.parse(data));
  });
}

/** Repeats the request, because `EventSource` shows neither the status nor the body of a response. */
async function fetchRefusal(): Promise<FeedRefusal | null> {
  try {
    // `fetch` rejects a URL with credentials, which a relative one inherits from the page's address.
    const url = new URL(FEED_PATH, location.origin + location.pathname);
    const response = await fetch(url, { signal: AbortSignal.timeout(FEED_IDLE_TIMEOUT_MS) });
    if (response.ok) await response.body?.cancel();
    const { error, remedy } = response.ok ? {} : await response.json().catch(() => ({}));
    const isDenied = response.status === 401 || response.status === 403;
    if (typeof error === 'string') return { isDenied, error, remedy: typeof remedy === 'string' ? remedy : '' };
    return isDenied ? { isDenied, error: 'access is denied', remedy: '' } : null;
  } catch {
    return null;
  }
}
