import type { TransactionContext } from '../../../../src/client/main.ts';
import { type Application, OwnError } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';

/**
 * A rush of transactions in one application, and a few others beside it. A transaction may wait for those that write
 * the same keys, and for a few runs of any other shape, but not for their queues. None may starve. Once a product has
 * sold out, its buyers write nothing, and so no longer wait for each other.
 */

/** The keys that a transaction reads, and those of them that it also writes. */
interface Shape {
  readonly reads: readonly string[];
  readonly writes: readonly string[];
  readonly workMs: number;
}

/** The first run, two in a turn, and one that loses to a writer of a key that the transaction only reads. */
const RUNS_MAX = 4;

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
    const report = { reads: [`${keys[0]}:report`, ...crowd.writes], writes: [`${keys[0]}:report`], workMs: 8 * workMs };
    const hasSlowReport = random.chance(0.1);
    const others = hasSlowReport
      ? [report]
      : Array.from({ length: 1 + random.below(3) }, () => newShape(random.pick([0, 1, 1, 2])));
    const crowdSize = random.pick([4, 30, 40]);
    const stock = random.pick([2, Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY]);
    const isNested = random.chance(0.2);
    const throwsIfSoldOut = random.chance(0.5);
    const startMs = app.nowMs;
    const commits = new Map<string, number>();
    let hasFailure = false;

    /** "Its function holds no key while it runs, so it may call the client." */
    const takeOrderNumber = () =>
      store.transact((inner) => Promise.all([inner.get(`${crowd.reads[0]}`), inner.incr(`${keys[0]}:orders`)]));

    const transact = async (shape: Shape) => {
      const calledMs = app.nowMs;
      const name = `transact reading ${shape.reads} and writing ${shape.writes}`;
      let runCount = 0;
      let isSoldOut = false;
      const work = async (transaction: TransactionContext) => {
        runCount++;
        const texts = await Promise.all(shape.reads.map((key) => transaction.get(key)));
        if (isNested && shape === crowd) await takeOrderNumber();
        await app.sleep(shape.workMs);
        isSoldOut = shape === crowd && Number(texts[0]) >= stock;
        if (isSoldOut && throwsIfSoldOut) throw new OwnError('sold out');
        if (isSoldOut) return;
        for (const key of shape.writes) transaction.set(key, `${Number(texts[shape.reads.indexOf(key)]) + 1}`);
      };
      const outcome = await app.call(name, () => store.transact(work));
      hasFailure ||= outcome.status !== 'done' && !(outcome.error instanceof OwnError);
      for (const key of isSoldOut ? [] : shape.writes) commits.set(key, (commits.get(key) ?? 0) + 1);
      if (!app.isCalmSince(startMs)) return;
      // Its own two runs, the crowd if that writes one of its keys, and three runs of each shape.
      const runCountMax = 2 + (areRivals(shape, crowd) ? Math.min(crowdSize, stock + 2) : 0) + 3 * (1 + others.length);
      const extraMs = (isNested ? 2 * crowdSize * roundTripMs : 0) + (hasSlowReport ? RUNS_MAX * report.workMs : 0);
      const limitMs = runCountMax * (2 * workMs + 2 * roundTripMs) + extraMs;
      app.checkWithin('independence', name, calledMs, limitMs);
      // After a sell-out, a transaction that still writes runs early, but half as often each time.
      const earlyRunsMax = Number.isFinite(stock) ? Math.log2(2 * crowdSize) : 0;
      app.check('no starvation', runCount <= RUNS_MAX + earlyRunsMax, () => `${name} ran ${runCount} times`);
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
    const after = await app.call('getMany', () => store.getMany(commits.keys()));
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
