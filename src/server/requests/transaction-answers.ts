import type { Result } from '../../kv/operations/operations.ts';
import { Command } from '../../requests/commands.ts';
import type { AnswerContext, Counters, Slot } from './slots.ts';
import { countWrite, REPLIES } from './write-results.ts';

/** Writes the reply to a `commit`, and counts its commands like any others. */
export function writeCommit(slot: Slot, context: AnswerContext): void {
  const { detail } = slot;
  const { output } = context;
  countCommit(slot, context.counters);
  if (detail?.kind === 'commit') {
    if (!slot.quiet) writeResults(detail.results, context);
    output.latin1(`COMMITTED ${detail.cas}\r\n`);
  } else if (detail?.kind === 'refusal') output.bytes(notCommitted(detail.position, REPLIES[detail.reason]));
  else output.bytes(REPLIES[slot.code]);
}

/** Writes one line per command. */
function writeResults(results: readonly Result[], { output }: AnswerContext): void {
  for (const { code, text } of results) {
    if (code === 'number') output.latin1(`${text}\r\n`);
    else output.bytes(REPLIES[code]);
  }
}

/** Counts the commands of a transaction like any others; of one that was refused, the command that was not possible. */
export function countCommit({ detail, commands }: Slot, counters: Counters): void {
  // A retry in a session gets the remembered refusal even if it has fewer commands. A missing one counts as a `set`.
  const commandAt = (index: number) => (commands.charCodeAt(index) || Command.set) as Command;
  if (detail?.kind === 'commit') {
    for (const [index, { code }] of detail.results.entries()) countWrite(commandAt(index), code, counters);
  } else if (detail?.kind === 'refusal') {
    countWrite(commandAt(detail.position - 1), detail.reason, counters);
  }
}

/** @param position of the command that was refused, counted from 1 */
export function notCommitted(position: number, refusal: Buffer): Buffer {
  return Buffer.concat([Buffer.from(`NOT_COMMITTED ${position} `), refusal]);
}
