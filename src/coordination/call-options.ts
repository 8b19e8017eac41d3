import type { CallOptions } from '../client/api.ts';
import { CALL_OPTION_RULES } from '../client/arguments.ts';
import { checkUnused, mayBeEventData } from '../client/unused-arguments.ts';

/**
 * Returns the signal in the last of `count` arguments, as options for the client. Released versions ignore that
 * argument, so anything else in it causes a warning, and must not reach a method that would reject or apply it.
 */
export function signalOptionOf(name: string, count: number, args: ArrayLike<unknown>): CallOptions | undefined {
  if (args.length < count) return undefined;
  // A function without other arguments can be a callback, as in `add().then(total)`.
  const isCallback = count === 1 && mayBeEventData(args[0]);
  checkUnused(name, isCallback ? 'listener' : { count, options: CALL_OPTION_RULES }, args);
  const signal: unknown = Reflect.get(Object(args[count - 1]), 'signal');
  return signal instanceof AbortSignal ? { signal } : undefined;
}
