import { applyCommand, isNumber, numberIn, type Outcome } from '../reference-model.ts';
import type { Model, Operation } from './checker.ts';

/**
 * Models one memcached key as clients see it, for the linearizability checker: the reference model plus what a client
 * can't know. A reply is the wire text without its final line ending. A value that was read is its data, with its CAS
 * value if that was requested. Flags are omitted.
 *
 * The server chooses CAS values, so the model learns them: after a write, the item's CAS value is unknown until a read
 * reveals it. Each is larger than all earlier ones for the key, even across deletes.
 */
type Read = { readonly kind: 'get' | 'gets' | 'gat' | 'gats'; readonly key: string };
type Write =
  | { readonly kind: 'delete' | 'touch' | 'flush'; readonly key: string }
  | { readonly kind: 'set' | 'add' | 'replace' | 'append' | 'prepend'; readonly key: string; readonly value: string }
  | { readonly kind: 'cas'; readonly key: string; readonly value: string; readonly unique: number }
  | { readonly kind: 'incr' | 'decr'; readonly key: string; readonly delta: number }
  | BoundedSum;
/** `bound` is the highest result of a `sumup`, or the lowest of a `sumdown`. */
type BoundedSum = {
  readonly kind: 'sumup' | 'sumdown';
  readonly key: string;
  readonly delta: number;
  readonly bound: number;
  /** Whether a missing counter stays missing. */
  readonly skipsCreation?: boolean;
};
/** A pseudo-operation that no client sends: the item that holds `value` has a TTL, and may expire at any time. */
type Expiry = { readonly kind: 'expire'; readonly key: string; readonly value: string };
export type MemcachedInput = Read | Write | Expiry;

export type MemcachedOutput =
  | { readonly kind: 'reply'; readonly text: string }
  | { readonly kind: 'value'; readonly value: string; readonly unique: number | null }
  | { readonly kind: 'miss' };

export type MemcachedOperation = Operation<MemcachedInput, MemcachedOutput>;

interface State {
  /** Null if there is no item. */
  readonly value: string | null;
  /** Null if no reply has shown it yet. */
  readonly unique: number | null;
  /** The largest CAS value seen. Any later write gets a larger one. */
  readonly floor: number;
}

/** Represents a missing item. No test value contains this string. */
const ABSENT = '\0absent';
const UNCHANGING_REPLIES = ['NOT_STORED', 'EXISTS', 'NOT_FOUND', 'TOUCHED', 'OUT_OF_BOUNDS'];
/**
 * The store was full, or the item would be too large: nothing has changed, except that a `set` removes the old item.
 */
const REFUSALS = ['SERVER_ERROR out of memory storing object', 'SERVER_ERROR object too large for cache'];

export const memcachedModel: Model<State, MemcachedInput, MemcachedOutput> = {
  init: () => ({ value: null, unique: null, floor: 0 }),
  key: (state) => `${state.unique ?? ''} ${state.floor} ${state.value === null ? '' : `=${state.value}`}`,
  inputKey: (input) => Object.values(input).join(' '),
  isReadOnly: (input, output) =>
    output.kind !== 'reply' ||
    UNCHANGING_REPLIES.includes(output.text) ||
    (REFUSALS.includes(output.text) && input.kind !== 'set'),
  values: { of: (state) => state.value ?? ABSENT, demanded, supplied },
  step(state, input, output) {
    switch (input.kind) {
      case 'get':
      case 'gets':
      case 'gat':
      case 'gats':
        return stepRead(state, output);
      case 'expire':
        return state.value === input.value ? without(state) : state;
      default:
        return stepWrite(state, input, output);
    }
  },
};

function stepRead(state: State, output: MemcachedOutput | undefined): State | undefined {
  if (output === undefined) return state;
  if (output.kind === 'miss') return state.value === null ? state : undefined;
  if (output.kind === 'reply' || withoutPadding(output.value) !== state.value) return undefined;
  if (output.unique === null || output.unique === state.unique) return state;
  if (!mayHoldUnique(state, output.unique)) return undefined;
  return { value: state.value, unique: output.unique, floor: output.unique };
}

/** Below cluster level 11, a number that gets shorter is padded with spaces, and a history can span an upgrade. */
export function withoutPadding(value: string): string {
  return value.replace(/^(\d+) +$/, '$1');
}

function stepWrite(state: State, input: Write, output: MemcachedOutput | undefined): State | undefined {
  const { reply, after } =
    'bound' in input ? applySum(state.value, input) : applyCommand(state.value, state.unique, input);
  if (output !== undefined) {
    if (output.kind !== 'reply') return undefined;
    if (REFUSALS.includes(output.text)) return input.kind === 'set' ? without(state) : state;
    if (output.text !== reply) {
      if (input.kind !== 'cas' || !mayHoldUnique(state, input.unique)) return undefined;
      return output.text === 'STORED' ? written(state, input.value) : undefined;
    }
  }
  if (after === undefined) return state;
  return after === null ? without(state) : written(state, after);
}

function applySum(value: string | null, sum: BoundedSum): Outcome {
  const { kind, delta, skipsCreation } = sum;
  const count = numberIn(value ?? '0');
  if (count !== null && crossesBound(count, sum)) return { reply: 'OUT_OF_BOUNDS', after: undefined };
  const outcome = applyCommand(value ?? '0', null, { kind: kind === 'sumup' ? 'incr' : 'decr', delta });
  return value === null && skipsCreation ? { ...outcome, after: undefined } : outcome;
}

/** A count of 2^63 or more is a debt, and no increase may reach that. */
function crossesBound(count: bigint, { kind, delta, bound }: BoundedSum): boolean {
  if (delta === 0) return false;
  const before = BigInt.asIntN(64, count);
  if (kind === 'sumdown') return before - BigInt(delta) < bound;
  const after = before + BigInt(delta);
  return after > bound || after >= 2n ** 63n;
}

/** Whether the item's CAS value, which has not been observed yet, could be `unique`. */
function mayHoldUnique(state: State, unique: number): boolean {
  return state.value !== null && state.unique === null && unique > state.floor;
}

function written(state: State, value: string): State {
  return { value, unique: null, floor: state.floor };
}

function without(state: State): State {
  return state.value === null ? state : { value: null, unique: null, floor: state.floor };
}

function demanded(input: MemcachedInput, output: MemcachedOutput): string | undefined {
  if (output.kind === 'value') return withoutPadding(output.value);
  if (output.kind === 'miss' || output.text === 'NOT_FOUND') return ABSENT;
  if (input.kind === 'add') return output.text === 'STORED' ? ABSENT : undefined;
  return output.text === 'NOT_STORED' ? ABSENT : undefined;
}

function supplied(
  input: MemcachedInput,
  output: MemcachedOutput | undefined,
): string | ((value: string) => boolean) | undefined {
  if (output !== undefined && memcachedModel.isReadOnly(input, output)) return undefined;
  if (output?.kind === 'reply' && REFUSALS.includes(output.text)) return ABSENT;
  switch (input.kind) {
    case 'get':
    case 'gets':
    case 'gat':
    case 'gats':
    case 'touch':
      return undefined;
    case 'delete':
    case 'flush':
    case 'expire':
      return ABSENT;
    case 'append':
      return (value) => value.endsWith(input.value);
    case 'prepend':
      return (value) => value.startsWith(input.value);
    case 'sumup':
    case 'sumdown':
    case 'incr':
    case 'decr':
      return output?.kind === 'reply' ? output.text : isNumber;
    case 'set':
    case 'add':
    case 'replace':
    case 'cas':
      return input.value;
  }
}

/** The request as a client sends it. @param exptime for the commands that have one. */
export function requestText(input: MemcachedInput, exptime = 0): string {
  const { kind, key } = input;
  switch (kind) {
    case 'get':
    case 'gets':
      return `${kind} ${key}\r\n`;
    case 'gat':
    case 'gats':
      return `${kind} ${exptime} ${key}\r\n`;
    case 'delete':
      return `delete ${key}\r\n`;
    case 'touch':
      return `touch ${key} ${exptime}\r\n`;
    case 'flush':
      return 'flush_all\r\n';
    case 'set':
    case 'add':
    case 'replace':
    case 'append':
    case 'prepend':
      return `${kind} ${key} 0 ${exptime} ${input.value.length}\r\n${input.value}\r\n`;
    case 'cas':
      return `cas ${key} 0 0 ${input.value.length} ${input.unique}\r\n${input.value}\r\n`;
    case 'incr':
    case 'decr':
      return `${kind} ${key} ${input.delta}\r\n`;
    case 'sumup':
    case 'sumdown':
      return `${kind} ${key} ${input.delta} ${input.skipsCreation ? -1 : exptime} ${input.bound}\r\n`;
    case 'expire':
      throw new RangeError('no client sends this');
  }
}
