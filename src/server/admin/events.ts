import type { IncomingMessage, ServerResponse } from 'node:http';
import type { ClusterFeed } from '../feed/feed.ts';
import type { ClusterView } from '../feed/types.ts';
import { errorResponse, sendResponse } from './responses.ts';

/**
 * `GET /events`: streams views of the whole cluster as server-sent events named `cluster`. An event is sent on connect,
 * once per second, and whenever the leader, the term or a peer connection changes. `server/feed/types.ts` describes the
 * event data.
 */

/**
 * A client is disconnected after this many consecutive skipped events (about ten seconds without reading). It can
 * reconnect when it resumes.
 */
const SKIPPED_EVENTS_MAX = 10;
/** How long a browser waits before reconnecting. */
const BROWSER_RECONNECT_DELAY_MS = 1000;

const TOO_MANY_WATCHERS = errorResponse(
  503,
  'too many clients are watching the cluster through this node',
  'Try another node.',
);

export function createEventsHandler(
  feed: Pick<ClusterFeed, 'watch'>,
): (request: IncomingMessage, response: ServerResponse) => void {
  /** All watchers receive the same view object, so it is serialized only once. */
  let lastView: ClusterView | null = null;
  let text = '';
  return (_, response) => {
    let skipped = 0;
    const unwatch = feed.watch((view) => {
      // Skip events for a slow client instead of buffering them. Each event is a complete view, so the next one makes
      // up for it.
      skipped = response.writableLength === 0 ? 0 : skipped + 1;
      if (view !== lastView) text = `event: cluster\ndata: ${JSON.stringify(view)}\n\n`;
      lastView = view;
      if (skipped === 0) response.write(text);
      else if (skipped > SKIPPED_EVENTS_MAX) response.destroy();
    });
    if (unwatch === null) {
      sendResponse(response, TOO_MANY_WATCHERS);
      return;
    }
    response.once('close', unwatch);
    // `x-accel-buffering` stops nginx from holding events back until its buffer is full.
    response.writeHead(200, { 'content-type': 'text/event-stream; charset=utf-8', 'x-accel-buffering': 'no' });
    response.write(`retry: ${BROWSER_RECONNECT_DELAY_MS}\n\n`);
  };
}
