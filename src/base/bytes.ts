/** Up to this length, a loop copies faster than a call into native code. */
const LOOP_BYTES_MAX = 48;
/** The same for a loop that copies words. */
const WORD_LOOP_BYTES_MAX = 384;
/** What that loop copies in one round. */
const ROUND_BYTES = 16;

/** Copies the bytes of `source` from `start` to `end` to `target` at `at`. Both ranges must lie within the buffers. */
export function copyBytes(source: Buffer, start: number, end: number, target: Uint8Array, at: number): void {
  if (end - start > LOOP_BYTES_MAX) source.copy(target, at, start, end);
  else for (let from = start, to = at; from < end; from++, to++) target[to] = source[from] as number;
}

/** Memory that lasts, with a view of the same bytes. */
export interface Viewed {
  readonly bytes: Buffer;
  readonly view: DataView;
}

/** Like `copyBytes`, for ranges that do not overlap. Faster if one `source` is used several times in a row. */
export function copyInto(source: Buffer, start: number, end: number, target: Viewed, at: number): void {
  if (isForWords(end - start)) copyWords(recentView(source), start, end, target.view, at);
  else copyBytes(source, start, end, target.bytes, at);
}

/** The same if one `target` is. */
export function copyOutOf(source: Viewed, start: number, end: number, target: Buffer, at: number): void {
  if (isForWords(end - start)) copyWords(source.view, start, end, recentView(target), at);
  else copyBytes(source.bytes, start, end, target, at);
}

function isForWords(length: number): boolean {
  return length > LOOP_BYTES_MAX && length <= WORD_LOOP_BYTES_MAX;
}

/** The last round may copy some bytes again. */
function copyWords(source: DataView, start: number, end: number, target: DataView, at: number): void {
  const shift = at - start;
  const last = end - ROUND_BYTES;
  for (let next = start; next < end; next += ROUND_BYTES) {
    const from = next < last ? next : last;
    const to = from + shift;
    target.setInt32(to, source.getInt32(from, true), true);
    target.setInt32(to + 4, source.getInt32(from + 4, true), true);
    target.setInt32(to + 8, source.getInt32(from + 8, true), true);
    target.setInt32(to + 12, source.getInt32(from + 12, true), true);
  }
}

export function viewOf(bytes: Buffer): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

let recent: Viewed = { bytes: Buffer.alloc(0), view: new DataView(new ArrayBuffer(0)) };

/** Like `viewOf`, and nearly free if the last call was for the same buffer. That one stays in memory until the next. */
export function recentView(bytes: Buffer): DataView {
  if (recent.bytes !== bytes) recent = { bytes, view: viewOf(bytes) };
  return recent.view;
}
