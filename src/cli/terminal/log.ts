import { fstatSync, writeSync } from 'node:fs';
import { type DestinationStream, type Logger as PinoLogger, pino, stdTimeFunctions } from 'pino';
import { thisPlatform } from '../../base/platform.ts';
import { printable, printableLines } from '../../base/printable.ts';
import { loadConfig } from '../../config/load.ts';
import { isPipe } from './capabilities.ts';
import type { CommonOptions } from './options.ts';
import { withRunnableCommands } from './suggested-commands.ts';

/** Log output for `raftkv node` and `raftkv spawn`: JSON lines, pretty-printed on a terminal. */

/**
 * Creates a synchronous logger, so that the last lines before a crash are not lost. The cost is acceptable because
 * nothing on the request path logs. The result satisfies the `Logger` interface of the lower layers.
 * @param fields added to every line, such as `{ node: 1 }`
 */
export function createLogger(level: string, fields: object, to: DestinationStream = createOutput()): PinoLogger {
  return pino(
    {
      level,
      base: fields,
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    // JSON leaves C1 controls and bidirectional marks unescaped, and log files are read in terminals too.
    { write: (line) => to.write(printableLines(line)) },
  );
}

/** Rereads the log level from the configuration. If the configuration is invalid, the level is left unchanged. */
export function reloadLogLevel(logger: PinoLogger, options: CommonOptions): void {
  try {
    const { config } = loadConfig({ file: options.config, environment: process.env, flags: options });
    logger.level = config.logLevel;
  } catch (error) {
    logger.error({ err: error }, 'cannot reload the log level');
  }
}

const ESCAPE = '\u001b';

/** Returns a function that pretty-prints a JSON log line. Imports pino-pretty lazily because it is slow to load. */
export async function createPretty(useColors: boolean): Promise<(line: string) => string> {
  // In the ES module bundle, a lazily imported CommonJS package has only a default export.
  const { prettyFactory } = (await import('pino-pretty')).default;
  const pretty = prettyFactory({ ...PRETTY_OPTIONS, colorize: useColors });
  // Keep ESC, which here only starts color codes, but escape the other control characters that JSON lets through.
  return (line) =>
    withRunnableCommands(pretty(line) ?? '')
      .split(ESCAPE)
      .map(printableLines)
      .join(ESCAPE);
}

/** The most output buffered for a pipe, which bounds memory use if the reader stalls. */
const BUFFERED_CHARACTERS_MAX = 1024 * 1024;

/** Writes text without blocking. Returns false if the text could not be written. */
type Sink = (text: string) => boolean;

/**
 * Creates a log destination that passes each JSON line through `format` and writes it to stdout. It never throws or
 * blocks: if the disk is full, the pipe is closed or the reader has stalled, lines are dropped. Once writing works
 * again, it first logs how many lines were dropped. The exception is a terminal paused with Ctrl-S, which blocks.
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
  const msg =
    count === 1
      ? '1 log line is missing here, because it could not be written'
      : `${count} log lines are missing here, because they could not be written`;
  return `${JSON.stringify({ level: 'warn', time, dropped: count, msg })}\n`;
}

function createStdoutSink(): Sink {
  const isConsole = !thisPlatform.hasByteTerminals && process.stdout.isTTY;
  if (!isConsole && !isPipe(1) && !fstatSync(1).isSocket()) return createFileSink((text) => writeSync(1, text));
  // Every write to a closed pipe emits an error, which would otherwise crash the process.
  process.stdout.on('error', () => {});
  return (text) => {
    const { writable, writableLength } = process.stdout;
    if (!writable || writableLength > BUFFERED_CHARACTERS_MAX) return false;
    process.stdout.write(text);
    return true;
  };
}

/**
 * Wraps `write`, which returns the number of bytes written. If a full disk truncates a line, the next write starts with
 * a line break.
 */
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

/** Produces lines such as `[12:04:05.123] INFO: listening {"clientPort":11211}`. */
const PRETTY_OPTIONS = {
  translateTime: 'SYS:HH:MM:ss.l',
  ignore: 'node',
  singleLine: true,
  // A message may contain text from a peer, so escape it to prevent forged log lines. Fields are printed as JSON.
  // The indented list in an error's message is joined into one line.
  messageFormat: (log: Record<string, unknown>, messageKey: string) =>
    printable(String(log[messageKey] ?? '').replaceAll('\n  ', '  ')),
} as const;

/** Whether to use color on a stream: only on a terminal, and subject to NO_COLOR and FORCE_COLOR. */
export function supportsColor(stream: NodeJS.WriteStream): boolean {
  return stream.isTTY === true && stream.hasColors();
}
