/**
 * Commits a transaction that adds to counters without having read them.
 *
 * In a transaction, `incr` fails if the counter is missing, `add` fails if it exists, and a key can be written only
 * once. The commit therefore assumes that each counter exists, and is resent with the other command if that was wrong.
 * A rejected commit changes nothing. Creating the counter beforehand would leave it behind if the transaction failed.
 */
import type { Clock } from '../base/clock.ts';
import { UINT64_MAX } from './arguments.ts';
import type { Command, Commands } from './commands.ts';
import { buildWrite, storeCommand } from './items.ts';

/** The combined `sum` calls on one key. */
export interface Sum {
  readonly delta: bigint;
  /** Applies only if the counter is created; 0 for no TTL. */
  readonly ttlSeconds: number;
}

/**
 * Losing a race to create a counter takes two resends. Only a counter that is created or deleted between all of these
 * reaches the limit. That counts as a conflict, so that the transaction's backoff, timeout and signal apply.
 */
const RESENDS_PER_COUNTER_MAX = 32;

/** As on the server, a counter stops at 0 and wraps around at 2^64. */
export function addToCounter(count: bigint, delta: bigint): bigint {
  return count + delta < 0n ? 0n : BigInt.asUintN(64, count + delta);
}

/** Commits the sums atomically with `others`. Returns false after a conflict. */
export async function commitWithSums(
  commands: Commands,
  others: readonly Command[],
  sums: ReadonlyMap<string, Sum>,
  clock: Clock,
  mayResend: boolean,
): Promise<boolean> {
  let missingKeys = new Set<string>();
  for (let resends = 0; resends <= RESENDS_PER_COUNTER_MAX * sums.size; resends++) {
    const additions = [...sums].map(([key, sum]) => {
      const stored = commands.toPrefixedKey(key);
      return { key, parts: missingKeys.has(key) ? createCommand(stored, sum, clock) : changeCommand(stored, sum) };
    });
    // The sums go last: after a stale read, the function must run again even if a counter is not a number.
    const outcome = await commands.tryCommit([...others, ...additions], 'sum');
    if (outcome.isCommitted) return true;
    const failed = additions[outcome.failedIndex - others.length];
    if (failed === undefined || !mayResend) return false;
    // The response names only the first failure, so each further missing counter would cost another commit.
    if (sums.size > 1) missingKeys = await findMissing(commands, [...sums.keys()]);
    else missingKeys = new Set(missingKeys.has(failed.key) ? [] : [failed.key]);
  }
  return false;
}

async function findMissing(commands: Commands, keys: readonly string[]): Promise<Set<string>> {
  const found = await commands.getMany(keys);
  return new Set(keys.filter((key) => !found.has(key)));
}

function createCommand(stored: string, { delta, ttlSeconds }: Sum, clock: Clock): Command['parts'] {
  return storeCommand(stored, buildWrite(Buffer.from(`${addToCounter(0n, delta)}`), { ttlSeconds }), null, clock);
}

/** Combined amounts can exceed the 64 bits that the protocol accepts. */
function changeCommand(stored: string, { delta }: Sum): Command['parts'] {
  if (delta >= 0n) return [`incr ${stored} ${BigInt.asUintN(64, delta)}`];
  return [`decr ${stored} ${-delta > UINT64_MAX ? UINT64_MAX : -delta}`];
}
