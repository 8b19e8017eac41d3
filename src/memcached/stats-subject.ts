import { Command } from '../requests/commands.ts';

/** Interprets the arguments of `stats`, for the text and the binary protocol. */

export function splitStatsSubject(subject: string): { readonly topic: string; readonly argument: string } {
  const [topic = '', argument = ''] = subject.split(' ').filter((word) => word !== '');
  return { topic, argument };
}

/** The topics need different permissions, so they are different commands. */
export function statsCommandOf(subject: string): Command {
  const { topic, argument } = splitStatsSubject(subject);
  if (topic === 'conns' || topic === 'users' || (topic === 'detail' && argument === 'dump'))
    return Command.statsOfOthers;
  const isSwitch = topic === 'detail' && (argument === 'on' || argument === 'off');
  return topic === 'reset' || isSwitch ? Command.statsControl : Command.stats;
}
