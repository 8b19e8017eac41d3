// A worker process for jobs.long.test.ts. Its arguments are the URL of a jobs.js, the period of the cron job and the
// nodes' addresses.
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, runEveryPeriod } from 'raftkv';

const [, , exampleUrl, periodMs, ...nodes] = process.argv;
const { work } = await import(exampleUrl);
const store = connect({ nodes });
const ttlSeconds = 3;
process.on('disconnect', () => process.exit());

const options = { ttlSeconds, retryDelayMs: 20, attemptsMax: 20, onError: () => {} };
await Promise.all([
  work(store, 'load', options, async (transaction, { data, attempt }) => {
    process.send({ type: 'job' });
    await transaction.incr(`done:${data}`);
    await sleep(20);
    if (data % 50 === 0 && attempt === 1) throw new Error('the first attempt fails');
  }),
  runEveryPeriod(store, 'nightly', { periodMs: Number(periodMs), ttlSeconds }, async (transaction, date) => {
    process.send({ type: 'cron' });
    await transaction.incr(`night:${date.getTime() / periodMs}`);
    await sleep(200);
  }),
]);
