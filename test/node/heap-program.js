// Runs a scenario of resources.runtimes.test.ts with a node's garbage collector settings, and prints the measurement.
import { setImmediate, setTimeout } from 'node:timers/promises';
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { tuneGarbageCollector } from '../../src/node/resources.ts';

const MIB = 1024 * 1024;
const spaceNamed = (name) => getHeapSpaceStatistics().find(({ space_name }) => space_name === name);
/** About 64 KiB, in the young generation. */
const allocate = () => new Array(8192).fill(0);

/** Returns the largest semi-space in MiB, while enough objects survive to make V8 enlarge it. */
async function largestSemiSpace() {
  const survivors = [];
  let largest = 0;
  let previousUsed = 0;
  for (let i = 0; i < 4000; i++) {
    survivors[i % 200] = allocate();
    await setImmediate();
    const { space_used_size, space_available_size } = spaceNamed('new_space');
    // Only right after a collection, because V8 lets the space overflow while a full collection is pending.
    if (space_used_size < previousUsed) largest = Math.max(largest, space_used_size + space_available_size);
    previousUsed = space_used_size;
  }
  return 2 ** Math.round(Math.log2(largest / MIB));
}

/**
 * Forces a full collection before each pause, and returns the factor by which the heap then grows until the next one.
 */
async function growthAfter(pausesMs) {
  const live = Array.from({ length: 300 }, allocate);
  for (const pauseMs of pausesMs) {
    globalThis.gc();
    await setTimeout(pauseMs);
  }
  globalThis.gc();
  const oldBytes = () => spaceNamed('old_space').space_used_size;
  const liveBytes = oldBytes();
  let largest = liveBytes;
  for (let i = 0; oldBytes() > largest * 0.9; i++) {
    largest = Math.max(largest, oldBytes());
    live[i % live.length] = allocate();
  }
  return largest / liveBytes;
}

const FREQUENT = new Array(10).fill(10);
const RARE = new Array(4).fill(1100);
const SCENARIOS = {
  'semi-space': largestSemiSpace,
  'tenfold growth': () => {
    setFlagsFromString('--heap-growing-percent=900');
    return growthAfter([]);
  },
  'frequent collections': () => growthAfter(FREQUENT),
  'frequent, then rare collections': () => growthAfter([...FREQUENT, ...RARE]),
};
tuneGarbageCollector();
console.log(await SCENARIOS[process.argv[2]]());
