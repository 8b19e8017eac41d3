/** Conflicts shrink rounds of updates (src/client/round-limits.ts). These scenes check that they grow back. */
import { it } from 'vitest';
import type { RaftkvClient } from '../../../src/client/main.ts';
import { runChecked } from '../seeds.ts';
import { runSeed } from './run.ts';
import { range, Scene } from './scenes/scene.ts';
import type { Stage, Workload } from './stage.ts';

/** With about one seed in five, the other keys finish before the first conflict halts a pipeline. */
const SEEDS = 5;
const ROUND_TRIP_MS = 40;
const CONTENTION_MS = 1_000;
/** Longer than the pause that follows a contended key's last commit. */
const COOLDOWN_MS = 10_000;
/** No call times out, however long its backlog. */
const TIMEOUT_MS = 100_000;
/** The budget grows step by step, so slow updates only approach their uncontended rate. */
const SLOWDOWN_MAX = 1.15;
/** Rounds end at other calls than in the uncontended run, and the contended key may finish last. */
const SLACK_MS = 8 * ROUND_TRIP_MS;

interface Backlog {
  readonly keys: number;
  readonly updates: number;
  readonly functionMs: number;
}

/** Returns how long the second half of the backlog takes. */
async function timeBacklog(s: Scene, store: RaftkvClient, { keys, updates, functionMs }: Backlog): Promise<number> {
  const times: number[] = [];
  const run = async (key: string) => {
    let ranAtMs = 0;
    const updating = store.update(key, (text) => {
      ranAtMs = s.app.nowMs;
      s.app.process.spend(functionMs);
      return `${Number(text) + 1}`;
    });
    // The `touch` keeps updates from sharing a write.
    await Promise.all([updating, store.touch(key, 600)]);
    times.push(ranAtMs);
  };
  await Promise.all(range(updates).map((i) => run(`k${i % keys}`)));
  return s.app.nowMs - (times[updates / 2] ?? 0);
}

async function writeSteadily(s: Scene): Promise<void> {
  for (const endMs = s.app.nowMs + CONTENTION_MS; s.app.nowMs < endMs; await s.sleep(10)) await s.other.incr('k0');
}

/** Stops the first pipeline midway, on a link so congested that its bytes appear costly. */
async function writeDuringCongestion(s: Scene): Promise<void> {
  s.link.bytesPerMs = 1;
  const before = Number(await s.other.get('k0'));
  // The first update has a round to itself.
  while (Number(await s.other.get('k0')) <= before + 1) await s.sleep();
  await s.other.incr('k0');
  s.link.bytesPerMs = Infinity;
}

async function play(script: (s: Scene, store: RaftkvClient) => Promise<void>): Promise<void> {
  let played = 0;
  const connectAndRun = async (s: Scene) => {
    played++;
    const store = await s.warmUp(s.connect({ timeoutMs: TIMEOUT_MS }));
    await s.warmUp(s.other);
    s.link.roundTripMs = ROUND_TRIP_MS;
    await script(s, store);
  };
  const recovery = (stage: Stage): Workload => ({
    sceneCount: 1,
    start: (app) => app.spawn(() => new Scene(stage, app, 'load', 'rounds recover').play(connectAndRun)),
  });
  for (let seed = 1; played < SEEDS; seed++) await runChecked(seed, () => runSeed(seed, null, [recovery]));
}

it.each([
  ['slow updates', { keys: 1, updates: 800, functionMs: 40 }, writeSteadily],
  ['updates of many keys', { keys: 40, updates: 2_000, functionMs: 0 }, writeSteadily],
  ['updates on a congested link', { keys: 1, updates: 3_000, functionMs: 0 }, writeDuringCongestion],
])('a backlog of %s regains its rate once the other writer stops', (_, backlog, contend) =>
  play(async (s, store) => {
    const uncontendedMs = await timeBacklog(s, store, backlog);
    const [secondHalfMs, stoppedAtMs] = await Promise.all([
      timeBacklog(s, store, backlog),
      contend(s).then(() => s.app.nowMs),
    ]);
    // Updates of the other keys can complete the first half while the writer is still running.
    const recoveredMs = Math.min(secondHalfMs, s.app.nowMs - stoppedAtMs);
    s.between('the time of the second half', recoveredMs, 0, SLOWDOWN_MAX * uncontendedMs + SLACK_MS);
  }),
);

it('a burst after the conflicts have ended takes no more round trips than before them', () =>
  play(async (s, store) => {
    const burst = () => timeBacklog(s, store, { keys: 20, updates: 120, functionMs: 0 });
    const before = await s.countRoundTrips(burst);
    s.link.roundTripMs = ROUND_TRIP_MS;
    await Promise.all([timeBacklog(s, store, { keys: 1, updates: 4, functionMs: 0 }), writeSteadily(s)]);
    await s.sleep(COOLDOWN_MS);
    s.between('the round trips', await s.countRoundTrips(burst), 1, before);
  }));
