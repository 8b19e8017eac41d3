import type { MetaFlags, Uint64 } from '../requests/meta-flags.ts';
import {
  BAD_INITIAL_VALUE,
  BAD_LINE,
  BAD_META_DELTA,
  BAD_TOKEN,
  DUPLICATE_FLAG,
  INVALID_FLAG,
  OPAQUE_TOO_LONG,
  TOO_MANY_FLAGS,
} from './replies.ts';
import { readSeconds, readUint32, type Tokens, Uint64Field } from './tokens.ts';

/** memcached's limit on the fields of a line, including the command, the key and the line end. */
const LINE_FIELDS_MAX = 20;
/** memcached's limit on the opaque token, including its `O`. */
const OPAQUE_BYTES_MAX = 32;
const LOWER_A = 0x61;
const UPPER_O = 0x4f;
/** memcached reports a flag byte above this one as a duplicate flag. */
const FLAG_CHAR_CODE_MAX = 126;
/** Has no repeated group, which would overflow the stack on several MiB of input. */
const BASE64_PATTERN = /^[A-Za-z0-9+/]*={0,2}$/;

/** 1 at the codes of the letters that memcached knows. */
const IS_KNOWN_FLAG_BY_CODE = new Uint8Array(FLAG_CHAR_CODE_MAX + 1);
for (const letter of 'bkstcfvhluqxNTRLPOFCEMJDI') IS_KNOWN_FLAG_BY_CODE[letter.charCodeAt(0)] = 1;

/**
 * Reads the flags, which begin at field `from`. Returns the error reply, or null if all are valid. As in memcached,
 * the first wrong letter is reported, or else the last wrong argument, or else an opaque token that is too long.
 */
export function readMetaFlags(meta: MetaFlags, tokens: Tokens, buffer: Buffer, from: number): Buffer | null {
  if (tokens.count + 1 > LINE_FIELDS_MAX) return TOO_MANY_FLAGS;
  if (tokens.count > from) meta.reset(tokens.start(from), tokens.end(tokens.count - 1));
  else meta.reset(0, 0);
  let error: Buffer | null = null;
  let opaqueFits = true;
  for (let i = from; i < tokens.count; i++) {
    const start = tokens.start(i);
    const code = buffer[start] ?? 0;
    if (code > FLAG_CHAR_CODE_MAX) return DUPLICATE_FLAG;
    if (IS_KNOWN_FLAG_BY_CODE[code] !== 1) return INVALID_FLAG;
    if (meta.hasCode(code)) return DUPLICATE_FLAG;
    meta.add(code);
    if (code >= LOWER_A) continue;
    if (code === UPPER_O) {
      opaqueFits = tokens.length(i) <= OPAQUE_BYTES_MAX;
    } else {
      error = readArgument(meta, code, buffer, start + 1, tokens.end(i)) ?? error;
    }
  }
  if (error !== null) return error;
  return opaqueFits ? null : OPAQUE_TOO_LONG;
}

function readArgument(meta: MetaFlags, code: number, buffer: Buffer, start: number, end: number): Buffer | null {
  switch (String.fromCharCode(code)) {
    case 'T':
      if (meta.has('R')) meta.isRecacheBeforeTtl = true;
      meta.exptimeSeconds = readSeconds(buffer, start, end);
      return Number.isNaN(meta.exptimeSeconds) ? BAD_TOKEN : null;
    case 'N':
      if (meta.has('T')) meta.vivifyLast = true;
      meta.vivifySeconds = readSeconds(buffer, start, end);
      return Number.isNaN(meta.vivifySeconds) ? BAD_TOKEN : null;
    case 'R':
      meta.recacheSeconds = readSeconds(buffer, start, end);
      return Number.isNaN(meta.recacheSeconds) ? BAD_TOKEN : null;
    case 'F':
      meta.clientFlags = readUint32(buffer, start, end);
      return meta.clientFlags < 0 ? BAD_LINE : null;
    case 'C':
      return readUint64(meta.cas, buffer, start, end) ? null : BAD_TOKEN;
    case 'E':
      return readUint64(meta.newCas, buffer, start, end) ? null : BAD_TOKEN;
    case 'J':
      return readUint64(meta.initialValue, buffer, start, end) ? null : BAD_INITIAL_VALUE;
    case 'D':
      return readUint64(meta.delta, buffer, start, end) ? null : BAD_META_DELTA;
    case 'M':
      meta.mode = start < end ? String.fromCharCode(buffer[start] ?? 0) : ' ';
      return null;
    default:
      return null;
  }
}

const scratchUint64 = new Uint64Field();

function readUint64(target: Uint64, buffer: Buffer, start: number, end: number): boolean {
  if (!scratchUint64.read(buffer, start, end)) return false;
  target.high = scratchUint64.high;
  target.low = scratchUint64.low;
  return true;
}

/** Decodes a key or a value in base64. Returns null if the text is not valid base64. */
export function decodeKey(text: string): Buffer | null {
  return text.length % 4 === 0 && BASE64_PATTERN.test(text) ? Buffer.from(text, 'base64') : null;
}
