import { isUtf8 } from 'node:buffer';
import { countText } from '../../base/format.ts';
import { printable } from '../../base/printable.ts';
import type { ItemState } from '../../replay/change-tracer.ts';
import { formatTime } from '../../replay/times.ts';
import { bytesField } from '../terminal/output.ts';

/** Formats stored keys and values, which are arbitrary bytes in latin1 strings, for terminals and for JSON. */

/** Enough to recognize a value. `--json` has all of it. */
const VALUE_BYTES_SHOWN = 200;

/** Quotes a key unless it is a plain word, so that it cannot be mistaken for other output. */
export function formatKey(key: string): string {
  const quoted = quote(key);
  return /^"[^\s\\]+"$/.test(quoted) ? quoted.slice(1, -1) : quoted;
}

export function formatUser(user: string | null): string {
  return user === null ? '-' : formatKey(Buffer.from(user).toString('latin1'));
}

export function formatState(item: ItemState | null): string {
  if (item === null) return '(none)';
  const { value, flags, expiresAtMs } = item;
  return [
    value.length > VALUE_BYTES_SHOWN ? `${quote(truncate(value))}… (${value.length} bytes)` : quote(value),
    ...(flags === 0 ? [] : [`flags ${flags}`]),
    ...(expiresAtMs === Number.POSITIVE_INFINITY ? [] : [`expires ${formatTime(expiresAtMs)}`]),
  ].join(', ');
}

/** Cuts before the continuation bytes of a UTF-8 character, so that text remains text. */
function truncate(value: string): string {
  const next = value.charCodeAt(VALUE_BYTES_SHOWN);
  const head = value.slice(0, VALUE_BYTES_SHOWN);
  return next >= 0x80 && next < 0xc0 ? head.replace(/[\xc0-\xff][\x80-\xbf]{0,2}$/, '') : head;
}

/** Quotes UTF-8 text as in JSON. In anything else, each byte outside printable ASCII becomes `\xNN`. */
function quote(stored: string): string {
  const bytes = Buffer.from(stored, 'latin1');
  if (isUtf8(bytes)) return printable(JSON.stringify(bytes.toString()));
  return `"${stored.replace(/[^ -~]|["\\]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`)}"`;
}

/** Keeps a list of keys on one screen. The JSON report has every key. */
export const KEYS_SHOWN = 10;

/** Returns the lines of a list that has `count` entries, of which only `shown` are printed. */
export function formatList(heading: string, shown: readonly string[], count: number): string[] {
  const more = count > shown.length ? [`  … and ${countText(count - shown.length)} more (--json lists all)`] : [];
  return [`${heading}:`, ...shown, ...more];
}

export function stateJson(item: ItemState | null): object | null {
  if (item === null) return null;
  const { value, flags, expiresAtMs } = item;
  return {
    ...bytesField('value', value),
    ...(flags !== 0 && { flags }),
    ...(expiresAtMs !== Number.POSITIVE_INFINITY && { expiresAt: formatTime(expiresAtMs) }),
  };
}
