/** The arguments that the client's methods accept, and the misplaced conditions that would destroy data if ignored. */
import { RaftkvError } from '../base/errors.ts';
import type { CallOptions, ConditionalOptions, RaftkvClient } from './api.ts';
import { BOOLEAN_RULE, CALL_OPTION_RULES, checkOptions, type OptionRules, TEXT_RULE } from './arguments.ts';
import { DELETE_ALL_OPTION_RULES } from './listing.ts';
import { checkUnused, isPlainObject, mayBeEventData, type Signatures } from './unused-arguments.ts';

const READ = { count: 2, options: CALL_OPTION_RULES };
const CLOSE = { count: 1, options: { drain: BOOLEAN_RULE } };
const CONDITIONAL_OPTION_RULES: OptionRules<ConditionalOptions> = { unique: TEXT_RULE, ...CALL_OPTION_RULES };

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
  entries: 2,
  keys: 2,
  deleteAll: { count: 2, options: DELETE_ALL_OPTION_RULES },
  follow: 2,
  followJson: 2,
  watch: 2,
  on: 2,
  once: 2,
  off: 2,
  removeListener: 2,
};

/** `close` takes options, but is also used as an event listener. */
export function checkCloseArguments(args: ArrayLike<unknown>): void {
  checkUnused('store.close', mayBeEventData(args[0]) ? 'listener' : CLOSE, args);
}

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
export function uniqueOf(condition: Condition, options: ConditionalOptions | undefined): string | undefined {
  const hasOptions = isPlainObject(condition);
  if (hasOptions) checkOptions(condition, CONDITIONAL_OPTION_RULES);
  const unique = hasOptions ? condition.unique : condition;
  const hasMisplacedUnique = options?.unique !== undefined && options.unique !== unique;
  if (!hasMisplacedUnique && !(hasOptions && condition.signal && options?.signal)) return unique;
  throw new RaftkvError(
    'REQUEST_INVALID',
    `the ${hasMisplacedUnique ? 'unique' : 'signal'} in the last argument would be ignored`,
    'Call delete(key, { unique, signal }) or touch(key, ttlSeconds, { unique, signal }).',
  );
}
