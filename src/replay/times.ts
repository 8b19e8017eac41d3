/** Parses the times that users give to commands, and formats times for them in the local time zone. */

const UNIT_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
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
 * without a date is today. Returns milliseconds since the Unix epoch, or null if the text is not a valid time.
 */
export function parseTime(text: string, nowMs: number): number | null {
  const trimmed = text.trim();
  if (trimmed === '') return null;
  if (trimmed === 'now') return nowMs;
  const timeMs = DURATION.test(trimmed) ? nowMs - durationMs(trimmed) : parseTimestamp(trimmed, nowMs);
  return timeMs === null ? null : Math.max(0, timeMs);
}

function durationMs(text: string): number {
  const parts = [...text.matchAll(DURATION_PART)];
  return Math.round(parts.reduce((sum, [, count, unit = '']) => sum + Number(count) * (UNIT_MS[unit] ?? 0), 0));
}

function parseTimestamp(text: string, nowMs: number): number | null {
  const groups = TIMESTAMP.exec(text)?.groups;
  if (groups === undefined) return null;
  const { year, month, day, hour = '0', minute = '00', second = '00', fraction = '' } = groups;
  const { zone, sign, zoneHour = '0', zoneMinute = '0' } = groups;
  const zoneOffsetMs = (sign === '-' ? -1 : 1) * (Number(zoneHour) * 60 + Number(zoneMinute)) * 60_000;
  const offsetAt = (timeMs: number) => (zone === undefined ? localOffsetMs(timeMs) : zoneOffsetMs);
  const date = year === undefined ? wallClock(nowMs, offsetAt(nowMs)).slice(0, 10) : `${year}-${month}-${day}`;
  const wanted = `${date}T${hour.padStart(2, '0')}:${minute}:${second}.${fraction.padEnd(3, '0').slice(0, 3)}`;
  const timeMs = zone === undefined ? Date.parse(wanted) : Date.parse(`${wanted}Z`) - zoneOffsetMs;
  // `Date.parse` moves February 30, or an hour skipped by daylight saving time, to a different time.
  return !Number.isNaN(timeMs) && wallClock(timeMs, offsetAt(timeMs)) === wanted ? timeMs : null;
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
