import { parseArgs } from 'node:util';
import { runWithFaults } from './fault-run.ts';

/** npm run build && npx tsx scripts/archive/faults.ts [--seconds 300] [--moments 20] [--seed N] */
const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '300' },
    moments: { type: 'string', default: '20' },
    seed: { type: 'string', default: String(Date.now() % 1_000_000) },
  },
});
const options = { seconds: Number(values.seconds), moments: Number(values.moments), seed: Number(values.seed) };
console.log('passed:', { ...options, ...(await runWithFaults(options)) });
