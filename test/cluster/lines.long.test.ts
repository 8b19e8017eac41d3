import { execFile, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';

/** A backup and a new node on a slow network, which `tc` emulates in private network namespaces (lines-world.ts). */
const NAMESPACES = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
const SLOW = 'ip link set lo up && tc qdisc add dev lo root tbf rate 1mbit burst 32kb latency 100ms';
/** Root may make namespaces, and often other users may too. */
const UNSHARE = [NAMESPACES, ['--user', '--map-root-user', ...NAMESPACES]].find(
  (options) => spawnSync('unshare', [...options, 'sh', '-c', SLOW]).status === 0,
);
if (UNSHARE === undefined) console.warn('skipped: slow lines (no network namespaces, or no program tc with tbf)');

const WORLD = [
  resolve(import.meta.dirname, '../../node_modules/.bin/tsx'),
  join(import.meta.dirname, 'lines-world.ts'),
];
const SCENARIO_MS_MAX = 800_000;

async function run(scenario: string, sizes: object) {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-lines-'));
  const args = [...(UNSHARE ?? []), ...WORLD, scenario, folder, JSON.stringify(sizes)];
  try {
    const { stdout } = await promisify(execFile)('unshare', args, { timeout: SCENARIO_MS_MAX, maxBuffer: 2 ** 28 });
    console.log(`${scenario}: ${stdout.trim()}`);
    return JSON.parse(stdout);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

// The scenarios mostly wait for the network, and each has its own.
describe.skipIf(UNSHARE === undefined).concurrent('over a slow network', () => {
  it('a backup that takes minutes completes', async () => {
    const { sizes, code } = await run('backup', { mbit: 2, bytes: 30_000_000 });
    expect(code).toBe(0);
    expect(sizes.length).toBeGreaterThan(2);
  });

  it('a new node joins under write load, and little data is sent twice', async () => {
    const bytes = 30_000_000;
    const { written, carriedBytes } = await run('join', { mbit: 4, bytes, writtenBytesPerSecond: 100_000 });
    expect(carriedBytes).toBeLessThan(1.4 * (bytes + written));
  });
});
