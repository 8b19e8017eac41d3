import type { ResultCode, ResultDetail } from '../../kv/operations/operations.ts';
import type { Failure } from '../../replica/failure.ts';
import { Command, commandSpecOf } from '../../requests/commands.ts';

function zeroFailureCounts(): Record<Failure, number> {
  return { timeout: 0, stopping: 0, overtaken: 0, outOfService: 0, diskFull: 0 };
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
    sessions_refused: 0,
    bytes_read: 0,
    bytes_written: 0,
    failed_reads: zeroFailureCounts(),
    failed_writes: zeroFailureCounts(),
  };
}

export type Counters = ReturnType<typeof newCounters>;

/** Counts a write with this result. If the counters depend on meta flags, pass the equivalent classic command. */
export function countWrite(command: Command, code: ResultCode, counters: Counters): void {
  const hit = code !== 'notFound';
  countRefusal(code, counters);
  const group = commandSpecOf(command).counters;
  switch (group) {
    case 'set':
      counters.cmd_set++;
      return;
    case 'oversizedSet':
      counters.cmd_set++;
      counters.store_too_large++;
      return;
    case 'delete':
      if (hit) counters.delete_hits++;
      else counters.delete_misses++;
      return;
    case 'incr':
      if (hit) counters.incr_hits++;
      else counters.incr_misses++;
      return;
    case 'decr':
      if (hit) counters.decr_hits++;
      else counters.decr_misses++;
      return;
    case 'touch':
      countTouch(hit, counters);
      return;
    case 'flush':
      counters.cmd_flush++;
      return;
    case 'cas':
      counters.cmd_set++;
      if (code === 'stored') counters.cas_hits++;
      else if (code === 'exists') counters.cas_badval++;
      else if (!hit) counters.cas_misses++;
      return;
    case 'byFlags':
    case 'none':
      return;
    default:
      group satisfies never;
  }
}

export function countRefusal(code: ResultCode, counters: Counters): void {
  if (code === 'tooLarge') counters.store_too_large++;
  if (code === 'outOfMemory') counters.store_no_memory++;
}

export function countTouch(isHit: boolean, counters: Counters): void {
  counters.cmd_touch++;
  if (isHit) counters.touch_hits++;
  else counters.touch_misses++;
}

/**
 * Counts each command of a committed transaction, or the command that made it fail.
 * @param commands the `Command` of each, as one character
 */
export function countCommit(detail: ResultDetail | null, commands: string, counters: Counters): void {
  // A retry in a session gets the remembered refusal even if it has fewer commands. A missing one counts as a `set`.
  const commandAt = (index: number) => (commands.charCodeAt(index) || Command.set) as Command;
  if (detail?.kind === 'commit') {
    for (const [index, { code }] of detail.results.entries()) countWrite(commandAt(index), code, counters);
  } else if (detail?.kind === 'refusal') {
    countWrite(commandAt(detail.position - 1), detail.reason, counters);
  }
}
