/** Up to this length, a loop copies faster than a call into native code. */
const LOOP_BYTES_MAX = 48;

/**
 * Copies the bytes of `source` from `start` to `end` to `target` at `at`. Both ranges must lie within their buffers.
 * It takes half the time of `Buffer.copy` for a short value, because that checks and converts each argument.
 */
export function copyBytes(source: Uint8Array, start: number, end: number, target: Uint8Array, at: number): void {
  if (end - start > LOOP_BYTES_MAX)
    target.set(new Uint8Array(source.buffer, source.byteOffset + start, end - start), at);
  else for (let from = start, to = at; from < end; from++, to++) target[to] = source[from] as number;
}
