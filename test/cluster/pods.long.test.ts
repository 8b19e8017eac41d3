import { execFile, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';

/**
 * The configuration for Kubernetes, run as three pods with their own addresses, host names and name servers
 * (pods-world.ts). All that a scenario starts and creates ends with its namespaces.
 */
const NAMESPACES = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
/** Root may make namespaces, and often other users may too. */
const UNSHARE = [NAMESPACES, ['--user', '--map-root-user', ...NAMESPACES]].find(
  (options) => spawnSync('unshare', [...options, 'ip', 'link', 'add', 'pods', 'type', 'bridge']).status === 0,
);
if (UNSHARE === undefined)
  console.warn('skipped: pods (network namespaces are not permitted, or there is no program ip)');

const WORLD = [resolve(import.meta.dirname, '../../node_modules/.bin/tsx'), join(import.meta.dirname, 'pods-world.ts')];
const SCENARIO_MS_MAX = 300_000;

async function run(scenario: string) {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-pods-'));
  const args = [...(UNSHARE ?? []), ...WORLD, scenario, folder];
  try {
    const { stdout } = await promisify(execFile)('unshare', args, { timeout: SCENARIO_MS_MAX, maxBuffer: 2 ** 28 });
    console.log(`${scenario}: ${stdout.trim()}`);
    return JSON.parse(stdout);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

describe.skipIf(UNSHARE === undefined)('three pods', () => {
  it('find each other when their names appear, and fail no request while they restart at other addresses', async () => {
    const { errors, unknown, acknowledged, stored } = await run('rolling restart');
    expect({ errors, unknown, stored }).toEqual({ errors: [], unknown: 0, stored: acknowledged });
  });

  it('regain a quorum after a restart without waiting for the hanging DNS lookup of a dead pod', async () => {
    // In this scenario, the system resolver waits 30 s per attempt, and makes two.
    expect((await run('hanging name')).quorumMs).toBeLessThan(30_000);
  });

  // These mostly wait for DNS timeouts, and each has its own network.
  it.concurrent.each(['dead first name server', 'slow first name server', 'slow name server'])(
    'form a cluster and reconnect with a %s',
    async (scenario) => {
      expect(await run(scenario)).toEqual({ formedMs: expect.any(Number), restartMs: expect.any(Number) });
    },
  );
});
