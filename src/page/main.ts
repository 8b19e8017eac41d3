import type { ClusterView } from '../server/feed/types.ts';
import { connectToFeed } from './view/connection.ts';
import { createElectionDiagram } from './view/election-diagram.ts';
import { requireElement } from './view/elements.ts';
import { showKeyMetrics } from './view/key-metrics.ts';
import { createNodeTable } from './view/node-table.ts';
import { pulseIndicator, showDisconnected, showSummary } from './view/summary.ts';
import { createTimeline } from './view/timeline.ts';
import { createTraceDiagram } from './view/trace-diagram.ts';

/**
 * The live page of a node: the cluster as a whole, as the feed of the node tells it.
 *
 *   GET /events ─▶ connection ─▶ view ─┬─▶ summary, figures   the state in words, and two numbers
 *                                      ├─▶ journey diagram    the way of one write
 *                                      ├─▶ election diagram   who asked whom, and who voted
 *                                      ├─▶ times              the last ten minutes
 *                                      └─▶ node table
 *
 * `model/` turns views into text and numbers and knows no document; `view/` puts them on the page.
 */

const timeline = createTimeline();
const renderers = [
  showSummary,
  showKeyMetrics,
  createTraceDiagram(),
  createElectionDiagram(),
  timeline.show,
  createNodeTable(requireElement('table')),
];
let lastView: ClusterView | null = null;
let isDisconnected = false;
let isFramePending = false;

/** A hidden page gets no frame, so it draws nothing until it is visible again. */
function scheduleRender(): void {
  if (!isFramePending) requestAnimationFrame(show);
  isFramePending = true;
}

function show(): void {
  isFramePending = false;
  if (isDisconnected) showDisconnected(lastView);
  else if (lastView !== null) for (const renderSection of renderers) renderSection(lastView);
}

connectToFeed(
  (view) => {
    isDisconnected = false;
    lastView = view;
    timeline.record(view);
    pulseIndicator();
    scheduleRender();
  },
  () => {
    isDisconnected = true;
    scheduleRender();
  },
);
