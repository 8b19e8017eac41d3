import type { TransactionContext } from '../../../../src/client/main.ts';
import type { Application } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';

/**
 * A rush of transactions in one application, and a few others beside it. A transaction may wait for those that write
 * the same keys, and for a few runs of any other shape, but not for their queues. None may starve.
 */

/** The keys that a transaction reads, and those of them that it also writes. */
interface Shape {
  readonly reads: readonly string[];
  readonly writes: readonly string[];
  readonly workMs: number;
}

const areRivals = (one: Shape, other: Shape) => one.writes.some((key) => other.writes.includes(key));

export function contention(stage: Stage): Workload {
  const { roundTripMs } = stage.cluster;
  let rushCount = 0;

  async function rush(app: Application): Promise<void> {
    const { random, store } = app;
    const keys = Array.from({ length: random.pick([2, 3, 5]) }, (_, i) => `rush:${rushCount}:${i}`);
    rushCount++;
    const workMs = app.timeoutMs / 150;
    const newShape = (slowness: number): Shape => {
      const written = random.pick(keys);
      const second = random.pick(keys.filter((key) => key !== written));
      const reads = random.chance(0.7) ? [written, second] : [written];
      return { reads, writes: random.chance(0.3) ? reads : [written], workMs: workMs * slowness };
    };
    const crowd = newShape(1);
    const others = Array.from({ length: 1 + random.below(3) }, () => newShape(random.pick([0, 1, 1, 2])));
    const crowdSize = random.pick([4, 30, 40]);
    const startMs = app.nowMs;
    const commits = new Map<string, number>();
    let hasFailure = false;

    const transact = async (shape: Shape) => {
      const calledMs = app.nowMs;
      const name = `transact reading ${shape.reads} and writing ${shape.writes}`;
      let runCount = 0;
      const work = async (transaction: TransactionContext) => {
        runCount++;
        const texts = await Promise.all(shape.reads.map((key) => transaction.get(key)));
        await app.sleep(shape.workMs);
        for (const key of shape.writes) transaction.set(key, `${Number(texts[shape.reads.indexOf(key)]) + 1}`);
      };
      const { status } = await app.call(name, () => store.transact(work));
      hasFailure ||= status !== 'done';
      for (const key of shape.writes) commits.set(key, (commits.get(key) ?? 0) + 1);
      if (!app.isCalmSince(startMs)) return;
      // Its own two runs, the crowd if that writes one of its keys, and three runs of each shape.
      const runCountMax = 2 + (areRivals(shape, crowd) ? crowdSize : 0) + 3 * (1 + others.length);
      const limitMs = runCountMax * (2 * workMs + 2 * roundTripMs);
      app.checkWithin('independence', name, calledMs, limitMs);
      app.check('no starvation', runCount <= 3, () => `${name} ran ${runCount} times`);
    };

    const repeatsUntilMs = startMs + random.pick([0, 20]) * workMs;
    const member = async () => {
      do await transact(crowd);
      while (app.nowMs < repeatsUntilMs && !hasFailure);
    };
    const other = async (shape: Shape) => {
      await app.sleep(random.between(0, 8 * workMs));
      await transact(shape);
    };
    const reader = async () => {
      await app.sleep(random.between(0, 8 * workMs));
      const calledMs = app.nowMs;
      await app.call('getMany', () => store.getMany(keys));
      if (app.isCalmSince(startMs)) app.checkWithin('independence', 'getMany', calledMs, 4 * roundTripMs);
    };
    await Promise.all([...Array.from({ length: crowdSize }, member), ...others.map(other), reader()]);
    const after = await app.call('getMany', () => store.getMany(keys));
    if (hasFailure || after.status !== 'done') return;
    for (const [key, count] of commits)
      app.check('once', Number(after.result.get(key)) === count, () => `${key} does not count ${count} commits`);
  }

  return {
    start(app) {
      app.spawn(async () => {
        await app.sleep(app.random.between(0, 1000));
        await rush(app);
      });
    },
  };
}
