import type { Clock } from './clock.ts';
import { RaftkvError } from './errors.ts';

/** The logger interface, and rate limiting for repeated warnings. */

/** The subset of the pino logger interface that raftkv uses. Tests implement it too. */
export interface Logger {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}

/** Discards every line. For tests and tools. */
export const silentLogger: Logger = { debug() {}, info() {}, warn() {}, error() {} };

/** The minimum interval between two warnings of the same kind. */
export const REPEATED_WARNING_INTERVAL_MS = 10_000;

/**
 * Logs warnings that may repeat indefinitely. The first warning of a kind is logged immediately; later ones are logged
 * at most once per interval, with a count of those suppressed in between.
 */
export interface RateLimitedLog {
  /** The number of distinct kinds must be bounded, because a counter is kept for each one forever. */
  warn(kind: string, error: Error, fields: object): void;
}

export function createRateLimitedLog(
  clock: Clock,
  logger: Logger,
  intervalMs = REPEATED_WARNING_INTERVAL_MS,
): RateLimitedLog {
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
 * The log levels, least severe first. They are defined here because `--help` needs them and must not load the
 * configuration schema.
 */
export const LOG_LEVELS = ['debug', 'info', 'warn', 'error'] as const;
