import type { ClusterView } from '../../server/feed/types.ts';

/**
 * Connects to the event feed of the node that served the page. `EventSource` reconnects automatically, but not after an
 * HTTP error (such as from a node that is starting) or when the connection hangs, so this module handles all
 * reconnection itself.
 */

/** Reconnect if no view arrives for this long. Views normally arrive once per second. */
const FEED_IDLE_TIMEOUT_MS = 3_500;
const RECONNECT_DELAY_MS = 1_000;

/** @param onDisconnected called when the node cannot be reached or stops responding, once per outage */
export function connectToFeed(onView: (view: ClusterView) => void, onDisconnected: () => void): void {
  let isDisconnected = false;
  const open = () => {
    const source = new EventSource('events');
    const fail = () => {
      source.close();
      clearTimeout(watchdog);
      if (!isDisconnected) onDisconnected();
      isDisconnected = true;
      setTimeout(open, RECONNECT_DELAY_MS);
    };
    let watchdog = setTimeout(fail, FEED_IDLE_TIMEOUT_MS);
    source.addEventListener('error', fail);
    source.addEventListener('cluster', ({ data }) => {
      clearTimeout(watchdog);
      watchdog = setTimeout(fail, FEED_IDLE_TIMEOUT_MS);
      isDisconnected = false;
      onView(JSON.parse(data));
    });
  };
  open();
}
