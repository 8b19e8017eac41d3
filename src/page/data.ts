import { h, render } from 'preact';
import { App } from './explorer/app.tsx';
import { requireElement } from './view/elements.ts';

/**
 * Entry point of the data page, an ordinary client of the HTTP port that serves it.
 *
 *   URL fragment ─▶ route ─▶ poll GET /items, GET /locks ─▶ key list, item pane, lock table
 *   item form ─▶ draft ─▶ change ─▶ POST /transactions, conditional and with a request ID ─▶ notice, undo
 *
 * `store/` has the requests and conversions, and does not touch the DOM; `explorer/` has the Preact components.
 */
render(h(App, null), requireElement('app'));
