import { hold } from '../../../../src/coordination/main.ts';
import { type Application, WRAPPER_DELAY_MS_MAX } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';

/** Ephemeral keys exist while their application runs, return if they are deleted, and are gone after `release`. */

/** A poll, and the delay after a failed renewal. */
const NOTICE_MS = 200 + 250;

export function holds(stage: Stage): Workload {
  const slackMs = 6 * (stage.cluster.roundTripMs + WRAPPER_DELAY_MS_MAX);
  const ttlSeconds = stage.random.pick([1, 3, 10]);
  const interferences = stage.someOf(['none', 'delete', 'overwrite'] as const);
  let holdCount = 0;

  /** The application's own client plays the other party, so no promise is shared between processes. */
  async function holdOnce(app: Application): Promise<void> {
    const { store, random } = app;
    const key = `hold:${holdCount++}`;
    const startMs = app.nowMs;
    const outcome = await app.call(`hold ${key}`, () => hold(app.client, key, 'up', { ttlSeconds }), { key });
    if (outcome.status !== 'done') return;
    const { signal, release } = outcome.result;
    const isSettled = (sinceMs: number) => app.isCalmSince(sinceMs - NOTICE_MS - slackMs);
    const checkExists = () => {
      // After an outage, a renewal that finds the item expired has to fail over first.
      if (isSettled(app.nowMs)) app.check('keeping', stage.peek(key) === 'up', () => `${key} is missing`);
    };
    await app.sleep(random.skewed(0, 4_000));
    checkExists();

    const interference = random.pick(interferences);
    const interferedMs = app.nowMs;
    const interfere = (): Promise<unknown> => (interference === 'delete' ? store.delete(key) : store.set(key, 'other'));
    const status = interference === 'none' ? 'failed' : (await app.call(`${interference} ${key}`, interfere)).status;
    const isOverwritten = interference === 'overwrite' && status !== 'failed';
    if (random.chance(0.7)) {
      await app.sleep(NOTICE_MS + slackMs);
      if (!isOverwritten && status !== 'unknown') checkExists();
      else if (isSettled(interferedMs) && status === 'done')
        app.check('noticing', signal.aborted, () => `has not noticed that ${key} was overwritten`);
    } else await app.sleep(random.skewed(0, 300));
    if (!isOverwritten && app.endedAtMs === null)
      app.check('keeping', !signal.aborted, () => `${signal.reason?.message}, although nobody overwrote it`);

    const released = await app.call(`release ${key}`, release, { key });
    await app.sleep(slackMs);
    if (released.status !== 'done' || !app.isCalmSince(startMs)) return;
    const expected = isOverwritten ? 'other' : null;
    app.check('cleanup', stage.peek(key) === expected, () => `${key} is ${stage.peek(key)} after release()`);
  }

  return {
    start(app) {
      for (let left = app.random.pick([1, 3]); left > 0; left--) app.loop(500, () => holdOnce(app));
    },
  };
}
