import type { IncomingMessage, ServerResponse } from 'node:http';
import type { ClusterFeed } from '../feed/feed.ts';
import type { ClusterView } from '../feed/types.ts';
import { errorResponse, send } from './answers.ts';

/**
 * `GET /events`: the cluster as a whole, as server-sent events named `cluster`. One comes at the start, one each
 * second, and one as soon as the leader, the term or a link changes. `server/feed/types.ts` describes their data.
 */

/** A reader that takes nothing for about ten seconds is closed. Its program connects again when it runs again. */
const SKIPPED_EVENTS_MAX = 10;
/** A browser waits for so long before it connects again. */
const RETRY_MS = 1000;

const TOO_MANY_WATCHERS = errorResponse(
  503,
  'too many watch the cluster through this node',
  'Watch it through another node.',
);

export function createEventsHandler(
  feed: Pick<ClusterFeed, 'watch'>,
): (request: IncomingMessage, response: ServerResponse) => void {
  /** All watchers get the same view, so it is made text once. */
  let lastView: ClusterView | null = null;
  let text = '';
  return (request, response) => {
    let skipped = 0;
    const unwatch = feed.watch((view) => {
      // What a slow reader has not taken yet is not buffered: the next event says all again.
      skipped = response.writableLength === 0 ? 0 : skipped + 1;
      if (view !== lastView) text = `event: cluster\ndata: ${JSON.stringify(view)}\n\n`;
      lastView = view;
      if (skipped === 0) response.write(text);
      else if (skipped > SKIPPED_EVENTS_MAX) response.destroy();
    });
    if (unwatch === null) {
      send(request, response, TOO_MANY_WATCHERS);
      return;
    }
    response.once('close', unwatch);
    // The second header tells nginx not to hold events back until its buffer is full.
    response.writeHead(200, { 'content-type': 'text/event-stream; charset=utf-8', 'x-accel-buffering': 'no' });
    response.write(`retry: ${RETRY_MS}\n\n`);
  };
}
