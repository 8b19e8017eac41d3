import type { Application } from './application.ts';
import type { Stage } from './stage.ts';

const PAGE = 'x'.repeat(2_000);
/** The link's capacity. A thin link keeps the number of calls low. */
const PAGES_PER_TIMEOUT = 20;
/** The manual allows one and a half for recovery, and a call that is made then may take another. */
const RECOVERY_TIMEOUTS = 3;

/**
 * Makes an application write more than its link can carry, so that the calls of its workloads are held and rejected.
 */
export async function overload(stage: Stage, app: Application): Promise<void> {
  const { store, random, timeoutMs, name, nowMs: fromMs } = app;
  const untilMs = stage.workUntilMs + RECOVERY_TIMEOUTS * timeoutMs;
  stage.disturbances.add({ kind: 'outage', user: name, fromMs, untilMs });
  app.process.link.bytesPerMs = (PAGES_PER_TIMEOUT * PAGE.length) / timeoutMs;
  const intervalMs = timeoutMs / PAGES_PER_TIMEOUT / random.between(1.5, 3);
  const rejectedKeys: string[] = [];
  const write = async (key: string) => {
    const { status } = await app.call(`set ${key}`, () => store.set(key, PAGE));
    if (status === 'failed') rejectedKeys.push(key);
  };
  const calls: Promise<void>[] = [];
  while (app.isWorking) {
    calls.push(write(`spike:${name}:${calls.length}`));
    await app.sleep(intervalMs);
  }
  await Promise.all(calls);
  app.process.link.bytesPerMs = Infinity;
  await app.sleep(timeoutMs);
  const items = stage.cluster.items();
  for (const key of rejectedKeys)
    app.check('once', !items.has(stage.keyPrefix + key), () => `${key} was rejected in an overload, but is stored`);
}
