/** Turns arbitrary text into valid keys, for applications and the adapters. Stored data depends on every detail. */
import { createHash } from 'node:crypto';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { checkUnused } from './unused-arguments.ts';

/** Cannot match escaped text, in which every `%` is followed by a hexadecimal digit. */
export const DIGEST_SUFFIX = /%~[\w-]{43}$/;
const DIGEST_SUFFIX_BYTES = 45;

/** Three parts fit in a key, with bytes to spare for a `keyPrefix` and separators. */
const PART_BYTES_MAX = 64;
/** Includes the usual separators, so that the prefix `user:ada:` does not match the keys of a user named `ada:b`. */
const ESCAPED_IN_PART = /[% :/\p{Cc}]/gu;

/**
 * Encodes any text for use as a part of a key. An example is `user:${keyPart(name)}`. Different texts give different
 * results, of 1 to 64 bytes. Spaces, control characters, `%`, `:` and `/` are percent-encoded, and the end of a long
 * text is hashed.
 * @throws RaftkvError REQUEST_INVALID for other types, so that all missing values do not share the key `undefined`
 */
export function keyPart(text: string | number | bigint): string {
  checkUnused('keyPart', 1, arguments);
  if (typeof text === 'bigint' || Number.isFinite(text)) return keyPart(`${text}`);
  if (typeof text !== 'string')
    throw new RaftkvError('REQUEST_INVALID', `keyPart needs text or a finite number, not ${previewValue(text)}`);
  // Stored keys have the dot of `.waiting` escaped.
  const escaped = text.replace(ESCAPED_IN_PART, encodeURIComponent).replaceAll('.waiting', '%2Ewaiting');
  if (text !== '' && !/\p{Surrogate}/u.test(text) && Buffer.byteLength(escaped) <= PART_BYTES_MAX) return escaped;
  return truncateUtf8(escaped, PART_BYTES_MAX - DIGEST_SUFFIX_BYTES) + digestSuffixOf(text);
}

/** Hashes UTF-16, because all lone surrogates look the same in UTF-8. */
export function digestSuffixOf(text: string): string {
  return `%~${createHash('sha256').update(text, 'utf16le').digest('base64url')}`;
}

/** Truncates to at most `bytesMax` bytes without leaving a partial character. */
export function truncateUtf8(text: string, bytesMax: number): string {
  return Buffer.from(text)
    .subarray(0, bytesMax)
    .toString()
    .replace(/\uFFFD$/, '');
}
