/**
 * What `runOnce` and `charge` share: the options that name a request, and the errors that tell its caller what to do.
 */
import { previewValue, RaftkvError } from '../base/errors.ts';
import type { CallOptions } from '../client/api.ts';
import { asRequired, type OptionRules, SECONDS_RULE, SIGNAL_RULE } from '../client/arguments.ts';
import { callError, failedCallOf } from '../client/calls.ts';
import { failureError } from '../client/nodes/outcomes.ts';

/** The options of a call that takes effect once, however often it is repeated. */
export interface RequestOptions extends CallOptions {
  /** Names the request, and stays the same in each repetition: non-empty text, a safe integer or a `bigint`. */
  readonly id: string | number | bigint;
  /** For how long a repetition is recognized. After that, it takes effect again, so leave a wide margin. */
  readonly ttlSeconds: number;
}

export const REQUEST_OPTION_RULES: OptionRules<RequestOptions> = {
  // Anything else could print the same for every request, as `NaN` and a promise do, or have lost digits.
  id: asRequired({
    expectation: 'non-empty, well-formed text, a safe integer or a bigint',
    accepts: (id) =>
      typeof id === 'string'
        ? id !== '' && !/\p{Surrogate}/u.test(id)
        : typeof id === 'bigint' || Number.isSafeInteger(id),
  }),
  ttlSeconds: asRequired(SECONDS_RULE),
  signal: SIGNAL_RULE,
};

const REPEAT_REMEDY = 'Repeat the call with the same id. It takes effect only once.';

/** @param difference completes "the id was used …" */
export function idReusedError(operation: string, id: RequestOptions['id'], difference: string): RaftkvError {
  const message = `${operation}: nothing was changed: the id ${previewValue(`${id}`)} was used ${difference}`;
  return failureError('REQUEST_REFUSED', { message, reason: 'ID_REUSED' });
}

/** Names the application's call instead of the request that has failed. */
export function attributeRequestError(error: unknown, operation: string, key: string): unknown {
  if (!(error instanceof RaftkvError)) return error;
  const call = failedCallOf(error) ?? { problem: error.message, original: error };
  return callError({ ...call, operation, key }, error.code === 'OUTCOME_UNKNOWN' ? REPEAT_REMEDY : error.remedy);
}
