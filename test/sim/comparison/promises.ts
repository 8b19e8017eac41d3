/** Checks a run against the promises of the manual, which hold whatever a released client does. */
import { holdKeyOf, kindOf, LOCKS, lockKeyOf, type State, toState } from './calls.ts';
import { type Flow, isOrdered, type Program } from './program.ts';

export interface CallRecord {
  readonly flow: Flow;
  readonly kind: string;
  readonly key: string;
  /** The number in its value. */
  readonly own: number;
  /** When the call was made, counted from the start of the program. */
  readonly madeAtMs: number;
  /** When it got its lock, ephemeral key or subscription. */
  keptFromMs?: number;
  endedAtMs?: number;
  /** `refused` is by a limit or quota, and `aborted` by the call's own signal. */
  status: 'pending' | 'done' | 'refused' | 'aborted' | 'failed';
  /** False once the client has said whether the call has taken effect. */
  isInDoubt: boolean;
  /** A link can be so full that no node answers within the timeout. */
  sawOutage?: boolean;
  result?: unknown;
  /** Describes the error of a failed call. */
  failure?: string;
}

/** Calls store multiples of this. No key gets half as many increments, so a number shows which call it stems from. */
export const VALUE_SPACING = 20_000;

type Peek = (key: string) => string | undefined;

/** Describes the first broken promise. `calls` are in the order in which they were made, and have all settled. */
export function findBrokenPromise(program: Program, calls: readonly CallRecord[], peek: Peek): string | null {
  const isHealthy = program.fault === null && program.pause === null && !calls.some(({ sawOutage }) => sawOutage);
  const mayResend = !isHealthy || calls.some(({ status }) => status === 'failed');
  for (const [key, onKey] of groupByKey(calls)) {
    const [{ flow }] = onKey;
    const stored = toState(peek(key));
    const hasOtherWriter = flow.isShared && program.writer !== null;
    const problem =
      (hasOtherWriter ? null : (checkOrigins(flow, onKey, stored) ?? checkCount(flow, onKey, stored))) ??
      (isOrdered(program, flow) ? checkOrder(onKey, stored, mayResend) : null) ??
      (isHealthy ? checkReleased(key, onKey, peek) : null);
    if (problem !== null) return `${key} ${problem}`;
  }
  return null;
}

export function groupByKey(calls: readonly CallRecord[]): Map<string, [CallRecord, ...CallRecord[]]> {
  const groups = new Map<string, [CallRecord, ...CallRecord[]]>();
  for (const call of calls) if (groups.get(call.key)?.push(call) === undefined) groups.set(call.key, [call]);
  return groups;
}

const effectOf = ({ kind }: CallRecord) => kindOf(kind).effect;
const hasTakenEffect = ({ status, result }: CallRecord) => status === 'done' && result !== false;
const mayHaveTakenEffect = (call: CallRecord) => call.isInDoubt || hasTakenEffect(call);
const hasMoves = ({ kinds }: Flow) => kinds.some((kind) => kindOf(kind).effect === 'moves');

/** Whatever is returned or stored must come from writes to this key that were not rejected. */
function checkOrigins(flow: Flow, calls: readonly CallRecord[], stored: State): string | null {
  const writes = calls.filter(mayHaveTakenEffect);
  const origins = new Set([0, ...writes.filter((call) => effectOf(call) === 'stores').map(({ own }) => own)]);
  const incrementsMax = hasMoves(flow) ? Infinity : writes.filter((call) => effectOf(call) === 'increments').length;
  const mayBeMissing = writes.some((call) => effectOf(call) === 'deletes');
  for (const { kind, result } of [...calls, { kind: 'the last read', result: stored }]) {
    if (result === null && !mayBeMissing) return `was not deleted, but ${kind} found no item`;
    if (typeof result !== 'number') continue;
    const origin = Math.round(result / VALUE_SPACING) * VALUE_SPACING;
    if (!origins.has(origin) || result - origin > incrementsMax)
      return `cannot be ${result} unless a rejected call took effect, but ${kind} returned that`;
  }
  return null;
}

/** No increment of a key that is never overwritten is lost, and no two return the same number. */
function checkCount(flow: Flow, calls: readonly CallRecord[], stored: State): string | null {
  if (hasMoves(flow) || calls.some((call) => ['stores', 'deletes'].includes(effectOf(call) ?? ''))) return null;
  const increments = calls.filter((call) => effectOf(call) === 'increments' && hasTakenEffect(call));
  const results = increments.flatMap(({ result }) => result ?? []);
  if (new Set(results).size < results.length) return 'returned the same number for two increments';
  return Number(stored) < increments.length ? `is ${stored} after ${increments.length} increments` : null;
}

/**
 * Predicts each result, up to a write that is in doubt, which later reads may overtake. A read that is resent may see
 * later writes.
 */
function checkOrder(calls: readonly CallRecord[], stored: State, mayResend: boolean): string | null {
  let state: State = 0;
  let unexplained: { problem: string; matches(later: State): boolean }[] = [];
  for (const [index, { kind, own, status, isInDoubt, result }] of calls.entries()) {
    const { model, effect } = kindOf(kind);
    if (isInDoubt && effect !== undefined) return null;
    if (status !== 'done' || model === undefined) continue;
    const [next, expected] = model(state, own);
    if (result !== expected) {
      const problem = `returned ${result} instead of ${expected} in call ${index + 1}, ${kind}`;
      if (!mayResend || effect !== undefined) return problem;
      unexplained.push({ problem, matches: (later) => model(later, own)[1] === result });
    }
    unexplained = unexplained.filter(({ matches }) => !matches(next));
    state = next;
  }
  if (unexplained[0] !== undefined) return unexplained[0].problem;
  return stored === state ? null : `ends as ${stored} instead of ${state}`;
}

/** On a healthy cluster, a lock or ephemeral key that the application has given up does not have to expire. */
function checkReleased(key: string, calls: readonly CallRecord[], peek: Peek): string | null {
  if (calls.some(({ kind, isInDoubt }) => isInDoubt && (kind in LOCKS || kind === 'hold'))) return null;
  if (peek(lockKeyOf(key)) !== undefined) return 'has a lock that stays taken after its release';
  return peek(holdKeyOf(key)) === undefined ? null : 'has an ephemeral key that stays after its release';
}
