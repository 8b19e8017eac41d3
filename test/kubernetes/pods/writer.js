// Writes as fast as one client can.

/** As many writes as the client sends in one round trip. */
const CONCURRENCY = 256;
const SCRATCH_VALUE = Buffer.alloc(10_000);

async function writeMany(count, write) {
  let next = 0;
  const work = async () => {
    while (next < count) await write(next++);
  };
  const results = await Promise.allSettled(Array.from({ length: CONCURRENCY }, work));
  const errors = results.flatMap(({ reason: error }) => (error ? [error.reason ?? error.code] : []));
  console.log([...new Set(errors)].join());
}

/** Replaces all items with as many as fit, and prints why the next writes failed. */
export async function fill(store, valueBytes, countMax) {
  await store.deleteAll('item:');
  await store.set('scratch', SCRATCH_VALUE);
  const value = Buffer.alloc(valueBytes, 'x');
  await writeMany(countMax, (number) => store.set(`item:${number}`, value));
}

/** Grows the log, but not the store. */
export function overwrite(store, bytes) {
  return writeMany(bytes / SCRATCH_VALUE.length, () => store.set('scratch', SCRATCH_VALUE));
}
