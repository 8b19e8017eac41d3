/** Buffer helpers for hot paths. */

/** Up to this length, a JavaScript loop copies faster than a call into native code. */
const JS_COPY_BYTES_MAX = 48;

/** Copies `source` from `start` to `end` into `target` at offset `at`. Both ranges must be within bounds. */
export function copyBytes(source: Buffer, start: number, end: number, target: Uint8Array, at: number): void {
  if (end - start > JS_COPY_BYTES_MAX) source.copy(target, at, start, end);
  else for (let from = start, to = at; from < end; from++, to++) target[to] = source[from] as number;
}

export function viewOf(bytes: Buffer): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

let lastDataView: { readonly bytes: Buffer; readonly view: DataView } = {
  bytes: Buffer.alloc(0),
  view: new DataView(new ArrayBuffer(0)),
};

/** Like `viewOf`, but reuses the view if the previous call had the same buffer, which it keeps alive until then. */
export function cachedViewOf(bytes: Buffer): DataView {
  if (lastDataView.bytes !== bytes) lastDataView = { bytes, view: viewOf(bytes) };
  return lastDataView.view;
}
