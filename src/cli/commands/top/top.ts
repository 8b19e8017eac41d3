import type { ClusterView } from '../../../server/feed/types.ts';
import { loadOperatorAccess } from '../../admin/admin-client.ts';
import { type ConfigOptions, loadClientConfig } from '../../admin/client-config.ts';
import { type FeedEvent, subscribeToFeed } from '../../admin/feed-client.ts';
import { allFailedError, type FailedNode } from '../../admin/node-failure.ts';
import { canRedraw, widthOf } from '../../terminal/capabilities.ts';
import { print } from '../../terminal/output.ts';
import { onFirstInterruption } from '../../terminal/signals.ts';
import { addSamples, NO_SAMPLES } from './metrics.ts';
import { renderScreen, type ScreenState, UNLIMITED_SIZE } from './screen.ts';
import { openTerminal } from './terminal.ts';

/**
 * `raftkv top`: a live view of the cluster, redrawn whenever a node sends an update. On a terminal it runs full screen
 * until `q` is pressed. With `--once`, redirected output or TERM=dumb, it prints one table after about a second.
 */
export interface TopOptions extends ConfigOptions {
  readonly once: boolean;
}

/** @throws RaftkvError PEER_UNREACHABLE, ACCESS_REFUSED */
export async function topCommand({ once, ...options }: TopOptions): Promise<void> {
  const config = await loadClientConfig(options);
  const access = await loadOperatorAccess(config);
  const subscribe = (signal: AbortSignal) => subscribeToFeed(access, config.nodes, signal);
  const isInteractive = process.stdin.isTTY === true && canRedraw(process.stdout);
  if (once || !isInteractive) await printTable(subscribe);
  else await showScreen(subscribe);
}

type Subscribe = (signal: AbortSignal) => AsyncIterable<FeedEvent>;

/** Views contain cumulative counters, so computing rates takes two views about a second apart. */
const RATE_INTERVAL_MS = 900;

async function printTable(subscribe: Subscribe): Promise<void> {
  const stop = new AbortController();
  const failures: FailedNode[] = [];
  let samples = NO_SAMPLES;
  let firstAtMs: number | null = null;
  try {
    for await (const event of subscribe(stop.signal)) {
      if (event.kind === 'lost') {
        failures.push(event);
        firstAtMs = null;
        if (!event.hasUntriedNodes) throw allFailedError(failures);
        continue;
      }
      failures.length = 0;
      samples = addSamples(samples, event.view);
      firstAtMs ??= event.view.atMs;
      if (event.view.atMs - firstAtMs < RATE_INTERVAL_MS) continue;
      const size = { ...UNLIMITED_SIZE, columns: widthOf(process.stdout) };
      const lines = renderScreen({ view: event.view, samples, selectedId: null, feedError: '' }, size);
      print(`${lines.map(({ text }) => text).join('\n')}\n`);
      return;
    }
  } finally {
    stop.abort();
  }
}

async function showScreen(subscribe: Subscribe): Promise<void> {
  const stop = new AbortController();
  const end = () => stop.abort();
  let state: ScreenState | null = null;
  let feedError = 'Waiting for a node to respond.';
  const draw = () => {
    const waiting = [{ text: feedError, tone: 'plain' }] as const;
    terminal.draw(state === null ? waiting : renderScreen({ ...state, feedError }, terminal.size));
  };
  const onKey = (name: string) => {
    if (name === 'q' || name === 'ctrl-c') end();
    if (state === null) return;
    state = { ...state, selectedId: moveSelection(name, state) };
    draw();
  };
  const terminal = openTerminal(process.stdin, process.stdout, onKey, draw);
  const unwatch = onFirstInterruption(end);
  try {
    draw();
    for await (const event of subscribe(stop.signal)) {
      feedError = describeFeedError(event);
      if (event.kind === 'view') state = applyViewToScreenState(state, event.view);
      draw();
    }
  } finally {
    terminal.close();
    unwatch();
  }
}

function applyViewToScreenState(state: ScreenState | null, view: ClusterView): ScreenState {
  const samples = addSamples(state?.samples ?? NO_SAMPLES, view);
  return { view, samples, selectedId: state?.selectedId ?? view.seenBy, feedError: '' };
}

function describeFeedError(event: FeedEvent): string {
  if (event.kind === 'view') return '';
  const next = event.hasUntriedNodes ? 'Trying the next node.' : 'No other node is responding either. Retrying.';
  return `Node ${event.node.id} is not responding: ${event.failure.message}. ${next}`;
}

/** Returns the id of the selected node after a key press. Up and down (or k and j) move; other keys do nothing. */
export function moveSelection(
  key: string,
  { view, selectedId }: Pick<ScreenState, 'view' | 'selectedId'>,
): number | null {
  const step = { up: -1, k: -1, down: 1, j: 1 }[key] ?? 0;
  const position = view.nodes.findIndex(({ id }) => id === selectedId) + step;
  return view.nodes[Math.min(Math.max(position, 0), view.nodes.length - 1)]?.id ?? null;
}
