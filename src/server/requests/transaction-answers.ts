import type { ResultCode } from '../../kv/operations/operations.ts';
import type { Command } from '../../requests/commands.ts';
import type { AnswerContext, Counters, Slot } from './slots.ts';
import { countWrite, REPLIES } from './write-results.ts';

/** Writes the reply to a `commit`, and counts its commands like any others. */
export function writeCommit(slot: Slot, context: AnswerContext): void {
  const { code, text } = slot;
  countCommit(slot, context.counters);
  const [first = '', ...others] = text.split(' ');
  if (code === 'committed') {
    writeAnswers(slot, others, context);
    context.output.latin1(`COMMITTED ${first}\r\n`);
  } else if (code === 'notCommitted') {
    const [reason = ''] = others;
    context.output.bytes(notCommitted(Number(first), REPLIES[reason as ResultCode]));
  } else context.output.bytes(REPLIES[code]);
}

/** Writes one line per command. A copy of a write in a session has no answers. */
function writeAnswers(slot: Slot, answers: readonly string[], context: AnswerContext): void {
  if (slot.quiet) return;
  for (const answer of answers) {
    if (isNumber(answer)) context.output.latin1(`${answer}\r\n`);
    else context.output.bytes(REPLIES[answer as ResultCode]);
  }
}

function isNumber(answer: string): boolean {
  return /^\d/.test(answer);
}

/** Counts the commands of a transaction like any others; of one that was refused, the command that was not possible. */
export function countCommit({ code, text, commands }: Slot, counters: Counters): void {
  const [first, ...answers] = text.split(' ');
  const count = (position: number, answer: string) => {
    const result = isNumber(answer) ? 'number' : (answer as ResultCode);
    countWrite(commands.charCodeAt(position) as Command, result, counters);
  };
  if (code === 'committed') for (const [position, answer] of answers.entries()) count(position, answer);
  else if (code === 'notCommitted') count(Number(first) - 1, answers[0] ?? '');
}

/** @param position of the command that was refused, counted from 1 */
export function notCommitted(position: number, refusal: Buffer): Buffer {
  return Buffer.concat([Buffer.from(`NOT_COMMITTED ${position} `), refusal]);
}
