import { copyBytes } from '../base/bytes.ts';
import { hasBareLineFeed, isFieldSection } from './head.ts';

/**
 * Chunked transfer coding (RFC 9112, 7.1). Each chunk is a line with its length, its bytes, and a line ending. The last
 * chunk is empty, and may be followed by trailer fields, which are validated and ignored.
 */

export const CHUNK_END = Buffer.from('\r\n');
export const LAST_CHUNK = Buffer.from('0\r\n\r\n');

export function chunkHeader(dataBytes: number): Buffer {
  return Buffer.from(`${dataBytes.toString(16)}\r\n`);
}

/**
 * The limit for the bytes of a body that are not data. It bounds the time to parse a body of tiny chunks, and allows
 * about 100,000 of them: enough to send a value of 1 MiB line by line.
 */
export const FRAMING_BYTES_MAX = 512 * 1024;
/** Trailer fields are scanned again whenever more bytes arrive, so they get the same limit as the headers. */
const TRAILER_BYTES_MAX = 8 * 1024;
/** The limit for a chunk's size line. Chunk extensions are ignored. */
const LINE_BYTES_MAX = 256;
const LENGTH_DIGITS_MAX = 8;
const CARRIAGE_RETURN = 0x0d;
const NEWLINE = 0x0a;

/** The offset and length of the data of the most recently read chunk. */
let lastChunkDataOffset = 0;
let dataBytes = 0;

/**
 * The result of `findChunkedBodyEnd`. For `end`, `at` is the end of the body. For `incomplete`, it is where to resume.
 */
export type ChunkScanResult = { readonly at: number; readonly state: 'end' | 'incomplete' | 'wrong' };

export function findChunkedBodyEnd(buffer: Buffer, at: number, end: number): ChunkScanResult {
  for (let next = at; ; ) {
    const state = readChunkSizeLine(buffer, next, end);
    if (state !== 'end') return { at: next, state };
    if (dataBytes === 0) return skipTrailer(buffer, next, end);
    const after = lastChunkDataOffset + dataBytes;
    // An excessive length is detected by the caller, once too many bytes have arrived.
    if (after + 2 > end) return { at: next, state: 'incomplete' };
    if (buffer[after] !== CARRIAGE_RETURN || buffer[after + 1] !== NEWLINE) return { at: next, state: 'wrong' };
    next = after + 2;
  }
}

/** Finds the empty line after the last chunk, which begins at `lastChunk` and whose line was just read. */
function skipTrailer(buffer: Buffer, lastChunk: number, end: number): ChunkScanResult {
  const start = lastChunkDataOffset - CHUNK_END.length;
  const section = buffer.subarray(start, Math.min(end, start + TRAILER_BYTES_MAX));
  const length = section.indexOf('\r\n\r\n');
  if (length === -1) {
    const isWrong = section.length === TRAILER_BYTES_MAX || hasBareLineFeed(section.toString('latin1'));
    return { at: lastChunk, state: isWrong ? 'wrong' : 'incomplete' };
  }
  if (!isFieldSection(section.toString('latin1', 0, length))) return { at: lastChunk, state: 'wrong' };
  return { at: start + length + 2 * CHUNK_END.length, state: 'end' };
}

/** Returns the number of data bytes in the chunks from `start` to `end`, which `findChunkedBodyEnd` has validated. */
export function countChunkDataBytes(buffer: Buffer, start: number, end: number): number {
  let bytes = 0;
  for (let at = start; at < end; at = lastChunkDataOffset + dataBytes + 2) {
    readChunkSizeLine(buffer, at, end);
    if (dataBytes === 0) break;
    bytes += dataBytes;
  }
  return bytes;
}

/**
 * Returns the data of a complete body whose first chunk begins at `start`. `bytes` is the result of
 * `countChunkDataBytes`.
 */
export function joinChunks(buffer: Buffer, start: number, bytes: number): Buffer {
  const body = Buffer.allocUnsafe(bytes);
  for (let at = start, filled = 0; filled < bytes; at = lastChunkDataOffset + dataBytes + 2, filled += dataBytes) {
    readChunkSizeLine(buffer, at, buffer.length);
    copyBytes(buffer, lastChunkDataOffset, lastChunkDataOffset + dataBytes, body, filled);
  }
  return body;
}

/** Reads the line of a chunk into `lastChunkDataOffset` and `dataBytes`. */
function readChunkSizeLine(buffer: Buffer, start: number, end: number): ChunkScanResult['state'] {
  let at = start;
  dataBytes = 0;
  for (let digit = hexDigitAt(buffer, at); at < end && digit !== -1; digit = hexDigitAt(buffer, ++at)) {
    if (at - start === LENGTH_DIGITS_MAX) return 'wrong';
    dataBytes = dataBytes * 16 + digit;
  }
  if (at === end) return 'incomplete';
  if (at === start) return 'wrong';
  const isExtended = buffer[at] === 0x3b || buffer[at] === 0x20 || buffer[at] === 0x09;
  while (isExtended && at < end && buffer[at] !== CARRIAGE_RETURN) {
    if (buffer[at] === NEWLINE || at - start > LINE_BYTES_MAX) return 'wrong';
    at++;
  }
  if (at < end && buffer[at] !== CARRIAGE_RETURN) return 'wrong';
  if (at + 1 >= end) return 'incomplete';
  lastChunkDataOffset = at + 2;
  return buffer[at + 1] === NEWLINE ? 'end' : 'wrong';
}

function hexDigitAt(buffer: Buffer, at: number): number {
  const code = buffer[at] ?? 0;
  if (code >= 0x30 && code <= 0x39) return code - 0x30;
  const letter = code | 0x20;
  return letter >= 0x61 && letter <= 0x66 ? letter - 0x57 : -1;
}
