/** The arguments that the client's methods accept. */
import { RaftkvError } from '../base/errors.ts';
import type { CallOptions, CloseOptions, ConditionalOptions, RaftkvClient } from './api.ts';
import {
  BOOLEAN_RULE,
  CALL_OPTION_RULES,
  checkOptions,
  isPlainObject,
  type OptionRules,
  TEXT_RULE,
} from './arguments.ts';
import { DELETE_ALL_OPTION_RULES } from './listing.ts';
import type { Signatures } from './unused-arguments.ts';

const READ = { count: 2, options: CALL_OPTION_RULES };
const SYNC = { count: 2, isSync: true } as const;
const CONDITIONAL_OPTION_RULES: OptionRules<ConditionalOptions> = { unique: TEXT_RULE, ...CALL_OPTION_RULES };
const CLOSE_OPTION_RULES: OptionRules<CloseOptions> = { drain: BOOLEAN_RULE };

export const CLIENT_SIGNATURES: Signatures<Omit<RaftkvClient, 'close'>> = {
  get: READ,
  getJson: READ,
  getItem: READ,
  getMany: READ,
  set: 3,
  setJson: 3,
  add: 3,
  cas: 4,
  delete: { count: 3, options: CALL_OPTION_RULES },
  incr: 3,
  touch: { count: 4, options: CALL_OPTION_RULES },
  update: 3,
  updateJson: 3,
  transact: 2,
  list: 2,
  listJson: 2,
  entries: SYNC,
  keys: SYNC,
  deleteAll: { count: 2, options: DELETE_ALL_OPTION_RULES },
  follow: 2,
  followJson: 2,
  watch: 2,
  on: SYNC,
  once: SYNC,
  off: SYNC,
  removeListener: SYNC,
};

/** What follows the key of `delete`, or the TTL of `touch`. */
type Condition = string | ConditionalOptions | undefined;

/** Returns the argument of `delete` or `touch` that has the signal. A wrapper may append its own options. */
export function callOptionsOf(condition: Condition, options: CallOptions | undefined): CallOptions | undefined {
  return isPlainObject(condition) && condition.signal !== undefined ? condition : options;
}

/**
 * Returns the version that a `delete` or `touch` requires. Only a plain object counts as options: the promise of a
 * version has no `unique`, and would make the call unconditional.
 * @throws RaftkvError REQUEST_INVALID
 */
export function uniqueOf(condition: Condition, options: CallOptions | undefined): string | undefined {
  if (!isPlainObject(condition)) return condition;
  checkOptions(condition, CONDITIONAL_OPTION_RULES);
  if (condition.signal && options?.signal)
    throw new RaftkvError('REQUEST_INVALID', 'the call has two signals', 'Combine them with AbortSignal.any.');
  return condition.unique;
}

/** Says what is wrong with the options of `close`, which cannot reject them: that would leave the client open. */
export function findIgnoredCloseOption(options: unknown): string | undefined {
  try {
    if (isPlainObject(options)) checkOptions(options, CLOSE_OPTION_RULES);
    return undefined;
  } catch (error) {
    return error instanceof RaftkvError ? error.message : undefined;
  }
}
