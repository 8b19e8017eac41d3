import { it } from 'vitest';
import { tryLock } from '../../../src/coordination/main.ts';
import { runChecked } from '../seeds.ts';
import { runSeed } from './run.ts';
import { ALL_NODES, outcomeOf, range, type Scene } from './scenes/scene.ts';
import { soloScenes } from './workloads/scenes.ts';

const TIMEOUT_MS = 2_000;

/** Takes a lock without learning of it, and keeps the outage going for many timeouts. */
async function loseLock(s: Scene, isUnreachable: boolean) {
  const store = await s.warmUp(s.connect({ timeoutMs: TIMEOUT_MS }));
  s.link.losesResponses = true;
  const taking = outcomeOf(tryLock(store, 'a', { ttlSeconds: 600 }));
  while ((await s.other.get('a')) === null) await s.sleep(10);
  if (isUnreachable) s.disconnect(ALL_NODES);
  s.equal('the call', await taking, 'OUTCOME_UNKNOWN');
  await s.sleep(8 * TIMEOUT_MS);
  return store;
}

async function play(script: (s: Scene) => Promise<void>): Promise<void> {
  for (const seed of range(3)) await runChecked(seed, () => runSeed(seed, null, [soloScenes('locks', { script })]));
}

it.each([false, true])('a lock of unknown outcome is freed when the outage ends (unreachable: %s)', (isUnreachable) =>
  play(async (s) => {
    await loseLock(s, isUnreachable);
    s.link.losesResponses = false;
    s.disconnect();
    await s.sleep(3 * TIMEOUT_MS);
    s.equal('the lock', await s.other.get('a'), null);
  }),
);

it('a client that is closed during the outage stops looking for its lock', () =>
  play(async (s) => {
    await (await loseLock(s, true)).close();
    const { dialCount } = s.link;
    await s.sleep(3 * TIMEOUT_MS);
    s.equal('the connection attempts', s.link.dialCount, dialCount);
  }));
