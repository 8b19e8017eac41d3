/**
 * A signed counter on top of `incr`, stored in two's complement: -1 is 2^64 - 1.
 *
 * Version 0.1.0 stores counters as `<total> <suffix>`, and uses the suffix to find out whether its writes took effect.
 * Such an item keeps that format, and each addition to it costs a read and a write. A number with a minus sign, as
 * imported from Redis, is converted by its first addition.
 */
import { previewValue, RaftkvError } from '../base/errors.ts';
import type { CallOptions, CallOptionsOrIgnored, Client } from '../client/api.ts';
import { failureError } from '../client/nodes/outcomes.ts';
import { getWithOptions, incrIfValid } from '../client/wrappers.ts';
import { signalOptionOf } from './call-options.ts';

/** A counter that can go below 0. It has 64 bits, and wraps around from 2^63 - 1 to -2^63. */
export interface Counter {
  /**
   * Adds `by`, which may be negative, and returns the new total. `by` defaults to 1. An index or key in place of
   * `options` is ignored, so that `amounts.map(add)` works.
   * @throws RaftkvError as `Client` does
   */
  add(by?: number | bigint, options?: CallOptionsOrIgnored | number): Promise<bigint>;
  /** Returns the total, or 0 if the counter does not exist. */
  total(options: CallOptions | undefined): Promise<bigint>;
  // A separate signature, so that `add().then(total)` compiles.
  /** Returns the total, or 0 if the counter does not exist. */
  total(): Promise<bigint>;
}

/** The suffix of a total that is stored as text because it does not fit in 64 bits. */
const OVERFLOW_SUFFIX = '-';

export function createCounter(client: Client, key: string): Counter {
  /** Whether `incr` would keep the item's format. It also accepts a number with a suffix, but discards the suffix. */
  let isNumber = false;

  const requireNumber = (text: string | null) => {
    isNumber = parseCounterText(key, text).suffix === '';
    if (!isNumber) throw new RaftkvError('REQUEST_REFUSED', `the counter ${previewValue(key)} has a suffix`);
  };
  const incr = (by: bigint, options?: CallOptions) =>
    isNumber ? client.incr(key, by, options) : incrIfValid(client, key, by, requireNumber, options);

  return {
    async add(by = 1) {
      const options = signalOptionOf('counter.add', 2, arguments);
      if (typeof by === 'number' && !Number.isSafeInteger(by))
        throw new RaftkvError('REQUEST_INVALID', `a counter cannot change by ${by}`);
      const step = BigInt(by);
      try {
        if (fitsIn64Bits(step)) return BigInt.asIntN(64, await incr(BigInt.asUintN(64, step), options));
      } catch (error) {
        if (!(error instanceof RaftkvError && error.code === 'REQUEST_REFUSED')) throw error;
      }
      isNumber = false;
      return parseCounterText(key, await client.update(key, (text) => addToText(key, text, step), options)).total;
    },
    async total() {
      const options = signalOptionOf('counter.total', 1, arguments);
      return parseCounterText(key, await getWithOptions(client, key, options)).total;
    },
  };
}

function addToText(key: string, text: string | null, by: bigint): string {
  const { total, suffix } = parseCounterText(key, text);
  if (suffix === '' && fitsIn64Bits(total + by)) return `${BigInt.asUintN(64, total + by)}`;
  return `${total + by} ${suffix || OVERFLOW_SUFFIX}`;
}

/** Trailing spaces are not a suffix: the server pads a number that gets shorter. */
export function parseCounterText(
  key: string,
  text: string | null,
): { readonly total: bigint; readonly suffix: string } {
  const [, digits, suffix = ''] = /^(-?\d+)(?: (.*))?$/.exec(text?.trimEnd() ?? '0') ?? [];
  if (digits === undefined)
    throw failureError('REQUEST_REFUSED', {
      message: `the item ${previewValue(key)} is not a counter`,
      reason: 'NOT_A_NUMBER',
    });
  const total = BigInt(digits);
  const isTwosComplement = suffix === '' && total === BigInt.asUintN(64, total);
  return { total: isTwosComplement ? BigInt.asIntN(64, total) : total, suffix };
}

function fitsIn64Bits(number: bigint): boolean {
  return number === BigInt.asIntN(64, number);
}
