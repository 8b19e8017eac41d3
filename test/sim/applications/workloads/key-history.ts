import { reasonOf } from '../../../../src/base/errors.ts';
import type { Application } from '../application.ts';

/** Checks one application's calls on a key against a model. Calls that promise to have had no effect are left out. */

/** The result of a call that its bound has stopped. The calls after it must proceed as if it had not been made. */
export const REFUSED = 'refused';
export const asRefusal = (error: unknown) => (reasonOf(error) === 'OUT_OF_BOUNDS' ? REFUSED : Promise.reject(error));

export interface KeyCall<State> {
  readonly name: string;
  readonly isRead: boolean;
  /** The call ended in `OUTCOME_UNKNOWN`. */
  readonly isInDoubt: boolean;
  readonly result: unknown;
  /** Returns the next state and the result. */
  readonly model: (state: State) => readonly [State, unknown];
}

/**
 * Returns the states that the key may be in afterwards, or null if a write may still take effect.
 * @param calls in the promised order, all made since `startMs`. A final read must have waited for the aborted ones.
 */
export function checkKeyHistory<State>(
  app: Application,
  key: string,
  initial: readonly State[],
  calls: readonly KeyCall<State>[],
  startMs: number,
): readonly State[] | null {
  const isCalm = app.isCalmSince(startMs);
  const check = (call: KeyCall<State>, states: readonly State[]) =>
    app.check(
      'order',
      states.some((state) => fits(call, state)),
      () => {
        const expected = distinct(states.map((state) => `${call.model(state)[1]}`)).join(' or ');
        const order = calls.map(({ name, isInDoubt }) => (isInDoubt ? `${name}?` : name)).join(', ');
        const place = `call ${calls.indexOf(call) + 1} (${call.name}) on ${key}`;
        return `${place} returned ${call.result}, not ${expected}, in [${order}] from ${JSON.stringify(initial)}`;
      },
    );
  // "A `get` that is resent after a failover or reconnect may see later writes."
  const statesByResentRead = new Map<KeyCall<State>, State[]>();
  let states = initial;
  for (const call of calls) {
    const apply = (state: State) => call.model(state)[0];
    if (call.isInDoubt) {
      if (mayTakeEffectLate(app, startMs)) return null;
      states = distinct([...states, ...states.map(apply)]);
    } else if (call.isRead && !isCalm) {
      statesByResentRead.set(call, []);
    } else {
      check(call, states);
      states = distinct(states.filter((state) => fits(call, state)).map(apply));
    }
    for (const visible of statesByResentRead.values()) visible.push(...states);
  }
  for (const [call, visible] of statesByResentRead) check(call, visible);
  return states;
}

/**
 * A write that was aborted, or whose session has ended, takes effect in its place or never. Later calls can overtake it
 * only if it has timed out, or if the client was closed or had no session.
 */
function mayTakeEffectLate(app: Application, startMs: number): boolean {
  const mayHaveTimedOut = Math.ceil(app.nowMs - startMs) >= app.timeoutMs;
  return mayHaveTimedOut || app.endedAtMs !== null || app.disturbedMs(0, ['denied', 'full']) > 0;
}

const fits = <State>({ model, result }: KeyCall<State>, state: State) => model(state)[1] === result;

const distinct = <Value>(values: readonly Value[]) => [
  ...new Map(values.map((value) => [JSON.stringify(value), value])).values(),
];
