import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import {
  hasInputEnded,
  hasWaitingRequest,
  INPUT_TRANSITIONS,
  type InputState,
  OUTPUT_TRANSITIONS,
  parsesRequests,
} from '../../../src/server/clients/connection-states.ts';

type Transitions = Readonly<Record<string, Readonly<Record<string, string | undefined>>>>;

const SOURCE = readFileSync(new URL('../../../src/server/clients/connection-states.ts', import.meta.url), 'utf8');

/** Parses the table with this heading from the module's overview. */
function documentedTransitions(heading: string): Transitions {
  const lines = SOURCE.slice(SOURCE.indexOf(` * | ${heading} `)).split('\n');
  const table = lines.slice(0, lines.indexOf(' *')).map((line) =>
    line
      .split('|')
      .slice(1, -1)
      .map((cell) => cell.trim()),
  );
  const [events = [], , ...rows] = table;
  const changesOf = (row: string[]) =>
    row.map((next, i) => [events[i], next]).filter(([, next], i) => i > 0 && next !== '·');
  return Object.fromEntries(rows.map((row) => [row[0], Object.fromEntries(changesOf(row))]));
}

function reachableFrom(transitions: Transitions, start: string): string[] {
  const reached = new Set([start]);
  for (const state of reached) for (const next of Object.values(transitions[state] ?? {})) reached.add(next ?? state);
  return [...reached].sort();
}

describe.each([
  ['input', INPUT_TRANSITIONS as Transitions, 'reading', 'stop', 'stopped'],
  ['output', OUTPUT_TRANSITIONS as Transitions, 'serving', 'close', 'closed'],
])('the %s state machine', (heading, transitions, initial, finalEvent, final) => {
  it('matches its documented table for every state and event', () => {
    expect(transitions).toEqual(documentedTransitions(heading));
  });

  it('can reach every state', () => {
    expect(reachableFrom(transitions, initial)).toEqual(Object.keys(transitions).sort());
  });

  it(`goes from every state to ${final} on ${finalEvent}, and stays there`, () => {
    for (const [state, row] of Object.entries(transitions)) expect(row[finalEvent] ?? state).toBe(final);
    expect(transitions[final]).toEqual({});
  });
});

describe('a half-closed connection', () => {
  const states = Object.keys(INPUT_TRANSITIONS) as InputState[];

  it.each(states)('keeps its waiting request and accepts no more bytes (%s)', (state) => {
    const next = INPUT_TRANSITIONS[state].endOfInput ?? state;
    expect(hasWaitingRequest(next)).toBe(hasWaitingRequest(state));
    expect(parsesRequests(next)).toBe(hasWaitingRequest(state));
    expect((reachableFrom(INPUT_TRANSITIONS, next) as InputState[]).every(hasInputEnded)).toBe(true);
  });
});

it('never takes back a step of a shutdown', () => {
  const order = ['serving', 'draining', 'refusing', 'closing', 'lingering', 'closed'];
  for (const [state, row] of Object.entries(OUTPUT_TRANSITIONS)) {
    for (const next of Object.values(row)) expect(order.indexOf(next)).toBeGreaterThan(order.indexOf(state));
  }
});
