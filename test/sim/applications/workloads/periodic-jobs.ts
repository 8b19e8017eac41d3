import type { Transaction } from '../../../../src/client/api.ts';
import { runEveryPeriod } from '../../../../src/coordination/main.ts';
import { WALL_START_MS } from '../../node.ts';
import { type Application, OwnError } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';

/**
 * All applications run one periodic job, and restart it now and then, in most runs with another period. Each execution
 * writes a key of its own, so the stored keys show which executions have committed, and their cas uniques in what
 * order.
 */

/** One call of `runEveryPeriod`. */
interface Server {
  readonly app: Application;
  readonly periodMs: number;
  readonly startMs: number;
  endMs: number;
}

interface Run {
  readonly dueMs: number;
  readonly startMs: number;
  /** The stored period, which differs from the server's own while that makes up missed runs. */
  readonly periodMs: number;
}

const NAME = 'invoices';
/** Each divides the next, so some runs are due whichever server is elected. */
const PERIODS_MS = [100, 400, 1_200] as const;
const [STEP_MS] = PERIODS_MS;
const TTL_SECONDS = 2;
/** A handover of the lock, and the runs that the next server first has to make up. */
const DELAY_MS_MAX = 1_000;

export function periodicJobs(stage: Stage): Workload {
  const periods = stage.random.chance(0.25) ? [stage.random.pick(PERIODS_MS)] : PERIODS_MS;
  const failureShare = stage.random.pick([0, 0.15]);
  const servers: Server[] = [];
  const executions = new Map<string, Run>();
  let deployedPeriodMs = stage.random.pick(periods);

  async function serve(app: Application, signal: AbortSignal, onRun?: (run: Run) => void): Promise<void> {
    const { random } = app;
    const server = { app, periodMs: deployedPeriodMs, startMs: app.nowMs, endMs: Number.POSITIVE_INFINITY };
    servers.push(server);
    const job = async (transaction: Transaction, date: Date) => {
      const startMs = app.nowMs;
      const periodMs = Number(await transaction.get(`cron:${NAME}:period`));
      const run = { dueMs: date.getTime() - WALL_START_MS, startMs, periodMs };
      app.trace(`runs the job for ${run.dueMs}`);
      app.check('periodic jobs', run.dueMs <= startMs, () => `the run for ${run.dueMs} is early`);
      const key = `run:${executions.size}`;
      executions.set(key, run);
      transaction.set(key, '');
      onRun?.(run);
      if (random.chance(0.3)) await app.sleep(random.between(0, STEP_MS / 2));
      if (app.isWorking && random.chance(failureShare)) throw new OwnError('the job failed');
    };
    const onError = (error: unknown) => {
      const isExplained = error instanceof OwnError || !app.isCalmSince(server.startMs);
      app.check('true errors', isExplained, () => `a run failed without a cause: ${error}`);
    };
    const options = { periodMs: server.periodMs, ttlSeconds: TTL_SECONDS, signal, onError };
    const client = random.chance(0.3) ? app.wrap(app.store) : app.store;
    const { status } = await app.call(
      `runEveryPeriod ${server.periodMs}`,
      () => runEveryPeriod(client, NAME, options, job),
      { key: `cron:${NAME}:lock` },
    );
    server.endMs = app.nowMs;
    if (status === 'done')
      app.check('periodic jobs', signal.aborted || app.endedAtMs !== null, () => 'runEveryPeriod ended by itself');
  }

  return {
    applicationsMin: 2,
    start(app) {
      const { random } = app;
      app.loop(random.pick([50, 1_500]), () => {
        if (random.chance(0.5)) deployedPeriodMs = random.pick(periods);
        const stopping = new AbortController();
        const lifetimeMs = Math.min(random.between(0, 3_000), stage.workUntilMs - app.nowMs);
        app.process.post(lifetimeMs, () => stopping.abort(new OwnError('stopped')), true);
        return serve(app, stopping.signal);
      });
    },
    async finish(operator) {
      // One more server makes up what is still missing. Its commit of one run precedes the start of the next.
      const stopping = new AbortController();
      const untilMs = operator.nowMs;
      await serve(operator, stopping.signal, ({ dueMs, periodMs }) => {
        if (dueMs - periodMs > untilMs) stopping.abort(new OwnError('stopped'));
      });
      const commits: { unique: bigint; run: Run }[] = [];
      for await (const [key, { unique }] of operator.store.entries('run:')) {
        const run = executions.get(key);
        if (run !== undefined) commits.push({ unique: BigInt(unique), run });
      }
      const runs = commits.sort((one, other) => Number(one.unique - other.unique)).map(({ run }) => run);
      for (const [i, run] of runs.entries()) checkGap(stage, servers, runs[i - 1], run);
      if (failureShare === 0 && stage.isCalmSince(0)) for (const run of runs) checkDelay(stage, servers, run);
    },
  };
}

const endOf = ({ app, endMs }: Server) => Math.min(endMs, app.process.alive ? endMs : (app.endedAtMs ?? endMs));

/** Checks that `run` was due, and that no run was due between the previous one and it. */
function checkGap(stage: Stage, servers: readonly Server[], previous: Run | undefined, run: Run): void {
  const { dueMs } = run;
  const sinceMs = previous?.dueMs ?? 0;
  const check = (holds: boolean, problem: string) =>
    stage.check('periodic jobs', holds, () => `the run for ${dueMs} follows that for ${sinceMs}, ${problem}`);
  // Which server is elected is unknown, so the period of any that has been running since the previous run may apply.
  const possiblePeriodsAt = (atMs: number) =>
    [previous ?? [], servers.filter((server) => server.startMs <= atMs && endOf(server) >= sinceMs)]
      .flat()
      .map(({ periodMs }) => periodMs);

  check(dueMs > sinceMs, 'which is not earlier');
  check(
    dueMs % run.periodMs === 0 && possiblePeriodsAt(dueMs).some((periodMs) => dueMs % periodMs === 0),
    'but was never due',
  );
  if (previous !== undefined && previous.periodMs !== run.periodMs) stage.count('periodChanges');
  // The schedule starts with the first election, which a fault can delay.
  if (previous === undefined && !stage.isCalmSince(0)) return;
  const firstMs = Math.ceil(((servers[0]?.startMs ?? 0) + DELAY_MS_MAX) / STEP_MS) * STEP_MS;
  // Missed runs are made up at the longer period, which may be that of a server that has started since.
  const periods = possiblePeriodsAt(run.startMs);
  for (let atMs = previous === undefined ? firstMs : sinceMs + STEP_MS; atMs < dueMs; atMs += STEP_MS)
    check(!periods.every((periodMs) => atMs % periodMs === 0), `but that for ${atMs} is lost`);
}

function checkDelay(stage: Stage, servers: readonly Server[], { dueMs, startMs }: Run): void {
  const limitMs = dueMs + DELAY_MS_MAX;
  if (servers.some((server) => server.startMs < dueMs - DELAY_MS_MAX && endOf(server) > limitMs))
    stage.check('completion', startMs <= limitMs, () => `the run for ${dueMs} started only at ${startMs}`);
}
