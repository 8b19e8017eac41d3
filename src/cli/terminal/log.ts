import { fstatSync, writeSync } from 'node:fs';
import { type DestinationStream, type Logger as PinoLogger, pino, stdTimeFunctions } from 'pino';
import { printable } from '../../base/logger.ts';
import { loadConfig } from '../../config/load.ts';
import type { CommonOptions } from './options.ts';
import { printableLines } from './output.ts';

/**
 * A logger that writes each line before it returns, so that the last words of a dying process are not lost. That
 * costs 5 to 10 µs a line, and nothing on the path of a request logs. Satisfies `Logger` of the lower floors.
 * @param fields of every line, as `{ node: 1 }`
 */
export function createLogger(level: string, fields: object, to: DestinationStream = createOutput()): PinoLogger {
  return pino(
    {
      level,
      base: fields,
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    to,
  );
}

/** Takes the log level of the present configuration. If that has a mistake, the level stays. */
export function reloadLogLevel(logger: PinoLogger, options: CommonOptions): void {
  try {
    const { config } = loadConfig({ file: options.config, environment: process.env, flags: options });
    logger.level = config.logLevel;
  } catch (error) {
    logger.error({ err: error }, 'the log level could not be read again');
  }
}

const ESCAPE = '\u001b';

/** Returns what makes a line of JSON readable for a person. Loads pino-pretty, which costs some 25 ms. */
export async function createPretty(useColors: boolean): Promise<(line: string) => string> {
  const { prettyFactory } = await import('pino-pretty');
  const pretty = prettyFactory({ ...PRETTY_OPTIONS, colorize: useColors });
  // Only the colours begin with an escape character. Others that a terminal obeys are not escaped in JSON.
  return (line) =>
    String(pretty(line) ?? '')
      .split(ESCAPE)
      .map(printableLines)
      .join(ESCAPE);
}

/** Text that waits for the reader of a pipe. A reader that stands still costs no more memory than this. */
const BUFFERED_CHARACTERS_MAX = 1024 * 1024;

/** Takes text at once, or not at all. */
type Sink = (text: string) => boolean;

/**
 * Standard output for lines of JSON, each written as `format` gives it. It never throws and never waits: lines that
 * cannot be written, because a disk is full, a pipe is closed or its reader stands still, are dropped. When lines can
 * be written again, the first one says how many are missing.
 */
export function createOutput(format = (line: string) => line, sink: Sink = createStdoutSink()): DestinationStream {
  let dropped = 0;
  return {
    write(line) {
      if (dropped > 0 && sink(format(droppedLine(dropped)))) dropped = 0;
      if (dropped > 0 || !sink(format(line))) dropped += 1;
    },
  };
}

function droppedLine(count: number): string {
  const time = new Date().toISOString();
  const msg = `${count} log lines are missing here, because they could not be written`;
  return `${JSON.stringify({ level: 'warn', time, dropped: count, msg })}\n`;
}

function createStdoutSink(): Sink {
  const kind = fstatSync(1);
  if (!kind.isFIFO() && !kind.isSocket()) return createFileSink((text) => writeSync(1, text));
  // A closed pipe is an error of each write.
  process.stdout.on('error', () => {});
  return (text) => {
    const { writable, writableLength } = process.stdout;
    if (!writable || writableLength > BUFFERED_CHARACTERS_MAX) return false;
    process.stdout.write(text);
    return true;
  };
}

/** `write` returns how many bytes it has written. A full disk may take a part of a line, which then ends there. */
export function createFileSink(write: (text: string) => number): Sink {
  let hasPartialLine = false;
  return (text) => {
    const whole = hasPartialLine ? `\n${text}` : text;
    try {
      const written = write(whole);
      if (written > 0) hasPartialLine = written < Buffer.byteLength(whole);
      return !hasPartialLine;
    } catch {
      return false;
    }
  };
}

/** `[12:04:05.123] INFO: listening {"clientPort":11211}` */
const PRETTY_OPTIONS = {
  translateTime: 'SYS:HH:MM:ss.l',
  ignore: 'node',
  singleLine: true,
  // A message may quote a peer, which must not forge a line. (Fields are printed as JSON.)
  messageFormat: (log: Record<string, unknown>, messageKey: string) => printable(String(log[messageKey] ?? '')),
} as const;

/** Whether to write colours to a stream: on a terminal, unless NO_COLOR or FORCE_COLOR says otherwise. */
export function supportsColor(stream: NodeJS.WriteStream): boolean {
  return stream.isTTY === true && stream.hasColors();
}
