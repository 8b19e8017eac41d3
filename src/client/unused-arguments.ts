/**
 * Rejects the arguments that a function would ignore, but not those that it gets as a callback.
 *
 * Cleanup methods such as `close` and `release` are not checked. Events and test hooks pass them arbitrary values, and
 * an error would leave the resource open.
 */
import { isMap, isSet } from 'node:util/types';
import { RaftkvError } from '../base/errors.ts';
import { checkOptions, describeType, isPlainObject, type Rules } from './arguments.ts';

/**
 * What a function accepts:
 *
 * - A number: at most this many arguments, which the function validates.
 * - `listener`: nothing, but any result may be passed to it, as in `write().then(subscription.current)`.
 */
type Signature = number | 'listener' | DetailedSignature;

interface DetailedSignature {
  readonly count: number;
  /** The options in the last argument, if an iteration may pass an index in their place. */
  readonly options?: Rules;
  /** For a method that returns no promise, and so has to throw. */
  readonly isSync?: true;
}

/** Requires a signature for every named method, so that none goes unchecked. */
export type Signatures<Methods> = {
  readonly [Name in keyof Methods & string as NonNullable<Methods[Name]> extends (...args: never) => unknown
    ? Name
    : never]: Signature;
};

/** @throws RaftkvError REQUEST_INVALID if the function `name` would not use an argument or option */
export function checkUnused(name: string, signature: Signature, args: ArrayLike<unknown>): void {
  // Small enough for V8 to inline, so that a correct call does not allocate `arguments`.
  if (args.length > validatedCountOf(signature)) checkRemaining(name, signature, args);
}

/** Adds `checkUnused` to each method, in place. This is slow, so the methods of a transaction call it themselves. */
export function checkMethods<Methods extends object>(
  owner: string,
  signatures: Partial<Signatures<NoInfer<Methods>>>,
  methods: Methods,
): Methods {
  for (const [name, signature] of Object.entries(signatures) as [string, Signature][]) {
    const method: unknown = Reflect.get(methods, name);
    if (typeof method !== 'function') continue;
    const validatedCount = validatedCountOf(signature);
    const fullName = `${owner}.${name}`;
    const check = (...args: unknown[]) => checkRemaining(fullName, signature, args);
    // V8 does not allocate `arguments` if it is only counted and forwarded.
    const checked = function (this: unknown): unknown {
      try {
        if (arguments.length > validatedCount) Reflect.apply(check, undefined, arguments);
      } catch (error) {
        if (typeof signature === 'object' && signature.isSync) throw error;
        return Promise.reject(error);
      }
      return Reflect.apply(method, this, arguments);
    };
    // Memoizers and test runners depend on a function's length.
    Object.defineProperties(checked, { name: { value: name }, length: { value: method.length } });
    Object.defineProperty(methods, name, { value: checked });
  }
  return methods;
}

/** Tells a signal, bare or in options, from the result that a callback gets. A lock has a signal, but also methods. */
export function isMeantAsSignal(value: unknown): boolean {
  const values = isPlainObject(value) ? Object.values(value) : [value];
  return values.some((each) => each instanceof AbortSignal) && !values.some((each) => typeof each === 'function');
}

function validatedCountOf(signature: Signature): number {
  if (typeof signature !== 'object') return signature === 'listener' ? 0 : signature;
  return signature.options === undefined ? signature.count : signature.count - 1;
}

function checkRemaining(name: string, signature: Signature, args: ArrayLike<unknown>): void {
  if (signature === 'listener' ? !isMeantAsSignal(args[0]) : isCalledByIteration(args)) return;
  const { count, options } = typeof signature === 'object' ? signature : { count: validatedCountOf(signature) };
  if (options !== undefined) checkOptions(requestedOptionsOf(args[count - 1]), options);
  for (let index = count; index < args.length; index++) {
    if (args[index] === undefined || args[index] === null) continue;
    // The value may be a password.
    const message = `${name} cannot use argument ${index + 1} (${describeType(args[index])})`;
    throw new RaftkvError('REQUEST_INVALID', message, `Pass ${count === 0 ? 'no arguments' : `at most ${count}`}.`);
  }
}

/** Omits what requests nothing: absent values, and the rest of an AbortController or Request that has the signal. */
function requestedOptionsOf(value: unknown): unknown {
  if (!isPlainObject(value)) {
    // An instance of the application's own class has its options as own properties.
    const hasOnlySignal = Object(value).signal instanceof AbortSignal && Object.keys(Object(value)).length === 0;
    return hasOnlySignal ? undefined : (value ?? undefined);
  }
  const isPresent = (option: unknown) => option !== undefined && option !== null;
  if (Object.values(value).every(isPresent)) return value;
  return Object.fromEntries(Object.entries(value).filter(([, option]) => isPresent(option)));
}

/**
 * Recognizes what `map`, `forEach` and `Array.from` pass to a callback, as in `keys.map(store.get)`. The first argument
 * says nothing, because a wrapper may have rewritten it.
 */
function isCalledByIteration(args: ArrayLike<unknown>): boolean {
  const { 1: index, 2: collection } = args;
  if (args.length === 2) return typeof index === 'number';
  // Bluebird passes the length instead of the array.
  if (args.length === 3 && typeof collection === 'number') return typeof index === 'number' && index < collection;
  if (args.length !== 3 || typeof collection !== 'object' || collection === null) return false;
  if (isSet(collection) || isMap(collection)) return collection.has(index);
  return (typeof index === 'number' || typeof index === 'string') && Object.hasOwn(collection, index);
}
