import type { ResultCode } from '../../kv/operations/operations.ts';
import {
  DELETED,
  END,
  EXISTS,
  NON_NUMERIC,
  NOT_FOUND,
  NOT_STORED,
  OBJECT_TOO_LARGE,
  OK,
  OUT_OF_MEMORY,
  STORED,
  TOUCHED,
  WRITTEN_TWICE,
} from '../../memcached/replies.ts';
import { type Command, specOf } from '../../requests/commands.ts';
import { NOTHING } from '../../requests/request.ts';
import { SESSION_REFUSALS } from './session-answers.ts';
import type { Counters } from './slots.ts';

/** The reply to a write with this result. Those that have a text are written with it. */
export const REPLIES: Readonly<Record<ResultCode, Buffer>> = {
  stored: STORED,
  notStored: NOT_STORED,
  exists: EXISTS,
  notFound: NOT_FOUND,
  deleted: DELETED,
  touched: TOUCHED,
  ok: OK,
  nonNumeric: NON_NUMERIC,
  value: END,
  tooLarge: OBJECT_TOO_LARGE,
  outOfMemory: OUT_OF_MEMORY,
  number: NOTHING,
  committed: NOTHING,
  notCommitted: NOTHING,
  writtenTwice: WRITTEN_TWICE,
  ...SESSION_REFUSALS,
};

/** Counts a write with this result. If the counters depend on meta flags, pass the equivalent classic command. */
export function countWrite(command: Command, code: ResultCode, counters: Counters): void {
  const hit = code !== 'notFound';
  countRefusal(code, counters);
  const group = specOf(command).counters;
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
