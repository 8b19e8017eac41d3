/**
 * A signed counter on top of `incr`, stored in two's complement: -1 is 2^64 - 1.
 *
 * Version 0.1.0 stores counters as `<total> <suffix>`, and uses the suffix to find out whether its writes took effect.
 * Such an item keeps that format, and each addition to it costs a read and a write.
 */
import { previewValue, RaftkvError } from '../base/errors.ts';
import type { Client } from '../client/api.ts';

/** A counter that can go below 0. */
export interface Counter {
  /**
   * Adds `by`, which defaults to 1 and may be negative, and returns the new total.
   * @throws RaftkvError as `Client` does
   */
  add(by?: number | bigint): Promise<bigint>;
  /** Returns the total; 0 if there is no such counter. */
  total(): Promise<bigint>;
}

/** The suffix of a total that is stored as text because it does not fit in 64 bits. */
const OVERFLOW_SUFFIX = '-';

export function createCounter(client: Client, key: string): Counter {
  let isNumber = false;
  const count = async (by: bigint) => BigInt.asIntN(64, await client.incr(key, BigInt.asUintN(64, by)));

  return {
    async add(by = 1) {
      if (typeof by === 'number' && !Number.isSafeInteger(by))
        throw new RaftkvError('REQUEST_INVALID', `a counter cannot change by ${by}`);
      const step = BigInt(by);
      if (isNumber && fitsIn64Bits(step)) {
        try {
          return await count(step);
        } catch (error) {
          if (!(error instanceof RaftkvError && error.code === 'REQUEST_REFUSED')) throw error;
        }
      }
      const total = await addToText(client, key, step);
      isNumber = total === null;
      return total ?? count(step);
    },
    async total() {
      return parseCounterText(key, await client.get(key)).total;
    },
  };
}

/** Returns the new total, or null if the caller should use `incr` because the item is a plain number or missing. */
function addToText(client: Client, key: string, by: bigint): Promise<bigint | null> {
  return client.transact(async (transaction) => {
    const { total, suffix } = parseCounterText(key, await transaction.get(key));
    if (suffix === null && fitsIn64Bits(by)) return null;
    transaction.set(key, `${total + by} ${suffix ?? OVERFLOW_SUFFIX}`);
    return total + by;
  });
}

function parseCounterText(
  key: string,
  text: string | null,
): { readonly total: bigint; readonly suffix: string | null } {
  const [, digits, suffix = null] = /^(-?\d+)(?: (.*))?$/.exec(text ?? '0') ?? [];
  if (digits === undefined) throw new RaftkvError('REQUEST_REFUSED', `the item ${previewValue(key)} is not a counter`);
  const total = BigInt(digits);
  return { total: suffix === null ? BigInt.asIntN(64, total) : total, suffix };
}

function fitsIn64Bits(number: bigint): boolean {
  return number === BigInt.asIntN(64, number);
}
