/**
 * Reports the arguments that a function ignores, which only JavaScript callers can pass. Released versions accept such
 * calls, so they cause a process warning instead of an error. It never quotes a value, which may be a password.
 */
import { isMap, isSet } from 'node:util/types';
import { describeType, describeUnknownOption, isOptionsObject, type Rules, warnOnce } from './arguments.ts';

/**
 * What a function accepts:
 *
 * - A number: at most this many arguments, which the function validates.
 * - `count` and `options`: likewise, but the last argument has options that the function does not validate.
 * - `listener`: nothing, but applications use it as an event listener, as in `process.on('SIGTERM', held.release)`.
 */
type Signature = number | { readonly count: number; readonly options: Rules } | 'listener';

/** Requires a signature for every named method, so that none goes unchecked. */
export type Signatures<Methods> = {
  readonly [Name in keyof Methods & string as NonNullable<Methods[Name]> extends (...args: never) => unknown
    ? Name
    : never]: Signature;
};

/** Warns once about an argument or option that the function `name` does not use. */
export function checkUnused(name: string, signature: Signature, args: ArrayLike<unknown>): void {
  // Small enough for V8 to inline, so that a correct call does not allocate `arguments`.
  if (args.length > validatedCountOf(signature)) warnAboutUnused(name, signature, args);
}

function warnAboutUnused(name: string, signature: Signature, args: ArrayLike<unknown>): void {
  if (isCalledByIteration(args)) return;
  for (let index = validatedCountOf(signature); index < args.length; index++) {
    const value = args[index];
    if (value === undefined || value === null || (signature === 'listener' && mayBeEventData(value))) continue;
    const rules = typeof signature === 'object' && index < signature.count ? signature.options : undefined;
    // An AbortController or a Request works in place of `{ signal }`.
    if (rules?.['signal']?.accepts(Object(value).signal) && !isPlainObject(value)) continue;
    if (rules !== undefined && isOptionsObject(value)) checkUnusedOptions(name, rules, value);
    else
      warnOnce(`${name} ignores argument ${index + 1}`, () => `(${describeType(value)}): ${usageOf(signature, index)}`);
  }
}

/**
 * Adds `checkUnused` to each method, in place. This is slow, so the methods of short-lived objects call it themselves.
 * @param owner precedes the method's name in warnings
 */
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
    const check = (...args: unknown[]) => warnAboutUnused(fullName, signature, args);
    // V8 does not allocate `arguments` if it is only counted and forwarded.
    const checked = function (this: unknown): unknown {
      if (arguments.length > validatedCount) Reflect.apply(check, undefined, arguments);
      return Reflect.apply(method, this, arguments);
    };
    // Memoizers and test runners depend on a function's length.
    Object.defineProperties(checked, { name: { value: name }, length: { value: method.length } });
    Object.defineProperty(methods, name, { value: checked });
  }
  return methods;
}

/**
 * Recognizes what `map`, `forEach` and `Array.from` pass to a callback, as in `keys.map(store.get)`. The first argument
 * says nothing, because a wrapper may have rewritten it.
 */
export function isCalledByIteration(args: ArrayLike<unknown>): boolean {
  const { 1: index, 2: collection } = args;
  if (args.length === 2) return typeof index === 'number';
  if (args.length !== 3 || typeof collection !== 'object' || collection === null) return false;
  if (isSet(collection) || isMap(collection)) return collection.has(index);
  return (typeof index === 'number' || typeof index === 'string') && Object.hasOwn(collection, index);
}

function validatedCountOf(signature: Signature): number {
  if (typeof signature === 'number') return signature;
  return signature === 'listener' ? 0 : signature.count - 1;
}

function usageOf(signature: Signature, index: number): string {
  if (typeof signature === 'object' && index < signature.count)
    return `it must be an object such as { ${Object.keys(signature.options).join(', ')} }`;
  const count = typeof signature === 'object' ? signature.count : validatedCountOf(signature);
  return count === 0 ? 'it takes no arguments' : `it takes only ${count}`;
}

/**
 * Events and hooks pass names, errors, test contexts and servers. A signal, a bare callback or a flat object was
 * meant to have an effect. This calls no getter, because cleanup must not fail.
 */
export function mayBeEventData(value: unknown): boolean {
  if (typeof value === 'function') return Object.keys(value).length > 0;
  if (!isPlainObject(value)) return !(value instanceof AbortSignal);
  const properties = Object.values(Object.getOwnPropertyDescriptors(value));
  const isSetting = ({ get, value: content }: PropertyDescriptor) =>
    get === undefined && (Object(content) !== content || content instanceof AbortSignal);
  return properties.length === 0 || !properties.every(isSetting);
}

/** Compares the name, because under Jest an object literal may belong to another realm. */
export function isPlainObject(value: unknown): value is object {
  return isOptionsObject(value) && (value.constructor?.name ?? 'Object') === 'Object';
}

function checkUnusedOptions(name: string, rules: Rules, options: object): void {
  for (const option in options) {
    const value: unknown = Reflect.get(options, option);
    const rule = Object.hasOwn(rules, option) ? rules[option] : undefined;
    if (value === undefined || value === null || rule?.accepts(value)) continue;
    if (rule === undefined) warnOnce(`${name} ignores an option:`, () => describeUnknownOption(option, rules));
    else warnOnce(`${name} ignores ${option}:`, () => `it must be ${rule.expectation}, not ${describeType(value)}`);
  }
}
