import { h, render } from 'preact';
import { App } from './explorer/app.tsx';
import { watchButtons } from './explorer/button.tsx';
import { watchClicks } from './explorer/clicks.ts';
import { requireElement } from './view/elements.ts';

/**
 * Entry point of the data page, an ordinary client of the HTTP port that serves it.
 *
 *   URL fragment ─▶ route ─▶ poll GET /items, GET /locks ─▶ key list, item pane, lock table
 *   typing, clicks, responses ─▶ state machine ─▶ POST /transactions, and what the page says
 *
 * `store/` has the requests and conversions, and `editing/` the state machine. Neither touches the DOM. `editor/` sets
 * up CodeMirror, and `explorer/` has the Preact components.
 */
render(h(App, null), requireElement('app'));
watchClicks();
watchButtons();
