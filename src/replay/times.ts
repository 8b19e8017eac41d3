/** Parses the times that users give to commands, and formats times for them in the local time zone. */

const DAY_MS = 86_400_000;
/** No time zone is further behind UTC. */
const OFFSET_MS_MIN = -12 * 3_600_000;

const UNIT_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: DAY_MS,
  w: 604_800_000,
};
const DURATION_PART = /(\d+(?:\.\d+)?)(ms|[smhdw])/g;
const DURATION = new RegExp(`^(?:${DURATION_PART.source})+$`);
const DATE = String.raw`(?<year>\d{4})-(?<month>\d\d)-(?<day>\d\d)`;
const CLOCK = String.raw`(?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d+))?)?`;
const ZONE = String.raw`(?<zone>Z|UTC|(?<sign>[+-])(?<zoneHour>[01]\d|2[0-3])(?::?(?<zoneMinute>[0-5]\d))?)`;
const TIMESTAMP = new RegExp(`^(?:${DATE}(?:[T ](?=\\d)|$))?(?:${CLOCK} ?${ZONE}?)?$`, 'i');

/** Describes the accepted formats, for help texts and error messages. */
export const TIME_FORMATS =
  'an ISO 8601 time such as 2026-03-14T14:02:00Z, a time today such as 14:02, or a duration ago such as 10m or 1h30m';

/**
 * Parses an ISO 8601 date or time, `now`, or a duration before `nowMs`. A time without a zone is local, and a time
 * without a date is today. Returns milliseconds since the Unix epoch, or null if the text is invalid or ambiguous.
 */
export function parseTime(text: string, nowMs: number): number | null {
  const [timeMs = null, ...others] = possibleTimes(text, nowMs);
  return others.length === 0 ? timeMs : null;
}

/** Like `parseTime`, but returns every meaning, earliest first. A local time has two when the clocks go back. */
export function possibleTimes(text: string, nowMs: number): number[] {
  const trimmed = text.trim();
  if (trimmed === '') return [];
  const times = isRelativeTime(trimmed) ? [nowMs - durationMs(trimmed)] : parseTimestamp(trimmed, nowMs);
  return times.map((timeMs) => Math.max(0, timeMs));
}

/** A time as the user gave it on the command line. */
export interface TimeOption {
  /** In milliseconds since the Unix epoch. */
  readonly timeMs: number;
  /** Whether the time was counted back from this machine's clock. */
  readonly isRelative: boolean;
}

/** Whether the text is `now` or a duration, whose meaning depends on whose clock is used. */
export function isRelativeTime(text: string): boolean {
  return text.trim() === 'now' || DURATION.test(text.trim());
}

function durationMs(text: string): number {
  const parts = [...text.matchAll(DURATION_PART)];
  return Math.round(parts.reduce((sum, [, count, unit = '']) => sum + Number(count) * (UNIT_MS[unit] ?? 0), 0));
}

function parseTimestamp(text: string, nowMs: number): number[] {
  const groups = TIMESTAMP.exec(text)?.groups;
  if (groups === undefined) return [];
  const { year, month, day, hour = '0', minute = '00', second = '00', fraction = '' } = groups;
  const { zone, sign, zoneHour = '0', zoneMinute = '0' } = groups;
  const zoneOffsetMs = (sign === '-' ? -1 : 1) * (Number(zoneHour) * 60 + Number(zoneMinute)) * 60_000;
  // 09:00-10:00 and 14:00-15:00 are meant as time spans. Reading the end as a UTC offset would select other hours.
  const isSpan = year === undefined && -zoneOffsetMs > (Number(hour) * 60 + Number(minute)) * 60_000;
  if (isSpan || zoneOffsetMs < OFFSET_MS_MIN) return [];
  const offsetAt = (timeMs: number) => (zone === undefined ? localOffsetMs(timeMs) : zoneOffsetMs);
  const date = year === undefined ? wallClock(nowMs, offsetAt(nowMs)).slice(0, 10) : `${year}-${month}-${day}`;
  const wanted = `${date}T${hour.padStart(2, '0')}:${minute}:${second}.${fraction.padEnd(3, '0').slice(0, 3)}`;
  const asUtcMs = Date.parse(`${wanted}Z`);
  if (Number.isNaN(asUtcMs)) return [];
  const offsets = new Set([offsetAt(asUtcMs - DAY_MS), offsetAt(asUtcMs + DAY_MS)]);
  const candidates = [...offsets].map((offsetMs) => asUtcMs - offsetMs).sort((a, b) => a - b);
  // No candidate matches February 30, or an hour skipped by daylight saving time.
  const matching = (start: string) => candidates.filter((ms) => wallClock(ms, offsetAt(ms)).startsWith(start));
  // A date alone means the start of that day, even where midnight is skipped or repeated.
  return text === date ? matching(date).slice(0, 1) : matching(wanted);
}

/** Later times are shown as this one. A client can choose an expiration time that no `Date` can represent. */
const FORMATTED_MS_MAX = Date.UTC(9999, 11, 31);

/** Formats a time as ISO 8601 with the local UTC offset, such as `2026-03-14T14:02:11.250+01:00`. */
export function formatTime(unlimitedMs: number): string {
  const timeMs = Math.min(unlimitedMs, FORMATTED_MS_MAX);
  const offsetMs = localOffsetMs(timeMs);
  const offset = `${offsetMs < 0 ? '-' : '+'}${wallClock(Math.abs(offsetMs), 0).slice(11, 16)}`;
  return `${wallClock(timeMs, offsetMs)}${offsetMs === 0 ? 'Z' : offset}`;
}

function localOffsetMs(timeMs: number): number {
  return -new Date(timeMs).getTimezoneOffset() * 60_000;
}

/** Returns the date and time at the given UTC offset, in ISO 8601 without a zone. */
function wallClock(timeMs: number, offsetMs: number): string {
  return new Date(timeMs + offsetMs).toISOString().slice(0, -1);
}
