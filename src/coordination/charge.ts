/**
 * Takes an amount from a balance once. A marker with the amount commits together with the subtraction, which does not
 * read the balance, so charges of one account do not conflict. `examples/charge.py` and `examples/charge.sh` use the
 * same markers (docs/internals/formats.md, Markers and periodic jobs).
 */
import { createHash } from 'node:crypto';
import { previewValue, RaftkvError } from '../base/errors.ts';
import type { Client } from '../client/api.ts';
import { type CallScope, runInScope } from '../client/calls.ts';
import {
  checkWholeTransaction,
  clientPrefixOf,
  getManyWithOptions,
  internalsOf,
  type MarkedSum,
} from '../client/wrappers.ts';
import { parseCounterText } from './counter.ts';
import { attributeRequestError, idReusedError, type RequestOptions } from './request-ids.ts';

export async function chargeOnce(
  client: Client,
  key: string,
  amount: bigint,
  { id, ttlSeconds, signal }: RequestOptions,
): Promise<bigint> {
  // A hash is short, takes any text, and is the same in every language.
  const marker = `charged:${createHash('sha256').update(`${key} ${id}`).digest('hex').slice(0, 32)}`;
  // Unlike `0n`, `-0` is a decrease, which does not create a missing account.
  const sum = { marker, value: `${amount}`, ttlSeconds, key, by: amount === 0n ? -0 : -amount, min: 0 };
  const charge = async (scope?: CallScope) => {
    // Repeats only if the marker of an earlier charge expires between the two requests.
    for (;;) {
      const { isNew, paid, balance } = await commitAndRead(client, sum, scope);
      if (isNew || isSameAmount(paid, amount)) return balance;
      if (paid !== undefined) throw idReusedError('charge', id, `for the amount ${previewValue(paid)}`);
    }
  };
  try {
    return await runInScope('charge', key, clientPrefixOf(client), charge, signal);
  } catch (error) {
    throw error instanceof RaftkvError && error.reason === 'ID_REUSED'
      ? error
      : attributeRequestError(error, 'charge', key);
  }
}

/** Resolves only if the marker was stored, by this call or an earlier one. `paid` is its value afterwards. */
async function commitAndRead(client: Client, sum: MarkedSum, scope: CallScope | undefined) {
  const internals = internalsOf(client);
  const committing = internals?.sumIfUnmarked(sum, scope) ?? sumThroughWrapper(client, sum, scope);
  // The client keeps the order of a key's calls, so both requests share a round trip. A wrapper may not keep it.
  if (internals === undefined) await committing;
  const options = scope?.signal && { signal: scope.signal };
  const reading = getManyWithOptions(client, [sum.key, sum.marker], options).then((values) => ({
    paid: values.get(sum.marker),
    balance: parseCounterText(sum.key, values.get(sum.key) ?? null).total,
  }));
  reading.catch(() => {});
  const isNew = await committing;
  try {
    return { isNew, ...(await reading) };
  } catch (error) {
    // The error of a read says that nothing was changed.
    throw new RaftkvError(
      'OUTCOME_UNKNOWN',
      `the id has been charged, but the balance is unknown (${error})`,
      '',
      error,
    );
  }
}

function sumThroughWrapper(client: Client, sum: MarkedSum, scope: CallScope | undefined): Promise<boolean> {
  const { marker, value, ttlSeconds, key, by, min } = sum;
  return client.transact(
    async (transaction) => {
      checkWholeTransaction(transaction);
      if ((await transaction.get(marker)) !== null) return false;
      transaction.set(marker, value, { ttlSeconds });
      transaction.sum(key, by, { min });
      scope?.onAttempt(1, true);
      return true;
    },
    { signal: scope?.signal },
  );
}

/** A shell script may have stored `030`, and a Python program `30.0`. */
function isSameAmount(stored: string | undefined, amount: bigint): boolean {
  const [, digits] = /^(\d+)(?:\.0+)?$/.exec(stored ?? '') ?? [];
  return digits !== undefined && BigInt(digits) === amount;
}
