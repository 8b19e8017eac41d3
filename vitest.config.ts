import { accessSync, constants, readFileSync, statfsSync } from 'node:fs';
import { availableParallelism, freemem } from 'node:os';
import { defineConfig } from 'vitest/config';

// Each process of Node.js reads this file when it starts, which takes
// 45 ms. No test needs it: those with TLS make an authority of their own.
delete process.env['NODE_EXTRA_CA_CERTS'];

/** Tests that take minutes: `npm run test:long`. */
const LONG = ['test/**/*.long.test.ts'];

/** Tests that start the program as a process, and show that it starts, survives a crash and keeps what was released. */
const PROCESSES = [
  'test/cli/main.test.ts',
  'test/cli/commands/node.test.ts',
  'test/cluster/crashes.test.ts',
  'test/cluster/spawn.test.ts',
  'test/library/cluster.test.ts',
  'test/released/cluster.test.ts',
];

/**
 * The other tests from the outside: each feature once more, the examples of the pages, released data, and what other
 * programs make of raftkv. Together they take nearly as long as the unit tests, so they are long tests.
 */
const END_TO_END = [
  'test/cluster/**/*.test.ts',
  'test/clients/**/*.test.ts',
  'test/docs/**/*.test.ts',
  'test/cli/spawner/spawner.test.ts',
  'test/deploy.test.ts',
  'test/fixtures/data.test.ts',
  'test/fuzz/differential.test.ts',
];

/**
 * Files of one project share their worker processes: starting a process and loading the source again for each of 130
 * files took a quarter of the CPU time of `npm test`. So a test file must not leave anything behind in its modules, and
 * what it replaced with a mock is put back before the next test.
 */
const common = {
  pool: 'forks',
  isolate: false,
  setupFiles: 'test/setup.ts',
  restoreMocks: true,
  // Transforming the source takes half of the CPU time of a run of one file.
  experimental: { fsModuleCache: true },
  testTimeout: 120_000,
  hookTimeout: 120_000,
} as const;

/** One core stays free, which is vitest's default; but of two cores both work, which saves a third of the time. */
const WORKERS = Math.max(2, availableParallelism() - 1);

const MEMORY_FOLDER = '/dev/shm';
/** Many times what the clusters that run at the same time write. */
const MEMORY_BYTES_MIN = 2 * 1024 ** 3;

/**
 * `npm test` keeps temporary files in memory if there is enough, unless `TMPDIR` says where. A node fills and syncs
 * space for its log before it serves, and on a disk many tests would wait for that. What a killed process leaves is the
 * same in both places. The long tests and some in `test/storage` write to a disk.
 */
function placeOfFiles(): { readonly TMPDIR?: string } {
  if (process.env['TMPDIR'] !== undefined) return {};
  try {
    accessSync(MEMORY_FOLDER, constants.W_OK);
    // Some tests start programs that they have written there.
    if (/^\S+ \/dev\/shm \S+ \S*\bnoexec\b/m.test(readFileSync('/proc/mounts', 'utf8'))) return {};
    const { bavail, bsize } = statfsSync(MEMORY_FOLDER);
    return Math.min(bavail * bsize, freemem()) < MEMORY_BYTES_MIN ? {} : { TMPDIR: MEMORY_FOLDER };
  } catch {
    return {};
  }
}

const short = {
  ...common,
  env: placeOfFiles(),
  // Some tests wait: for sockets, timers and programs. With a worker less, an eighth of the CPU time is left over.
  maxWorkers: WORKERS + 1,
  // Short tests run most code only briefly. Without these, V8 takes two fifths of their CPU time to optimize it and to
  // collect garbage. Programs that the tests start run without them.
  execArgv: ['--no-turbo-inlining', '--min-semi-space-size=16', '--initial-old-space-size=256'],
};

const withProcesses = {
  ...short,
  // Above the sum of what a test waits for, so that a test that fails says what it has waited for.
  testTimeout: 300_000,
  hookTimeout: 180_000,
};

/** Projects of different `groupOrder` run one after the other. */
export default defineConfig({
  test: {
    maxWorkers: WORKERS,
    projects: [
      {
        test: {
          ...short,
          name: 'unit',
          include: ['test/**/*.test.ts'],
          exclude: [...PROCESSES, ...END_TO_END, ...LONG],
        },
      },
      {
        test: { ...withProcesses, name: 'processes', include: PROCESSES },
      },
      {
        test: { ...withProcesses, name: 'long-end-to-end', include: END_TO_END, exclude: [...PROCESSES, ...LONG] },
      },
      {
        test: {
          ...common,
          name: 'long-running',
          include: LONG,
          isolate: true,
          testTimeout: 900_000,
          hookTimeout: 180_000,
          // Each runs several busy processes that write to one disk.
          maxWorkers: 2,
          sequence: { groupOrder: 2 },
        },
      },
    ],
  },
});
