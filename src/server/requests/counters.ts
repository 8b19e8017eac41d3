import { isReplay, opTraits, type ResultCode } from '../../kv/operations/operations.ts';
import type { Failure } from '../../replica/failure.ts';
import { argumentOf } from '../../requests/arguments.ts';
import { Command, type CounterGroup, commandSpecOf } from '../../requests/commands.ts';
import type { MetaFlags } from '../../requests/meta-flags.ts';
import type { Slot } from './slots.ts';

function zeroFailureCounts(): Record<Failure, number> {
  return { timeout: 0, stopping: 0, overtaken: 0, outOfService: 0, diskFull: 0, lowLevel: 0 };
}

/**
 * Counts the requests of this node's clients since the start or the last `stats reset`. The names are memcached's where
 * it has one.
 */
export function newCounters() {
  return {
    total_connections: 0,
    rejected_connections: 0,
    cmd_get: 0,
    cmd_set: 0,
    cmd_flush: 0,
    cmd_touch: 0,
    cmd_meta: 0,
    get_hits: 0,
    get_misses: 0,
    delete_hits: 0,
    delete_misses: 0,
    incr_hits: 0,
    incr_misses: 0,
    decr_hits: 0,
    decr_misses: 0,
    cas_hits: 0,
    cas_misses: 0,
    cas_badval: 0,
    touch_hits: 0,
    touch_misses: 0,
    store_too_large: 0,
    store_no_memory: 0,
    auth_cmds: 0,
    auth_errors: 0,
    idle_kicks: 0,
    memory_kicks: 0,
    log_watcher_skipped: 0,
    log_watcher_sent: 0,
    bytes_read: 0,
    bytes_written: 0,
    failed_reads: zeroFailureCounts(),
    failed_writes: zeroFailureCounts(),
    write_conflicts: 0,
    writes_out_of_bounds: 0,
    replayed_request_ids: 0,
    refused_request_ids: { requestIdReused: 0, requestLate: 0, tooManyRequestIds: 0 },
  };
}

export type Counters = ReturnType<typeof newCounters>;

/** Counts a request that has been answered, in any protocol. `recordFetch` counts the keys that it has read. */
export function countResult(slot: Slot, counters: Counters): void {
  if (isReplay(slot.detail)) counters.replayed_request_ids++;
  else if (!slot.isSessionRetry) countContention(slot, counters);
  count(commandSpecOf(slot.command).counters, slot.code, slot, counters);
}

/** Single writes count too, because the client library commits a transaction on one key as a conditional write. */
function countContention(slot: Slot, counters: Counters): void {
  const code = slot.detail?.kind === 'refusal' ? slot.detail.reason : slot.code;
  if (code === 'outOfBounds') counters.writes_out_of_bounds++;
  else if ((code === 'exists' || code === 'notStored' || code === 'notFound') && isConditional(slot))
    counters.write_conflicts++;
}

/** Tells a failed condition from a plain miss, such as that of a `delete` or an `append`. */
function isConditional({ command, argument }: Slot): boolean {
  if (argument?.kind === 'proposedTransaction') return true;
  if (argument?.kind === 'meta') return argument.has('C') || argument.mode === 'E' || argument.mode === 'R';
  const { op } = commandSpecOf(command);
  return op !== null && opTraits(op).condition !== 'none';
}

function count(group: CounterGroup, code: ResultCode, slot: Slot, counters: Counters): void {
  const isMiss = code === 'notFound';
  switch (group) {
    case 'setOrCas':
      count(isCompareAndSet(slot.meta) ? 'cas' : 'set', code, slot, counters);
      return;
    case 'incrOrDecr':
      count(slot.meta.isDecrement ? 'decr' : 'incr', code, slot, counters);
      return;
    case 'perCommand':
      countTransaction(slot, counters);
      return;
    case 'set':
      counters.cmd_set++;
      break;
    case 'oversizedSet':
      counters.cmd_set++;
      counters.store_too_large++;
      break;
    case 'oversizedMetaSet':
      counters.store_too_large++;
      break;
    case 'cas':
      counters.cmd_set++;
      if (code === 'stored') counters.cas_hits++;
      else if (code === 'exists') counters.cas_badval++;
      else if (isMiss) counters.cas_misses++;
      break;
    case 'delete':
      if (code === 'deleted') counters.delete_hits++;
      else if (code === 'exists' || isMiss) counters.delete_misses++;
      break;
    case 'incr':
      if (code === 'number') counters.incr_hits++;
      else if (isMiss) counters.incr_misses++;
      break;
    case 'decr':
      if (code === 'number') counters.decr_hits++;
      else if (isMiss) counters.decr_misses++;
      break;
    case 'touch':
      if (code === 'touched' || isMiss) countTouch(!isMiss, counters);
      break;
    case 'flush':
      counters.cmd_flush++;
      break;
    case 'get':
    case 'getAndTouch':
    case 'metaTouch':
    case 'none':
      break;
    default:
      group satisfies never;
  }
  if (code === 'tooLarge') counters.store_too_large++;
  else if (code === 'outOfMemory') counters.store_no_memory++;
}

/** As in memcached, appending or prepending with a CAS value does not count as a `cas`. */
function isCompareAndSet(meta: MetaFlags): boolean {
  return meta.has('C') && meta.mode !== 'A' && meta.mode !== 'P';
}

/** Counts each command of a committed transaction, or the command that made it fail. */
function countTransaction(slot: Slot, counters: Counters): void {
  const { detail } = slot;
  const { commands } = argumentOf(slot, 'proposedTransaction');
  // A retry in a session gets the remembered refusal even if it has fewer commands. A missing one counts as a `set`.
  const groupAt = (index: number) => commandSpecOf(commands[index] ?? Command.set).counters;
  if (detail?.kind === 'commit') {
    for (const [index, { code }] of detail.results.entries()) count(groupAt(index), code, slot, counters);
  } else if (detail?.kind === 'refusal') count(groupAt(detail.position - 1), detail.reason, slot, counters);
}

export function countGet(isHit: boolean, counters: Counters): void {
  counters.cmd_get++;
  if (isHit) counters.get_hits++;
  else counters.get_misses++;
}

export function countTouch(isHit: boolean, counters: Counters): void {
  counters.cmd_touch++;
  if (isHit) counters.touch_hits++;
  else counters.touch_misses++;
}
