/**
 * A guard requires an item to have certain flags (the command's argument) and a certain value (whose digest is the
 * command's value), or without a digest, to be missing. Unlike a CAS value, a client can predict these while its
 * earlier writes are in flight. A transaction that starts with a guard either commits or halts its session.
 */
import { digestValue } from '../base/value-digest.ts';
import type { CommandReader } from './operations/command-reader.ts';
import type { Item, ResultCode } from './operations/operations.ts';

/** Without this cache, each of a thousand small commands could make every replica hash the same megabyte. */
const largeValueDigests = new WeakMap<Buffer, string>();

/** Returns the reason to reject the guard, or null. */
export function checkGuard(guard: CommandReader, payload: Buffer, item: Item | undefined): ResultCode | null {
  const expected = payload.toString('latin1', guard.valueStart, guard.valueStart + guard.valueLength);
  if (item === undefined) return expected === '' ? null : 'notFound';
  return item.flags === guard.cas() && digestOf(item.stableValue) === expected ? null : 'exists';
}

function digestOf(value: string | Buffer): string {
  if (typeof value === 'string') return digestValue(Buffer.from(value, 'latin1'));
  const digest = largeValueDigests.get(value) ?? digestValue(value);
  largeValueDigests.set(value, digest);
  return digest;
}
