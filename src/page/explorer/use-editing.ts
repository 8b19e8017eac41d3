import { useMemo, useState } from 'preact/hooks';
import { type Event, INITIAL_STATE, type Request, type State } from '../editing/state.ts';
import { step } from '../editing/step.ts';
import { commit } from '../store/commit.ts';
import type { Send } from '../store/http.ts';
import { readItem } from '../store/reads.ts';

/** Connects the editing state machine to the clock, the network and the screen. */

export type Dispatch = (event: Event) => void;

/** A write does not depend on the read before it, so it need not wait for the node's own timeout. */
const READ_MS_MAX = 10_000;

export function useEditing(send: Send) {
  const [state, setState] = useState(INITIAL_STATE);
  return { state, ...useMemo(() => startMachine(send, setState), []) };
}

function startMachine(send: Send, render: (state: State) => void) {
  let state = INITIAL_STATE;
  let committing: AbortController | undefined;

  function dispatch(event: Event): void {
    const next = step(state, event, Date.now());
    state = next.state;
    render(state);
    if (next.request) void perform(next.request).then(dispatch);
  }

  async function perform(request: Request): Promise<Event> {
    if (request.kind === 'read') {
      const reading = readItem(send, request.key, AbortSignal.timeout(READ_MS_MAX), request.known);
      return { kind: 'read', item: await reading.catch(() => undefined) };
    }
    committing = new AbortController();
    const onRetry = (why: string) => dispatch({ kind: 'resending', why });
    return { kind: 'outcome', outcome: await commit(send, request.operations, committing.signal, onRetry) };
  }

  return { dispatch, stopWaiting: () => committing?.abort() };
}
