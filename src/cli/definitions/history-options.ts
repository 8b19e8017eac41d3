import { InvalidArgumentError, Option } from 'commander';
import { formatTime, isRelativeTime, possibleTimes, TIME_FORMATS, type TimeOption } from '../../replay/times.ts';
import type { Command } from '../terminal/command.ts';
import { listParser, withConfigOption } from '../terminal/options.ts';

/** Options shared by the commands that replay a history. This file loads with `--help`, so it imports little. */

function parseTimeOption(text: string): TimeOption {
  const [timeMs, laterMs] = possibleTimes(text, Date.now());
  if (timeMs === undefined) throw new InvalidArgumentError(`It must be ${TIME_FORMATS}.`);
  if (laterMs === undefined) return { timeMs, isRelative: isRelativeTime(text) };
  throw new InvalidArgumentError(
    `That local time occurs twice, because the clocks go back. Use ${formatTime(timeMs)} or ${formatTime(laterMs)}.`,
  );
}

/** Parses a log index or a session id, which can be any safe integer. */
function parseCounter(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  throw new InvalidArgumentError('It must be a positive integer.');
}

/** Creates the `--at` option, whose value is a `TimeOption` or `latest`. */
export function atOption(description: string): Option {
  return new Option('--at <time>', description).argParser((text) => (text === 'latest' ? text : parseTimeOption(text)));
}

export function archiveOption(): Option {
  return new Option('--archive <directory>', 'archive to read (default: archive.dir in the configuration)');
}

export function offlineOption(): Option {
  return new Option('--offline', 'read only the archive, without contacting the nodes');
}

export const SELECTION_NOTES = `A time is ${TIME_FORMATS}.\nSee docs/guides/undo.md.`;

export function withSelectionOptions(command: Command): Command {
  return withConfigOption(command)
    .option('--prefix <prefix>', 'select changes to keys that start with this prefix')
    .option('--user <name>', 'select changes made by this user')
    .option('--since <time>', 'select changes made at or after this time', parseTimeOption)
    .option('--until <time>', 'select changes made at or before this time', parseTimeOption)
    .option('--last-entry <index>', 'select changes up to this log entry', parseCounter)
    .option(
      '--session <id>',
      'select changes made in this client session, such as those of one undo; can be repeated',
      listParser(parseCounter),
    )
    .addOption(archiveOption());
}
