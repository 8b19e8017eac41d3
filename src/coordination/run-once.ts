/**
 * Idempotent requests. A marker with the result commits together with the work, and a repetition finds it. Its key and
 * value are a stored format (docs/internals/formats.md, Markers and periodic jobs).
 */
import { createHash } from 'node:crypto';
import type { Client, Transaction, TransactionContext } from '../client/api.ts';
import { diagnoseAbort, runInScope } from '../client/calls.ts';
import { parseJson, stringifyJson } from '../client/json.ts';
import { keyPart } from '../client/key-part.ts';
import { checkWholeTransaction, clientPrefixOf, findOutageOf } from '../client/wrappers.ts';
import { attributeRequestError, idReusedError, type RequestOptions } from './request-ids.ts';

export interface RunOnceOptions extends RequestOptions {
  /** Keeps the ids of different callers apart, such as the name of the user who has sent the request. */
  readonly scope: string | number | bigint;
  /**
   * The request's data, as text that is the same in each repetition. A repetition with other data is refused with the
   * reason `ID_REUSED`. Only a hash is stored.
   */
  readonly fingerprint?: string | undefined;
  /** Aborts the call with the signal's reason, unless its commit has already been sent. */
  readonly signal?: AbortSignal | undefined;
}

interface Marker<Result> {
  readonly result: Result;
  /** If either request has none, they match. */
  readonly fingerprint?: string | undefined;
}

export function commitOnce<Stored>(
  client: Client,
  { scope, id, ttlSeconds, fingerprint, signal }: RunOnceOptions,
  work: (transaction: TransactionContext) => unknown,
): Promise<Stored> {
  const key = `done:${keyPart(scope)}:${keyPart(id)}`;
  // In UTF-8, all lone surrogates would look the same.
  const hash =
    fingerprint === undefined ? undefined : createHash('sha256').update(fingerprint, 'utf16le').digest('base64url');
  let workError: unknown;

  const runWork = async (transaction: TransactionContext) => {
    try {
      return await work(transaction);
    } catch (error) {
      workError = error;
      throw error;
    }
  };
  const findOrCreateMarker = async (transaction: TransactionContext): Promise<Marker<Stored>> => {
    const existing = await transaction.getJson<Marker<Stored>>(key);
    if (existing !== null) return existing;
    const result = await runWork(transaction);
    // Refuses what `setJson` would refuse as a whole value, such as a `Map`, which would silently become `{}`.
    if (result !== undefined) stringifyJson(result);
    transaction.setJson(key, { result, fingerprint: hash }, { ttlSeconds });
    // The first request reads its marker too, so that it gets the same result as every repetition.
    return parseJson(`${await transaction.get(key)}`);
  };

  return runInScope('runOnce', key, clientPrefixOf(client), async (call) => {
    const countAndRun = (transaction: Transaction) => {
      checkWholeTransaction(transaction);
      call?.onAttempt((call.trace.attempts ?? 0) + 1, false);
      return findOrCreateMarker(transaction);
    };
    const committing = diagnoseAbort(client.transact(countAndRun, { signal }), call, signal, () =>
      findOutageOf(client),
    );
    const marker = await committing.catch((error: unknown) => {
      throw error === workError || error === signal?.reason ? error : attributeRequestError(error, 'runOnce', key);
    });
    if (hash !== undefined && (marker.fingerprint ?? hash) !== hash)
      throw idReusedError('runOnce', id, 'with another fingerprint');
    return marker.result;
  });
}
