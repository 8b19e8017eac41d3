import { afterEach, describe, expect, it, vi } from 'vitest';
import { formatTime, parseTime } from '../../src/replay/times.ts';

const NOW_MS = Date.parse('2026-03-14T23:30:00Z');

afterEach(() => {
  vi.unstubAllEnvs();
});

describe('parseTime', () => {
  it.each([
    ['now', '2026-03-14T23:30:00Z'],
    ['10m', '2026-03-14T23:20:00Z'],
    ['1h30m', '2026-03-14T22:00:00Z'],
    ['1.5s', '2026-03-14T23:29:58.500Z'],
    ['250ms', '2026-03-14T23:29:59.750Z'],
    ['2d', '2026-03-12T23:30:00Z'],
    ['9999w', '1970-01-01T00:00:00Z'],
    ['2026-03-14T14:02:11.25Z', '2026-03-14T14:02:11.250Z'],
    ['2026-03-14t14:02:11,123456z', '2026-03-14T14:02:11.123Z'],
    ['2026-03-14T14:02-05:00', '2026-03-14T19:02:00Z'],
    ['2026-03-14 14:02:11 +0530', '2026-03-14T08:32:11Z'],
    ['2026-03-14 14:02', '2026-03-14T13:02:00Z'],
    ['2026-07-01', '2026-06-30T22:00:00Z'],
    ['0:15', '2026-03-14T23:15:00Z'],
    ['14:02Z', '2026-03-14T14:02:00Z'],
  ])('reads %s in Berlin as %s', (text, expected) => {
    vi.stubEnv('TZ', 'Europe/Berlin');
    expect(parseTime(text, NOW_MS)).toBe(Date.parse(expected));
  });

  it.each(['', '10', '-5m', '10 minutes', 'yesterday', '2026-02-30', '25:00', '2026-03-14T', '2026-03-29T02:30'])(
    'rejects "%s"',
    (text) => {
      vi.stubEnv('TZ', 'Europe/Berlin');
      expect(parseTime(text, NOW_MS)).toBeNull();
    },
  );
});

describe('parseTime, when the clocks change', () => {
  it.each([
    ['Europe/Berlin', '2026-10-25T02:30', null],
    ['Australia/Lord_Howe', '2026-04-05T01:45', null],
    ['Europe/Berlin', '2026-10-25T02:30+01:00', '2026-10-25T01:30Z'],
    ['Europe/Berlin', '2026-10-25T03:00', '2026-10-25T02:00Z'],
    ['Europe/Berlin', '2026-10-25', '2026-10-24T22:00Z'],
    ['America/Santiago', '2026-09-06', '2026-09-06T04:00Z'],
    ['America/Santiago', '2026-04-05', '2026-04-05T04:00Z'],
    ['America/Havana', '2026-11-01', '2026-11-01T04:00Z'],
  ])('in %s, reads %s as %s', (zone, text, expected) => {
    vi.stubEnv('TZ', zone);
    expect(parseTime(text, NOW_MS)).toBe(expected && Date.parse(expected));
  });
});

it('does not mistake the end of a time span for a UTC offset', () => {
  for (const text of ['14:00-15:00', '9:00-10:00', '2026-03-14 14:00-15:00'])
    expect(parseTime(text, NOW_MS)).toBeNull();
  for (const text of ['14:00-05:00', '2026-03-14T09:00-10:00'])
    expect(parseTime(text, NOW_MS)).toBe(Date.parse('2026-03-14T19:00Z'));
});

describe('formatTime', () => {
  it('formats an expiration time beyond the range of Date', () => {
    expect(formatTime(2 ** 45 * 1000)).toMatch(/^9999-12-3/);
  });

  it.each([
    ['UTC', '2026-03-14T23:30:00.000Z'],
    ['Asia/Kolkata', '2026-03-15T05:00:00.000+05:30'],
    ['America/St_Johns', '2026-03-14T21:00:00.000-02:30'],
  ])('shows the offset of %s in a form that parses back', (zone, expected) => {
    vi.stubEnv('TZ', zone);
    expect(formatTime(NOW_MS)).toBe(expected);
    expect(parseTime(expected, 0)).toBe(NOW_MS);
  });
});
