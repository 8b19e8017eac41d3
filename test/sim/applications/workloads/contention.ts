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

interface Attempted {
  readonly shape: Shape;
  /** How many transactions that write one of its keys were pending when it started. */
  readonly rivalCount: number;
}

export function contention(stage: Stage): Workload {
  const { roundTripMs } = stage.cluster;
  let rushCount = 0;

  async function rush(app: Application): Promise<void> {
    const { random, store } = app;
    const keys = Array.from({ length: random.pick([2, 3, 5]) }, (_, i) => `rush:${rushCount}:${i}`);
    rushCount++;
    const workMs = app.timeoutMs / 150;
    const newShape = (slowness: number): Shape => {
      const reads = [...new Set([random.pick(keys), random.pick(keys)])].slice(random.below(2) - 2);
      return { reads, writes: stage.someOf(reads, 0.6), workMs: workMs * slowness };
    };
    const crowd = newShape(1);
    const others = Array.from({ length: 1 + random.below(3) }, () => newShape(random.pick([0, 1, 1, 2])));
    const pending = new Set<Attempted>();
    const startMs = app.nowMs;
    const commits = new Map<string, number>();
    let hasFailure = false;

    const transact = async (shape: Shape) => {
      const isRival = (other: Attempted) => other.shape.writes.some((key) => shape.writes.includes(key));
      const attempted = { shape, rivalCount: [...pending].filter(isRival).length };
      const calledMs = app.nowMs;
      const name = `transact reading ${shape.reads} and writing ${shape.writes}`;
      let runCount = 0;
      const work = async (transaction: TransactionContext) => {
        runCount++;
        const texts = await Promise.all(shape.reads.map((key) => transaction.get(key)));
        await app.sleep(shape.workMs);
        for (const key of shape.writes) transaction.set(key, `${Number(texts[shape.reads.indexOf(key)]) + 1}`);
      };
      pending.add(attempted);
      const { status } = await app.call(name, () => store.transact(work));
      pending.delete(attempted);
      hasFailure ||= status !== 'done';
      for (const key of shape.writes) commits.set(key, (commits.get(key) ?? 0) + 1);
      if (!app.isCalmSince(startMs)) return;
      // Its own two runs; its rivals, including those that started during its first run; two runs of each other shape.
      const rivalCount = Math.max(attempted.rivalCount, [...pending].filter(isRival).length, ...rivalPeaks(shape));
      const limitMs = (2 + rivalCount + 3 * (1 + others.length)) * (2 * workMs + 2 * roundTripMs);
      app.checkWithin('independence', name, calledMs, limitMs);
      app.check('no starvation', runCount <= 3, () => `${name} ran ${runCount} times`);
    };
    const crowdSize = random.pick([4, 30, 40]);
    const rivalPeaks = (shape: Shape) => [crowd.writes.some((key) => shape.writes.includes(key)) ? crowdSize : 0];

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
