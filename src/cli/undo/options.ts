import { InvalidArgumentError, Option } from 'commander';
import { parseTime, TIME_FORMATS } from '../../replay/times.ts';

/** Options shared by the commands that replay a history. This file loads with `--help`, so it imports little. */

/** Parses a time to milliseconds since the Unix epoch. */
export function parseTimeOption(text: string): number {
  const timeMs = parseTime(text, Date.now());
  if (timeMs === null) throw new InvalidArgumentError(`It must be ${TIME_FORMATS}.`);
  return timeMs;
}

/** Creates the `--at` option, whose value is a time in milliseconds or `latest`. */
export function atOption(description: string): Option {
  return new Option('--at <time>', description).argParser((text) => (text === 'latest' ? text : parseTimeOption(text)));
}

export function archiveOption(): Option {
  return new Option('--archive <directory>', 'archive to read (default: archive.dir in the configuration)');
}
