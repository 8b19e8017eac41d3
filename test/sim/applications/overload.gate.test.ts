import { it } from 'vitest';
import { runChecked } from '../seeds.ts';
import { runSeed } from './run.ts';
import { overloadScripts } from './scenes/overload.ts';
import { overloadScenes } from './workloads/scenes.ts';

const SEEDS = 6;

it.each(Object.entries(overloadScripts))('%s', async (name, script) => {
  const play = (seed: number) => runSeed(seed, null, [overloadScenes({ [name]: script })]);
  for (let seed = 1; seed <= SEEDS; seed++) await runChecked(seed, play);
});
