import { it } from 'vitest';
import { sampleOf } from '../../support/sweep.ts';
import { runChecked } from '../seeds.ts';
import { runSeed } from './run.ts';
import { lockQueueScripts } from './scenes/lock-queue.ts';
import { range } from './scenes/scene.ts';
import { soloScenes } from './workloads/scenes.ts';

/** Some seeds simulate older nodes, which share no queue. */
const SEEDS = range(sampleOf(60));

it.each(Object.entries(lockQueueScripts))('%s', async (name, script) => {
  const play = (seed: number) => runSeed(seed, null, [soloScenes('lock queue', { [name]: script })]);
  for (const seed of SEEDS) await runChecked(seed, play);
});
