/** How the HTTP client sends a write that has a request ID. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { count, isWithoutEffect } from './calls.ts';

/** Outlasts most faults, and is far within both the soak's patience and the ten minutes for which an ID is valid. */
const RETRY_MS_MAX = 30_000;
const RETRY_PAUSE_MS = 100;
const RETRIED_CODES = ['NOT_DONE', 'OUTCOME_UNKNOWN'];

/** Faults alone rarely let a client see two responses, so it also sends copies that it does not need. */
export type ExtraCopy = 'none' | 'concurrent' | 'afterwards';

/**
 * Sends copies of a request until one gets a final response, and throws unless all final responses are equal.
 * @param sendCopy resolves with a final response, and rejects with an error that describes only that copy
 */
export async function sendCopies<Response>(
  sendCopy: () => Promise<Response>,
  extra: ExtraCopy,
  retryMsMax = RETRY_MS_MAX,
): Promise<Response> {
  const deadlineMs = performance.now() + retryMsMax;
  const responses: Response[] = [];
  const errors: object[] = [];
  const isRetried = (error: object) => RETRIED_CODES.includes(Object(error).code);
  const attempt = () =>
    sendCopy().then(
      (response) => responses.push(response),
      (error: object) => errors.push(error),
    );

  await Promise.all(extra === 'concurrent' ? [attempt(), attempt()] : [attempt()]);
  while (responses.length === 0 && errors.every(isRetried) && performance.now() < deadlineMs) {
    await sleep(RETRY_PAUSE_MS);
    count('retries with a request ID');
    await attempt();
  }
  if (extra === 'afterwards' && responses.length > 0) await attempt();

  const [response, ...others] = responses;
  const unexpected = errors.find((error) => !isRetried(error));
  if (response === undefined || unexpected !== undefined) {
    const mayHaveEffect = response !== undefined || !errors.every(isWithoutEffect);
    throw Object.assign(unexpected ?? errors.at(-1) ?? {}, { mayHaveEffect });
  }
  if (others.some((other) => !isDeepStrictEqual(other, response)))
    throw Object.assign(new Error(`copies of a request got ${JSON.stringify(responses)}`), { code: 'COPIES_DIFFER' });
  count('writes with a request ID');
  count('responses to copies compared', others.length);
  return response;
}
