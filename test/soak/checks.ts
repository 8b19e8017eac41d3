import { check, type Model, type Operation } from '../support/linearizability/checker.ts';
import type { Outcome } from './calls.ts';
import type { AnomalyKind } from './journal.ts';

/** The checks of a finished round. They only look at what the clients were told. */

export interface Finding {
  readonly kind: AnomalyKind;
  readonly detail: string;
}

type Status = Outcome<unknown>['status'];

export interface Request {
  readonly op: 'get' | 'set' | 'add' | 'cas' | 'delete' | 'incr';
  readonly key: string;
  readonly value?: string;
  /** For `cas`: the value that was read together with the version that is sent. No value is ever written twice. */
  readonly expected?: string;
}

type Result = string | boolean | null;

/**
 * A line of `history.jsonl`, which has every operation on the registers and counters, in no particular order. Keys are
 * independent, and start out missing. This line is wrapped:
 *
 *   {"client":"http","op":"cas","key":"shared:items:7:a","value":"v93","expected":"v88",
 *    "call":61200417,"return":61204983,"status":"ok","result":true}
 *
 * `call` and `return` are microseconds on one clock. `client` names a process, whose operations can overlap. `status`
 * is `ok`, `failed` (it had no effect) or `unknown` (it may take effect at any time after `call`, or never). Only `ok`
 * has a `result`:
 *
 *   op       effect                                      result
 *   get      none                                        the value, or null
 *   set      stores `value`                              true
 *   add      stores `value` if the key is missing        whether it did
 *   cas      stores `value` if the key holds `expected`  whether it did
 *   delete   removes the key                             whether it existed
 *   incr     adds 1 if the key exists                    the new value as a string, or null
 *
 * For Porcupine (https://github.com/anishathalye/porcupine), partition by key, drop the failed operations, and give the
 * unknown ones the latest possible return time and any result. `npm run soak -- --check FILE` runs our own checker.
 */
export interface HistoryLine extends Request {
  readonly client: string;
  readonly call: number;
  readonly return: number;
  readonly status: Status;
  readonly result?: Result;
}

/** Makes the verdict independent of the machine's speed, and keeps a check from stalling the relay for long. */
const LIMITS = { timeLimitMs: Number.POSITIVE_INFINITY, stepsMax: 300_000 };

function apply(state: string | null, { op, value = '', expected }: Request): [after: string | null, result: Result] {
  switch (op) {
    case 'get':
      return [state, state];
    case 'set':
      return [value, true];
    case 'add':
      return state === null ? [value, true] : [state, false];
    case 'cas':
      return state === expected ? [value, true] : [state, false];
    case 'delete':
      return [null, state !== null];
    case 'incr': {
      const after = state === null ? null : String(Number(state) + 1);
      return [after, after];
    }
  }
}

const itemModel: Model<string | null, HistoryLine, Result> = {
  init: () => null,
  step(state, input, output) {
    const [after, result] = apply(state, input);
    return output === undefined || output === result ? after : undefined;
  },
  isReadOnly: ({ op }, output) => op === 'get' || output === false,
  inputKey: ({ op, value, expected }) => `${op} ${value} ${expected}`,
  key: (state) => (state === null ? '' : `=${state}`),
};

/** Checks the whole history of one key. Returns `undecided` if the search is too large. */
export function checkLinearizable(lines: readonly HistoryLine[]): Finding | 'undecided' | null {
  const operations = lines
    .filter(({ status, op }) => status === 'ok' || (status === 'unknown' && op !== 'get'))
    .map((line): Operation<HistoryLine, Result> => {
      return { client: 0, input: line, output: line.result, call: line.call, return: line.return };
    });
  const { verdict, longest, stuck } = check(itemModel, operations, LIMITS);
  if (verdict !== 'not-linearizable') return verdict === 'unknown' ? 'undecided' : null;
  const show = (list: typeof stuck) => list.map(({ input }) => `\n  ${JSON.stringify(input)}`).join('');
  const detail = `the longest valid order of ${lines[0]?.key} ends with${show(longest.slice(-3))}`;
  return { kind: 'not linearizable', detail: `${detail}\nand cannot continue with${show(stuck)}` };
}

/** A counter must have each acknowledged increment once, each unknown one at most once, and no failed one. */
export function checkCount(key: string, statuses: readonly Status[], count: number): Finding | null {
  const acknowledged = statuses.filter((status) => status === 'ok').length;
  const unknown = statuses.filter((status) => status === 'unknown').length;
  const detail = `${key} is ${count} after ${acknowledged} acknowledged increments and ${unknown} with an unknown outcome`;
  if (count >= acknowledged && count <= acknowledged + unknown) return null;
  return { kind: count < acknowledged ? 'lost write' : 'duplicate write', detail };
}

/** Checks a key that was written once. */
export function checkWrite(key: string, status: Status, written: string, stored: string | undefined): Finding | null {
  if (stored === undefined)
    return status === 'ok' ? { kind: 'lost write', detail: `${key} was acknowledged, but is missing` } : null;
  if (status === 'failed') return { kind: 'wrong value', detail: `${key} exists, although its write was rejected` };
  return stored === written ? null : { kind: 'wrong value', detail: `${key} is ${stored} instead of ${written}` };
}

export interface LockHold {
  readonly token: number;
  readonly from: number;
  readonly to: number;
  readonly wasLost: boolean;
}

/** Holders that kept the lock until they released it must not overlap, and must have increasing tokens. */
export function checkLockHolds(holds: readonly LockHold[]): Finding | null {
  const kept = holds.filter(({ wasLost }) => !wasLost).sort((a, b) => a.from - b.from);
  for (const [i, hold] of kept.entries()) {
    const previous = kept[i - 1];
    if (previous !== undefined && (hold.from < previous.to || hold.token <= previous.token))
      return { kind: 'broken lock', detail: `${JSON.stringify(hold)} follows ${JSON.stringify(previous)}` };
  }
  return null;
}
