import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { findUnshareOptions, scenarioRunner } from '../support/namespaces.ts';

/**
 * Tests name servers that hang, are slow or are dead, with three pods that have their own addresses and host names
 * (pods-world.ts). Everything a scenario starts or creates disappears with its namespaces.
 */
const UNSHARE = findUnshareOptions(['ip', 'link', 'add', 'pods', 'type', 'bridge']);
if (UNSHARE === undefined)
  console.warn('skipped: pods (network namespaces are not permitted, or there is no program ip)');

const WORLD = join(import.meta.dirname, 'pods-world.ts');
const SCENARIO_MS_MAX = 300_000;

const run = scenarioRunner(UNSHARE, WORLD, SCENARIO_MS_MAX);

describe.skipIf(UNSHARE === undefined)('three pods', () => {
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
