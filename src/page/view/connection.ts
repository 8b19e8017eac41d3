import type { ClusterView } from '../../server/feed/types.ts';

/**
 * The feed of the node that served the page. A browser would connect again by itself, but not after an HTTP error, such
 * as that of a node which starts, and not if the connection hangs. So this does it for all cases.
 */

/** A view comes each second. */
const SILENT_MS_MAX = 3_500;
const RETRY_MS = 1_000;

/** @param onDisconnected the node has not answered, or answers no more. Called once until the next view */
export function connectToFeed(onView: (view: ClusterView) => void, onDisconnected: () => void): void {
  let isDisconnected = false;
  const open = () => {
    const source = new EventSource('events');
    const fail = () => {
      source.close();
      clearTimeout(watchdog);
      if (!isDisconnected) onDisconnected();
      isDisconnected = true;
      setTimeout(open, RETRY_MS);
    };
    let watchdog = setTimeout(fail, SILENT_MS_MAX);
    source.addEventListener('error', fail);
    source.addEventListener('cluster', ({ data }) => {
      clearTimeout(watchdog);
      watchdog = setTimeout(fail, SILENT_MS_MAX);
      isDisconnected = false;
      onView(JSON.parse(data));
    });
  };
  open();
}
