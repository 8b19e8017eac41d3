import type { ClusterView } from '../server/feed/types.ts';
import type { FeedRefusal } from './model/disconnection.ts';
import { isNewIncarnation, recordIncarnation, UNKNOWN_INCARNATION } from './model/incarnation.ts';
import { connectToFeed } from './view/connection.ts';
import { showDataLink } from './view/data-link.ts';
import { createElectionDiagram } from './view/election-diagram.ts';
import { requireElement } from './view/elements.ts';
import { showKeyMetrics } from './view/key-metrics.ts';
import { createNodeTable } from './view/node-table.ts';
import { pulseIndicator, showDisconnected, showSummary } from './view/summary.ts';
import { createTimeline } from './view/timeline.ts';
import { createTraceDiagram } from './view/trace-diagram.ts';

/**
 * Entry point of the live page, which shows the whole cluster using the feed of the node that served it.
 *
 *   GET /events ─▶ connection ─▶ view ─┬─▶ summary, key metrics   cluster health, commit index and term
 *                                      ├─▶ node table
 *                                      ├─▶ timeline               incidents and charts of the last ten minutes
 *                                      ├─▶ trace diagram          the path of one write
 *                                      └─▶ election diagram       the messages of the last election
 *
 * `model/` turns cluster views into text and numbers and does not touch the DOM; `view/` renders them.
 */

const timeline = createTimeline();
const renderers = [
  showSummary,
  showDataLink,
  showKeyMetrics,
  createNodeTable(requireElement('table')),
  timeline.show,
  createTraceDiagram(),
  createElectionDiagram(),
];
let lastView: ClusterView | null = null;
let incarnation = UNKNOWN_INCARNATION;
let isDisconnected = false;
let lastRefusal: FeedRefusal | null = null;
let isFramePending = false;

/**
 * Renders on the next animation frame. A hidden tab gets no frames, so it does no rendering until it is visible again.
 */
function scheduleRender(): void {
  if (!isFramePending) requestAnimationFrame(renderPage);
  isFramePending = true;
}

function renderPage(): void {
  isFramePending = false;
  if (isDisconnected) showDisconnected(lastView, lastRefusal);
  else if (lastView !== null) for (const renderSection of renderers) renderSection(lastView);
}

connectToFeed(
  (view) => {
    const isReplaced = isNewIncarnation(incarnation, view);
    incarnation = recordIncarnation(isReplaced ? UNKNOWN_INCARNATION : incarnation, view);
    // Every section holds some of the previous cluster's past, and the feed sends the new one's only to a new watcher.
    if (isReplaced) return location.reload();
    isDisconnected = false;
    lastView = view;
    timeline.record(view);
    pulseIndicator();
    scheduleRender();
  },
  (refusal) => {
    isDisconnected = true;
    lastRefusal = refusal;
    if (refusal?.isDenied) lastView = null;
    scheduleRender();
  },
);
