import { type ChildProcess, execFileSync, fork } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/library/main.ts';
import { type Cluster, showLogOfFailure, until, untilNoneRemain } from '../support/cluster.ts';
import { requireCommit } from '../support/releases.ts';
import { countKeys, example, startWithQuota } from './jobs.ts';

/** Runs examples/jobs.js and the cron recipe in real processes, while workers and leaders are killed and frozen. */

const JOBS = 2000;
/** Holds about 200 jobs, so the producer keeps the quota full. */
const QUOTA_BYTES = 60_000;
const PERIOD_MS = 1000;
/** Longer than the workers' locks last. */
const FREEZE_MS = 4500;

interface Message {
  readonly type: 'job' | 'cron';
}

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeEach(async () => {
  cluster = await startWithQuota('jobs:', QUOTA_BYTES, { quickElections: true });
});
afterEach(() => cluster?.stop());

/** Returns the URL of this version's jobs.js. A released one runs with the current library. */
function exampleUrlOf(version: string): string {
  if (version === 'current') return new URL('../../examples/jobs.js', import.meta.url).href;
  const args = ['show', `${requireCommit(version)}:examples/jobs.js`];
  const source = execFileSync('git', args, { cwd: import.meta.dirname, encoding: 'utf8' });
  const file = join(cluster.folder, `jobs-${version}.mjs`);
  writeFileSync(file, source.replace("from 'raftkv';", `from '${new URL('../../dist/library.js', import.meta.url)}';`));
  return pathToFileURL(file).href;
}

it.each([{ versions: ['current', 'current', 'current'] }, { versions: ['current', '4.0.0', 'current', '4.0.0'] }])(
  "commits each job's and each period's writes exactly once, at a full quota: $versions",
  async ({ versions }) => {
    const exampleUrls = versions.map(exampleUrlOf);
    const examplesThatRanJobs = new Set<string>();
    const store = connect({ nodes: cluster.addresses, timeoutMs: 120_000 });
    const workers = new Map<ChildProcess, string>();
    const counts = { job: 0, cron: 0, rejections: 0 };
    const exitCodes: number[] = [];
    let onStart = (_worker: ChildProcess, _message: Message) => {};
    onTestFinished(async () => {
      await Promise.all([...workers.keys()].map(kill));
      await store.close();
    });

    function startWorker(exampleUrl: string): void {
      const args = [exampleUrl, `${PERIOD_MS}`, ...cluster.addresses];
      const worker = fork(join(import.meta.dirname, 'jobs-worker.js'), args, { execArgv: [] });
      workers.set(worker, exampleUrl);
      worker.on('message', (message: Message) => {
        counts[message.type]++;
        if (message.type === 'job') examplesThatRanJobs.add(exampleUrl);
        onStart(worker, message);
      });
      worker.on('exit', (code) => {
        workers.delete(worker);
        if (code !== null) exitCodes.push(code);
      });
    }

    async function kill(worker: ChildProcess): Promise<void> {
      worker.kill('SIGKILL');
      await once(worker, 'exit');
    }

    /** Resolves with the next worker that is in the middle of a run. */
    const nextRunning = (type: Message['type']) =>
      new Promise<ChildProcess>((resolve) => {
        onStart = (worker, message) => message.type === type && workers.has(worker) && resolve(worker);
      });

    async function killWorker(type: Message['type']): Promise<void> {
      const worker = await nextRunning(type);
      const exampleUrl = workers.get(worker) ?? expect.unreachable('the worker has exited');
      await kill(worker);
      startWorker(exampleUrl);
    }

    async function freezeWorker(type: Message['type']): Promise<void> {
      const worker = await nextRunning(type);
      worker.kill('SIGSTOP');
      await sleep(FREEZE_MS);
      worker.kill('SIGCONT');
    }

    async function killLeader(): Promise<void> {
      const leader = await cluster.leader();
      await cluster.kill(leader);
      await cluster.leader(leader);
      await cluster.heal();
    }

    async function freezeLeader(): Promise<void> {
      const leader = await cluster.leader();
      cluster.pause(leader);
      await Promise.all([cluster.leader(leader), sleep(FREEZE_MS / 2)]);
      cluster.resume(leader);
    }

    let enqueued = 0;
    /** Enqueues jobs up to number `end`. Returns false if the quota is full. */
    async function fill(end: number): Promise<boolean> {
      while (enqueued < end) {
        const numbers = Array.from({ length: Math.min(10, end - enqueued) }, (_, i) => enqueued + i);
        try {
          await store.transact(async (transaction) => numbers.map((n) => example.enqueue(transaction, 'load', n)));
        } catch (error) {
          expect(error).toMatchObject({ code: 'QUOTA_EXCEEDED' });
          counts.rejections++;
          return false;
        }
        enqueued += numbers.length;
      }
      return true;
    }
    const produce = (end: number) =>
      untilNoneRemain('space in the quota', async () => ((await fill(end)) ? 0 : end - enqueued));

    expect(await fill(JOBS)).toBe(false);
    for (const exampleUrl of exampleUrls) startWorker(exampleUrl);
    const faults = [
      () => killWorker('job'),
      killLeader,
      () => freezeWorker('job'),
      freezeLeader,
      () => killWorker('cron'),
      () => Promise.all([killLeader(), killWorker('job')]),
      () => freezeWorker('cron'),
      () => Promise.all([freezeLeader(), freezeWorker('job')]),
    ];
    // Each fault gets its share of the jobs, so that all of them happen under load on a machine of any speed.
    for (const [i, fault] of faults.entries()) await Promise.all([fault(), produce(((i + 1) * JOBS) / faults.length)]);
    await untilNoneRemain('the queue to drain', () => countKeys(store, 'jobs:load:todo:'));
    const lastPeriod = Math.floor(Date.now() / PERIOD_MS);
    await until('the cron job to catch up', async () => (await store.get(`night:${lastPeriod}`)) ?? undefined);

    async function commitsUnder(prefix: string): Promise<[number, number][]> {
      const commits: [number, number][] = [];
      for await (const [key, { value }] of store.entries(prefix))
        commits.push([Number(key.slice(prefix.length)), Number(value)]);
      return commits.sort(([a], [b]) => a - b);
    }
    expect(await commitsUnder('done:')).toEqual(Array.from({ length: JOBS }, (_, n) => [n, 1]));
    expect(await countKeys(store, 'jobs:')).toBe(0);
    const nights = await commitsUnder('night:');
    expect(nights).toEqual(nights.map((_, i) => [Number(nights[0]?.[0]) + i, 1]));
    expect(examplesThatRanJobs).toEqual(new Set(exampleUrls));
    expect(exitCodes).toEqual([]);
    console.log(
      `${JOBS} jobs in ${counts.job} runs, ${nights.length} periods in ${counts.cron} runs, ` +
        `${counts.rejections} rejections at the quota`,
    );
  },
);
