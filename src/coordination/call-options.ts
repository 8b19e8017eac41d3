import type { CallOptions } from '../client/api.ts';
import { CALL_OPTION_RULES } from '../client/arguments.ts';
import { checkUnused, isMeantAsSignal } from '../client/unused-arguments.ts';

/** Validates the options in the last of `count` arguments, and returns their signal as options for the client. */
export function signalOptionOf(name: string, count: number, args: ArrayLike<unknown>): CallOptions | undefined {
  if (args.length < count) return undefined;
  // A function without other arguments can be a callback, as in `add().then(total)`.
  if (count > 1 || isMeantAsSignal(args[0])) checkUnused(name, { count, options: CALL_OPTION_RULES }, args);
  const signal: unknown = Reflect.get(Object(args[count - 1]), 'signal');
  return signal instanceof AbortSignal ? { signal } : undefined;
}
