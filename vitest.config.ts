import { accessSync, constants, readFileSync, realpathSync, statfsSync } from 'node:fs';
import { availableParallelism, freemem } from 'node:os';
import { defineConfig } from 'vitest/config';

// Every Node.js process would read this file at startup, which is slow. The TLS tests create their own CA instead.
// Only npm may need it, to reach its registry: see test/support/install-packages.ts.
process.env['EXTRA_CA_CERTS_FOR_NPM'] ??= process.env['NODE_EXTRA_CA_CERTS'] ?? '';
delete process.env['NODE_EXTRA_CA_CERTS'];

// On macOS, TMPDIR is behind a symlink, so a process that runs there would report other paths than its test expects.
if (process.env['TMPDIR']) process.env['TMPDIR'] = realpathSync(process.env['TMPDIR']);

/** A file's name says when it runs (docs/internals/testing.md, "Where a test goes"). */
const GATE = 'test/**/*.gate.test.ts';
const LONG = 'test/**/*.long.test.ts';

/** Tests that boot machines, which `npm run test:hosts` and `npm run test:kubernetes` prepare. */
const HOSTS = 'test/{hosts,kubernetes}/**';

/** Only a hang takes this long, even on a busy machine. */
const LONG_TEST_MS_MAX = 900_000;

/** A tagged test stays in the file of its module. `npm test` and the gate filter it out. */
const TAGS = [
  {
    name: 'long',
    description: 'Sweeps many inputs, handles a lot of data or waits for a real timeout',
    timeout: LONG_TEST_MS_MAX,
  },
];

/**
 * The files of a project share worker processes, because starting a process and reloading the source for each file is
 * expensive. A test file must therefore leave no state behind in modules. Mocks are restored before each test.
 */
const common = {
  pool: 'forks',
  isolate: false,
  setupFiles: 'test/setup.ts',
  restoreMocks: true,
  tags: TAGS,
  // Transforming the source dominates the cost of running a single file.
  experimental: { fsModuleCache: true },
  expect: { poll: { timeout: 60_000 } },
  // Longer than the sum of a test's own timeouts, so that a failing test reports what it was waiting for.
  testTimeout: 300_000,
  hookTimeout: 180_000,
} as const;

/** Leaves one core free, like vitest's default, but uses both cores of a two-core machine. */
const WORKERS = Math.max(2, availableParallelism() - 1);

const MEMORY_FOLDER = '/dev/shm';
/** Far more than all concurrent test clusters write. */
const MEMORY_BYTES_MIN = 2 * 1024 ** 3;

/**
 * Tests keep temporary files in memory if there is enough and `TMPDIR` is unset. A node preallocates and syncs
 * its log before it serves, which would slow many tests down on a disk. A killed process leaves the same files either
 * way. The long tests and some in `test/storage` use a real disk.
 */
function placeOfFiles(): { readonly TMPDIR?: string } {
  if (process.env['TMPDIR'] !== undefined) return {};
  try {
    accessSync(MEMORY_FOLDER, constants.W_OK);
    // Some tests execute files that they write there.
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
  // Tests also wait for sockets, timers and processes, so one worker fewer would leave CPU time unused.
  maxWorkers: WORKERS + 1,
  // Short tests run most code only briefly, so these flags reduce V8's optimization and garbage collection work.
  // Processes that the tests start run without them.
  execArgv: ['--no-turbo-inlining', '--min-semi-space-size=16', '--initial-old-space-size=256'],
};

/** Projects of different `groupOrder` run one after the other. */
export default defineConfig({
  test: {
    maxWorkers: WORKERS,
    reporters: ['default', './test/support/skip-reporter.ts'],
    projects: [
      {
        test: {
          ...short,
          name: 'unit',
          include: ['test/**/*.test.ts'],
          exclude: [GATE, LONG, HOSTS],
        },
      },
      {
        test: { ...short, name: 'gate', include: [GATE], testTimeout: LONG_TEST_MS_MAX },
      },
      {
        test: {
          ...common,
          name: 'long',
          include: [LONG],
          isolate: true,
          testTimeout: LONG_TEST_MS_MAX,
          // Each runs several busy processes that write to one disk.
          maxWorkers: 2,
          sequence: { groupOrder: 2 },
        },
      },
    ],
  },
});
