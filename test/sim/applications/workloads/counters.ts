import type { Options } from 'express-rate-limit';
import { rateLimitStore } from '../../../../src/adapters/rate-limit.ts';
import { counter } from '../../../../src/coordination/main.ts';
import type { Stage, Workload } from '../stage.ts';

/** A signed counter and a rate limit, which all applications share. Each addition and each hit counts exactly once. */

const KEY = 'balance';
/** Outlasts the run. */
const WINDOW_MS = 600_000;

export function counters(stage: Stage): Workload {
  /** As `incr`, a Redis import and version 0.1.0 leave a counter. */
  const initial = stage.random.pick(['10', '-5', '7 writer:1']);
  let lowest = BigInt(Number.parseInt(initial, 10));
  let highest = lowest;
  /** Several, because a visitor's first hit takes a path of its own. */
  const visitors = ['a', 'b', 'c', 'd'].map((name) => ({ name, seenHits: new Set<number>(), hitsStarted: 0 }));

  return {
    setUp: ({ store }) => store.set(KEY, initial, { ttlSeconds: 600 }),
    start(app, faults) {
      const { client, random } = app;
      const reused = counter(client, KEY);
      app.loop(400, async () => {
        const by = BigInt(random.below(41) - 20);
        const widen = (amount: bigint) => {
          if (by < 0n) lowest += amount;
          else highest += amount;
        };
        widen(by);
        // An addition whose response is lost must not be repeated.
        if (random.chance(0.02))
          faults.aimAt(app, 'forgetConnections', random.between(0, stage.cluster.roundTripMs / 3), 0);
        const signal = app.maybeSignal(0.3, 2 * stage.cluster.roundTripMs);
        const add = () => (random.chance(0.5) ? reused : counter(client, KEY)).add(by, { signal });
        const isExcused = () => signal?.aborted === true;
        const { status } = await app.call(`add ${by}`, add, { isExcused });
        if (status === 'failed') widen(-by);
        else if (status === 'done' && by < 0n) highest += by;
        else if (status === 'done') lowest += by;
      });

      const limits = rateLimitStore(client, { prefix: 'limit:' });
      limits.init?.({ windowMs: WINDOW_MS } as Options);
      app.loop(400, async () => {
        const visitor = random.pick(visitors);
        const { name, seenHits } = visitor;
        const hitsBefore = seenHits.size;
        visitor.hitsStarted++;
        const outcome = await app.call('increment', async () => limits.increment(name));
        if (outcome.status === 'failed') visitor.hitsStarted--;
        if (outcome.status !== 'done') return;
        const { totalHits, resetTime } = outcome.result;
        const { hitsStarted } = visitor;
        const isExact = !seenHits.has(totalHits) && totalHits > hitsBefore && totalHits <= hitsStarted;
        app.check('once', isExact, () => `got hit ${totalHits} of ${hitsStarted}, after ${hitsBefore} others`);
        seenHits.add(totalHits);
        const leftMs = Number(resetTime) - Date.now();
        app.check('keeping', leftMs > WINDOW_MS / 2, () => `the window is said to end in ${leftMs} ms`);
      });
    },
    async finish({ store }) {
      const total = await counter(store, KEY).total();
      stage.check(
        'once',
        lowest <= total && total <= highest,
        () => `the total is ${total}, not ${lowest} to ${highest}`,
      );
      const item = await store.getItem(KEY);
      stage.check('keeping', typeof item?.ttlSeconds === 'number', () => 'the counter has lost its TTL');
    },
  };
}
