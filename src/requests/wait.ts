/** The options with which a request waits for a lock, the same for all protocols. */
import type { WaitRequest } from './arguments.ts';
import { Command } from './commands.ts';
import type { Request } from './request.ts';

/** Bounds how long a client that has vanished without closing its connection can still be given a lock. */
export const WAIT_MS_MAX = 3_600_000;
/** Enough for any lock. It keeps a waiting request small enough that the node still reads, and notices a disconnect. */
export const WAITING_VALUE_BYTES_MAX = 4096;

/** Parses `MS` or `MS,WAITED`. Returns null if it is malformed or out of range. */
export function parseWait(text: string): WaitRequest | null {
  const [, limit, waited = 0] = /^(\d{1,12})(?:,(\d{1,12}))?$/.exec(text) ?? [];
  return Number(limit) <= WAIT_MS_MAX ? { kind: 'wait', limitMs: Number(limit), waitedMs: Number(waited) } : null;
}

/** Returns null unless the request is an `add` that may wait. */
export function waitOf({ command, argument }: Request): WaitRequest | null {
  return command === Command.add && argument?.kind === 'wait' && argument.limitMs > 0 ? argument : null;
}

/** Whether the request is an `add` that respects the key's queue, if only by failing with `wait=0`. */
export function respectsQueue({ command, argument }: Request): boolean {
  return command === Command.add && argument?.kind === 'wait';
}
