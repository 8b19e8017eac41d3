import { setImmediate as nextTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

setFlagsFromString('--expose-gc');

/** Runs a full garbage collection immediately, or only a minor one, as V8 does frequently under load. */
export const collectGarbage: (only?: { type: 'minor' }) => void = runInNewContext('gc');

const COLLECTIONS_MAX = 20;
const COLLECTIONS_BEFORE = 3;

/**
 * Returns the total size of live buffers once it is at most `bytesMax`. One collection may not suffice: since Node 22,
 * V8 frees buffers in the background and counts them until the next collection.
 */
export async function bufferBytesAtMost(bytesMax: number): Promise<number> {
  for (let collections = 1; ; collections++) {
    collectGarbage();
    const { arrayBuffers } = process.memoryUsage();
    if (arrayBuffers <= bytesMax || collections === COLLECTIONS_MAX) return arrayBuffers;
    await nextTurn();
  }
}

/**
 * Returns the total size of buffers before a test allocates its own. Any remaining garbage only loosens the test's
 * limit.
 */
export async function baselineBufferBytes(): Promise<number> {
  for (let collections = 0; collections < COLLECTIONS_BEFORE; collections++) {
    collectGarbage();
    await nextTurn();
  }
  return process.memoryUsage().arrayBuffers;
}
