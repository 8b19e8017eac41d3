import { previewValue } from '../base/errors.ts';

/** Percent-encoding in request targets (RFC 3986). Strings are latin1. */

const INCOMPLETE_ESCAPE_PATTERN = /%(?![0-9A-Fa-f]{2})/;

/** Returns null if a `%` is not followed by two hexadecimal digits. */
export function decodeUri(text: string): string | null {
  if (!text.includes('%')) return text;
  if (INCOMPLETE_ESCAPE_PATTERN.test(text)) return null;
  return text.replace(/%(..)/g, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
}

/** The only parameter that may be repeated. */
const KEY_PARAMETER = 'key';

/**
 * Returns the parameters of a query, or an error message. As in HTML forms, `+` is a space.
 * @param keys receives the values of the parameter `key`
 */
export function readQuery(
  query: string,
  known: readonly string[],
  keys?: string[],
): ReadonlyMap<string, string> | string {
  const found = new Map<string, string>();
  for (const pair of query.split('&').filter(Boolean)) {
    const equals = pair.indexOf('=');
    const name = decodeUri(equals === -1 ? pair : pair.slice(0, equals)) ?? pair;
    const value = equals === -1 ? '' : decodeUri(pair.slice(equals + 1).replaceAll('+', ' '));
    if (!known.includes(name)) {
      const others = known.length === 0 ? 'this route has no parameters' : `valid parameters are ${known.join(', ')}`;
      return `the parameter ${previewValue(name)} is unknown: ${others}`;
    }
    if (found.has(name) && name !== KEY_PARAMETER) return `the parameter ${name} appears more than once`;
    if (value === null) return `the parameter ${name} has a % that is not followed by two hexadecimal digits`;
    found.set(name, value);
    if (name === KEY_PARAMETER) keys?.push(value);
  }
  return found;
}
