import type { Clock } from './clock.ts';
import { RaftkvError } from './errors.ts';

/** The part of a logger that raftkv uses. pino implements it, and so do the recorders of tests. */
export interface Logger {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}

/** Discards every line. For tests and tools. */
export const silentLogger: Logger = { debug() {}, info() {}, warn() {}, error() {} };

/** A warning of the same kind is logged at most this often. */
export const REPEATED_WARNING_MS = 10_000;

/**
 * Logs warnings that may repeat without end. The first warning of a kind is logged at once; later ones at most once per
 * interval, with the number of those that were suppressed since.
 */
export interface RateLimitedLog {
  /** The number of kinds must be bounded, because each kind keeps a counter forever. */
  warn(kind: string, error: Error, fields: object): void;
}

export function createRateLimitedLog(clock: Clock, logger: Logger, intervalMs = REPEATED_WARNING_MS): RateLimitedLog {
  const kinds = new Map<string, { lastMs: number; suppressed: number }>();
  return {
    warn(kind, error, fields) {
      const nowMs = clock.monotonicMs();
      const previous = kinds.get(kind);
      if (previous !== undefined && nowMs - previous.lastMs < intervalMs) {
        previous.suppressed += 1;
        return;
      }
      kinds.set(kind, { lastMs: nowMs, suppressed: 0 });
      const codeAndRemedy = error instanceof RaftkvError ? { code: error.code, remedy: error.remedy } : {};
      logger.warn({ ...fields, ...codeAndRemedy, suppressed: previous?.suppressed ?? 0 }, error.message);
    },
  };
}

/**
 * The log levels, least severe first. They are not in the configuration schema, because `--help` needs them and must
 * not load the schema.
 */
export const LOG_LEVELS = ['debug', 'info', 'warn', 'error'] as const;

/**
 * Everything that a terminal obeys or that can hide text: controls, bidirectional marks, half characters, line
 * separators. Joiners, soft hyphens and tags are parts of words, emoji and flags.
 */
const UNPRINTABLE = /(?!\t|\u00ad|\u200c|\u200d|[\u{e0020}-\u{e007f}])[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu;

/**
 * Text from a peer, a client or a file, made safe for a log line and a terminal: one line, whose control characters are
 * written as `\u001b`. In JSON that is the same text.
 */
export function printable(text: string): string {
  return text.replace(UNPRINTABLE, (character) => {
    let escaped = '';
    for (let i = 0; i < character.length; i++) {
      escaped += `\\u${character.charCodeAt(i).toString(16).padStart(4, '0')}`;
    }
    return escaped;
  });
}
