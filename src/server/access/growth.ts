import { UINT64_DIGITS_MAX } from '../../kv/arithmetic.ts';
import { initialCountOf } from '../../kv/classic-commands.ts';
import type { PrefixIndex } from '../../kv/items/prefix-index.ts';
import { accountedBytesOf, type Store, storeGrowthBytes } from '../../kv/items/store.ts';
import type { StoredItem } from '../../kv/items/stored-item.ts';
import { CommandReader } from '../../kv/operations/command-reader.ts';
import { casFromHalves } from '../../kv/operations/meta.ts';
import { Op, type OpTraits, opTraits } from '../../kv/operations/operations.ts';
import { Command } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import type { Quota } from './quotas.ts';

/**
 * Predicts from this node's store how many bytes a write will add.
 *
 * A conditional write counts as if it succeeded, because a pending write may yet make its condition true: otherwise,
 * `delete` followed by `add` could replace every small item with a large one. Changing a counter counts as no growth,
 * because it never exceeds 20 digits. That includes the `cas … keepttl` of a number, with which a client increments a
 * counter that it has read.
 */

/** What a write adds to one quota. */
export interface Growth {
  readonly quota: Quota;
  bytes: number;
  /**
   * What a transaction expects to free without checking the items' CAS values. It is not subtracted from `bytes`,
   * because any number of concurrent transactions could claim the same item.
   */
  uncertainFreedBytes: number;
}

/** Whether a request for a single key can create or enlarge its item. */
export function mayGrow(op: Op, request: Request): boolean {
  const growth = growthRuleOf(op, request.exptimeSeconds);
  if (growth === 'byMetaFlags') return op === Op.metaSet || request.meta.has('N');
  return growth !== 'none' && growth !== 'removes';
}

/** A sum with a negative exptime creates no counter. */
function growthRuleOf(op: Op, exptimeSeconds: number): OpTraits['growth'] {
  const { growth } = opTraits(op);
  return growth === 'createsCounter' && exptimeSeconds < 0 ? 'none' : growth;
}

/** @param request one for which `mayGrow` is true */
export function requestGrowthBytes(op: Op, request: Request, input: Buffer, item: StoredItem | undefined): number {
  const { growth } = opTraits(op);
  const { meta } = request;
  const keyLength = request.keyEnd - request.keyStart;
  const valueLength = op === Op.boundedSum ? newCounterLength(request) : request.valueEnd - request.valueStart;
  if (item !== undefined && isCounterChange(op, input, request.valueStart, valueLength)) return 0;
  if (growth !== 'byMetaFlags') return growthBytes(growth, keyLength, item, valueLength);
  if (op === Op.metaSet)
    return growthBytes(meta.mode === 'A' || meta.mode === 'P' ? 'extends' : 'replaces', keyLength, item, valueLength);
  if (item !== undefined) return 0;
  const value = op === Op.metaGet ? '' : String(casFromHalves(meta.initialValue.high, meta.initialValue.low));
  return storeGrowthBytes(keyLength, item, value.length);
}

/** The value of a bounded sum is its bound, which is not stored. A decrease creates its counter as 0. */
function newCounterLength({ command, argHigh, argLow }: Request): number {
  return command === Command.boundedSumUp ? `${casFromHalves(argHigh, argLow)}`.length : 1;
}

function growthBytes(
  rule: OpTraits['growth'],
  keyLength: number,
  item: StoredItem | undefined,
  valueLength: number,
): number {
  switch (rule) {
    case 'none':
      return 0;
    case 'replaces':
      return storeGrowthBytes(keyLength, item, valueLength);
    // Without the flags, assume the most.
    case 'byMetaFlags':
    case 'extends':
      return item === undefined ? storeGrowthBytes(keyLength, item, valueLength) : valueLength;
    case 'createsCounter':
      return item === undefined ? storeGrowthBytes(keyLength, item, valueLength) : 0;
    case 'removes':
      return item === undefined ? 0 : -accountedBytesOf(item);
  }
}

const command = new CommandReader();

/** Returns an entry for each quota whose use the transaction may increase. */
export function transactionGrowth(encoded: Buffer, quotas: PrefixIndex<Quota>, store: Store): Growth[] {
  const growths = new Map<Quota, Growth>();
  const checkedItems = new Set<number>();
  for (let at = 0; at < encoded.length; ) {
    at = command.read(encoded, at);
    const matches = quotas.matching(encoded, command.keyStart, command.valueStart);
    if (matches.length === 0) continue;
    const item = store.find(encoded, command.keyStart, command.valueStart);
    if (item !== undefined && requiresCas(command)) checkedItems.add(item.location);
    const bytes = commandGrowthBytes(command, encoded, item);
    const isUncertain = bytes < 0 && item !== undefined && !checkedItems.has(item.location);
    for (const quota of matches) {
      const growth = growths.get(quota) ?? { quota, bytes: 0, uncertainFreedBytes: 0 };
      if (isUncertain) growth.uncertainFreedBytes -= bytes;
      else growth.bytes += bytes;
      growths.set(quota, growth);
    }
  }
  return [...growths.values()].filter(({ bytes }) => bytes > 0);
}

function requiresCas(reader: CommandReader): boolean {
  const { condition } = opTraits(reader.op);
  return (condition === 'cas' || condition === 'casOrMissing') && reader.cas() !== 0;
}

function commandGrowthBytes(reader: CommandReader, encoded: Buffer, item: StoredItem | undefined): number {
  const { op, keyLength, valueStart, valueLength, exptimeSeconds } = reader;
  // `raftkv undo` deletes with a `cas` whose item has already expired.
  const rule = op === Op.cas && exptimeSeconds < 0 ? 'removes' : growthRuleOf(op, exptimeSeconds);
  const newLength = rule === 'createsCounter' ? initialCountOf(reader).length : valueLength;
  const bytes = growthBytes(rule, keyLength, item, newLength);
  return item !== undefined && isCounterChange(op, encoded, valueStart, valueLength) ? Math.min(bytes, 0) : bytes;
}

function isCounterChange(op: Op, bytes: Buffer, valueStart: number, valueLength: number): boolean {
  if (op !== Op.casKeepTtl || valueLength > UINT64_DIGITS_MAX) return false;
  return /^\d+$/.test(bytes.toString('latin1', valueStart, valueStart + valueLength));
}
