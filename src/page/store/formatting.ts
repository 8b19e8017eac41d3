import { durationText } from '../../base/format.ts';
import { type Bytes, decodeUtf8, hexOf } from './bytes.ts';

/** Formats values and TTLs for reading. */

const HEX_ROW = /.{1,16}/gs;

/** Adds the hours to a number of days, or a week's TTL would read "6 days" a second after it was set. */
export function ttlText(seconds: number): string {
  const text = durationText(seconds);
  const hours = Math.floor(seconds / 3600) % 24;
  return text.endsWith('days') && hours > 0 ? `${text} ${hours} h` : text;
}

export const isBinary = (value: Bytes): boolean => value.includes('\0') || decodeUtf8(value) === null;

export function hexDump(value: Bytes): string {
  const rows = [...value.matchAll(HEX_ROW)].map(({ 0: row, index }) => {
    const offset = index.toString(16).padStart(4, '0');
    return `${offset}  ${[...row].map(hexOf).join(' ').padEnd(47)}  ${row.replace(/[^ -~]/g, '.')}`;
  });
  return rows.join('\n');
}
