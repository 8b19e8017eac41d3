/** What the tables in this folder share. */
import { expect, onTestFinished, vi } from 'vitest';
import type { RaftkvClient } from '../../../../src/library/main.ts';
import { LARGE_ID, type TrialContext, USER_TEXT } from '../trial.ts';

/** More items than one page of a listing or one transaction holds. */
export const MANY = 1200;

/** No two of these may share a key, and none may be taken for a prefix of another. */
export const NAMES = ['a', 'a:b', 'a%3Ab', 'a:lock', '', '$&', '$$', USER_TEXT, `${USER_TEXT}!`, -1, LARGE_ID];

export const times = <Each>(count: number, make: (i: number) => Each) =>
  Array.from({ length: count }, (_, i) => make(i));

export const valuesOf = async (store: RaftkvClient, prefix: string) =>
  [...(await store.list(prefix)).values()].map(({ value }) => `${value}`);

export const fill = (store: RaftkvClient, prefix: string, count = MANY) =>
  Promise.all(times(count, (i) => store.set(`${prefix}${i}`, `${i}`)));

/** After an unknown outcome, a lock or registration can be left without a holder until its TTL ends. */
export const outlastHolder = (pass: TrialContext['pass']) => (error: unknown) => {
  pass(11);
  throw error;
};

export function captureErrors() {
  const logged = vi.spyOn(console, 'error').mockImplementation(() => {});
  onTestFinished(() => logged.mockRestore());
  return logged;
}

export function captureWarnings(): void {
  const warned = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  onTestFinished(() => warned.mockRestore());
}

/** Runs `program` until `read` returns `expected`, and then stops it. */
export async function runUntil(
  program: (signal: AbortSignal) => Promise<unknown>,
  read: () => unknown,
  expected: unknown,
) {
  const stop = new AbortController();
  const running = program(stop.signal).finally(() => stop.abort());
  // A program that has failed must not leave the poll running.
  const reached = expect.poll(() => (stop.signal.aborted ? expected : read())).toEqual(expected);
  await Promise.all([running, Promise.resolve(reached).finally(() => stop.abort())]);
  expect(await read()).toEqual(expected);
}
