/** Formats numbers for display, with grouped digits, a unit and only the significant decimals. */

/** Avoids `Intl.NumberFormat`, which would first load about 4 MiB of locale data, at the start of every command. */
function numberText(value: number, decimalsMax: number): string {
  const rounded = `${Math.round(value * 10 ** decimalsMax) / 10 ** decimalsMax}`;
  return rounded.replace(/\d+/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, ','));
}

const oneDecimalText = (value: number): string => numberText(value, 1);
const twoDecimalsText = (value: number): string => numberText(value, 2);

export const countText = (count: number): string => numberText(count, 0);

/** Created on first use, because of the locale data. */
let shortFormat: Intl.NumberFormat | undefined;

/** Formats a count in few characters: `950`, `12.5K`, `3M`. */
export function shortCountText(count: number): string {
  shortFormat ??= new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 });
  return shortFormat.format(count);
}

/** Placeholder shown when a value is not available. */
export const UNKNOWN_PLACEHOLDER = '–';

/** Formats a count with its noun: `1 item`, `1,000 items`. */
export function formatCountWithNoun(count: number, noun: string, plural = `${noun}s`): string {
  return `${countText(count)} ${count === 1 ? noun : plural}`;
}

export function rateText(perSecond: number | null): string {
  if (perSecond === null) return UNKNOWN_PLACEHOLDER;
  return perSecond < 10 ? oneDecimalText(perSecond) : countText(perSecond);
}

export function millisecondsText(ms: number | null): string {
  if (ms === null) return UNKNOWN_PLACEHOLDER;
  if (ms < 1) return `${twoDecimalsText(ms)} ms`;
  if (ms < 10) return `${oneDecimalText(ms)} ms`;
  return ms < 1000 ? `${countText(ms)} ms` : `${oneDecimalText(ms / 1000)} s`;
}

const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'] as const;

export function bytesText(bytes: number): string {
  const step = bytes < 1 ? 0 : Math.min(BYTE_UNITS.length - 1, Math.floor(Math.log2(bytes) / 10));
  const amount = bytes / 1024 ** step;
  return `${amount < 10 ? oneDecimalText(amount) : countText(amount)} ${BYTE_UNITS[step]}`;
}

const MINUTE_SECONDS = 60;
const HOUR_SECONDS = 60 * MINUTE_SECONDS;
const DAY_SECONDS = 24 * HOUR_SECONDS;

/** Formats a duration with at most two units: `3 min 12 s`, `2 h 5 min`, `4 days`. */
export function durationText(seconds: number): string {
  const whole = Math.max(0, Math.floor(seconds));
  if (whole < MINUTE_SECONDS) return `${whole} s`;
  if (whole < HOUR_SECONDS) return formatTwoUnits(whole, MINUTE_SECONDS, 'min', 1, 's');
  if (whole < 2 * DAY_SECONDS) return formatTwoUnits(whole, HOUR_SECONDS, 'h', MINUTE_SECONDS, 'min');
  return `${Math.floor(whole / DAY_SECONDS)} days`;
}

function formatTwoUnits(seconds: number, large: number, largeUnit: string, small: number, smallUnit: string): string {
  const remainder = Math.floor((seconds % large) / small);
  return `${Math.floor(seconds / large)} ${largeUnit}${remainder === 0 ? '' : ` ${remainder} ${smallUnit}`}`;
}

export const timeText = (atMs: number): string => new Date(atMs).toLocaleTimeString();

/** Formats a list in English: `1`, `1 and 2`, `1, 2 and 3`. */
export function listText(words: readonly (string | number)[]): string {
  if (words.length < 2) return words.join('');
  return `${words.slice(0, -1).join(', ')} and ${words.at(-1)}`;
}

/** Sorts node ids for a message. Configuration files, connections and responses have them in any order. */
export const sortedIds = (ids: readonly number[]): number[] => ids.toSorted((a, b) => a - b);

/** Formats node ids: `node 1`, `nodes 1 and 2`. */
export function nodesText(ids: readonly number[]): string {
  return `${ids.length === 1 ? 'node' : 'nodes'} ${listText(sortedIds(ids))}`;
}

export const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

/** Turns a message from the server into a sentence by capitalizing it and adding a period if needed. */
export function toSentence(text: string): string {
  return /[.!?]$/.test(text) ? capitalize(text) : `${capitalize(text)}.`;
}

/** Rounds down, so that only everything is 100%. */
export function percentText(part: number, whole: number): string {
  const percent = Math.floor((100 * part) / whole);
  return percent === 0 && part > 0 ? '<1%' : `${percent}%`;
}
