import { it } from 'vitest';
import { runChecked } from '../seeds.ts';
import { runSeed } from './run.ts';
import { transactionQueueScripts } from './scenes/transactions.ts';
import { soloScenes } from './workloads/scenes.ts';

it.each(Object.entries(transactionQueueScripts))('%s', async (name, script) => {
  await runChecked(1, (seed) => runSeed(seed, null, [soloScenes('transactions', { [name]: script })]));
});
