import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { findUnshareOptions, scenarioRunner } from '../support/namespaces.ts';

/**
 * A backup and a new node on a slow network, which `tc` emulates in private network namespaces (slow-network-world.ts).
 */
const SLOW = 'ip link set lo up && tc qdisc add dev lo root tbf rate 1mbit burst 32kb latency 100ms';
const UNSHARE = findUnshareOptions(['sh', '-c', SLOW]);
if (UNSHARE === undefined) console.warn('skipped: slow lines (no network namespaces, or no program tc with tbf)');

const WORLD = join(import.meta.dirname, 'slow-network-world.ts');
const SCENARIO_MS_MAX = 800_000;

const runScenario = scenarioRunner(UNSHARE, WORLD, SCENARIO_MS_MAX);
const run = (scenario: string, sizes: object) => runScenario(scenario, JSON.stringify(sizes));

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
