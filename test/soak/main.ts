/**
 * `npm run soak` (docs/internals/testing.md, "Soak test"). Three applications, a memcached client and an HTTP client
 * make about 120 calls per second to the installed package, while faults are injected. Slow calls, timeouts and unknown
 * outcomes are recorded, but do not fail the run.
 *
 * ```
 *  deployment.ts   the nodes, the archiver and the clients
 *  workloads.ts    what the clients do, and what must hold; checks.ts also specifies `history.jsonl`
 *  request-ids.ts  the HTTP client's retries, whose responses must be equal
 *  faults.ts       kills, freezes, partitions, slow nodes and operators' procedures
 *  restore.ts      at the end, the archive must restore a new cluster that equals the live one
 *  growth.ts       finds leaks in the processes that are never restarted; summary.ts has the tolerances
 *  plants.ts       bugs that show that these checks work
 * ```
 *
 * Growth is judged only in runs of at least three times `--warm-up`, and disk use needs 45 minutes in any case. The
 * archive has to grow for `keepDays`, so its size is only reported.
 */
import { execFileSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { Random } from '../support/random.ts';
import { fillCatalog } from './catalog.ts';
import { checkLinearizable, type HistoryLine } from './checks.ts';
import { type Deployment, deploy, NEVER_RESTARTED } from './deployment.ts';
import { runFaults } from './faults.ts';
import { type Event, Journal, readJsonLines } from './journal.ts';
import { PLANTS, type Plant } from './plants.ts';
import { writeReport } from './report.ts';
import { checkRestore } from './restore.ts';
import { runSampler } from './sampler.ts';
import { Soak } from './soak.ts';
import { describeSummary, summarize } from './summary.ts';
import { runWorkloads } from './workloads.ts';

interface Options {
  readonly minutes: number;
  readonly faultPause?: number;
  readonly warmUp: number;
  readonly seed: number;
  readonly plant?: Plant;
  readonly out?: string;
  readonly report?: string;
  readonly check?: string;
}

/** The first operator certificate, with which the faults find the leader, lasts a day. */
const MINUTES_MAX = 20 * 60;
const EXIT_INTERRUPTED = 130;

const numberUpTo = (max: number) => (text: string) => {
  if (Number(text) > 0 && Number(text) <= max) return Number(text);
  throw new InvalidArgumentError(`It must be a number above 0 and at most ${max}.`);
};

const program = new Command('npm run soak --')
  .description('Runs the installed package with every feature on, injects faults, and checks what its clients see.')
  .option('--minutes <number>', 'how long to run', numberUpTo(MINUTES_MAX), 10)
  .option(
    '--fault-pause <seconds>',
    'mean time between faults (default: 1 per minute of the run, at most 20)',
    numberUpTo(86_400),
  )
  .option(
    '--warm-up <minutes>',
    'judge growth only if the first third of the run is this long',
    numberUpTo(MINUTES_MAX),
    20,
  )
  .option('--seed <number>', 'seed for the choice of faults and requests', numberUpTo(2 ** 32), 1 + randomInt(2 ** 31))
  .addOption(new Option('--plant <bug>', 'plant a bug, which must make the run fail').choices(PLANTS))
  .option('--out <directory>', 'an empty or new directory for the results (default: under build/soak)')
  .option('--report <directory>', 'only rebuild the report of an earlier or running soak')
  .option('--check <file>', 'only check an exported history for linearizability')
  .parse();

/** Prints the verdict and writes the report. Returns whether the run has not failed. */
function conclude(directory: string): boolean {
  const summary = summarize(readJsonLines<Event>(existing(join(directory, 'events.jsonl'))));
  writeReport(join(directory, 'report.html'), summary);
  console.log(`\n${describeSummary(summary)}\nReport: ${join(directory, 'report.html')}`);
  return summary.verdict !== 'failed';
}

/** Prints what the checker finds in a history, which has to fit in memory. Returns whether it is linearizable. */
function checkHistory(file: string): boolean {
  const byKey = new Map<string, HistoryLine[]>();
  for (const line of readJsonLines<HistoryLine>(file)) byKey.set(line.key, [...(byKey.get(line.key) ?? []), line]);
  let linearizable = 0;
  for (const [key, lines] of byKey) {
    const verdict = checkLinearizable(lines);
    if (verdict === null) linearizable++;
    else console.log(verdict === 'undecided' ? `the checker gave up on ${key}` : `${verdict.kind}: ${verdict.detail}`);
  }
  console.log(`${linearizable} of ${byKey.size} keys are linearizable.`);
  return linearizable === byKey.size;
}

function existing(file: string): string {
  return existsSync(file) ? file : program.error(`${file} does not exist.`);
}

/** Returns a function that appends the nodes' new log lines to a file. */
function createLogSaver({ cluster }: Deployment, journal: Journal): () => void {
  let saved = 0;
  return () => {
    journal.append('logs/nodes.log', cluster.lines().slice(saved));
    saved = cluster.lines().length;
  };
}

async function run({ minutes, faultPause, warmUp, seed, plant, out }: Options): Promise<never> {
  const date = new Date().toISOString();
  const directory = resolve(out ?? join('build/soak', date.slice(0, 19).replaceAll(':', '-')));
  if (process.platform !== 'linux') program.error('The soak needs Linux, because it samples processes through /proc.');
  if (existsSync(directory) && readdirSync(directory).length > 0) program.error(`${directory} is not empty.`);
  const work = join(directory, 'work');
  for (const path of [work, join(directory, 'logs')]) mkdirSync(path, { recursive: true });
  // test/support creates its clusters there. This listener runs after those that kill the processes.
  process.env['TMPDIR'] = work;
  process.on('exit', () => rmSync(work, { recursive: true, force: true, maxRetries: 5 }));
  /** Replaced once there are results to save. */
  let exit = (code: number): never => process.exit(code);
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => exit(EXIT_INTERRUPTED));

  console.log(`Installing and starting raftkv for ${minutes} minutes, with seed ${seed}. Results: ${directory}`);
  const journal = new Journal(directory);
  const deployment = await deploy(work, journal, plant ?? null, seed);
  const saveLogs = createLogSaver(deployment, journal);
  const end = new AbortController();
  setMaxListeners(0, end.signal);
  const soak = new Soak(deployment, journal, new Random(seed), end.signal);
  await fillCatalog(soak);

  const version = execFileSync(process.execPath, [deployment.bin, '--version'], { encoding: 'utf8' }).trim();
  const versions = `raftkv ${version} on Node.js ${process.versions.node}`;
  journal.start({
    date,
    minutes,
    warmUpMinutes: warmUp,
    seed,
    plant: plant ?? null,
    versions,
    neverRestarted: NEVER_RESTARTED,
  });
  exit = (code) => {
    saveLogs();
    const hasPassed = conclude(directory);
    if (!hasPassed) {
      renameSync(deployment.cluster.folder, join(directory, 'cluster'));
      console.log(`Evidence: the logs, the history, the nodes' data and the archive are in ${directory}`);
    }
    return process.exit(hasPassed ? code : 1);
  };
  process.on('uncaughtException', (error) => {
    journal.anomaly('step failed', `the soak crashed: ${error.stack}`);
    exit(1);
  });

  setTimeout(() => end.abort(), minutes * 60_000);
  await Promise.all([
    runWorkloads(soak),
    runFaults(soak, 1000 * (faultPause ?? Math.min(minutes, 20))),
    runSampler(soak, minutes < 10 ? 2000 : 5000, saveLogs),
  ]);
  journal.print('comparing a restore from the archive with the live store');
  await soak.attempt('the restore', () => checkRestore(soak));
  journal.add({ type: 'end', checked: journal.checked });
  return exit(0);
}

const options = program.opts<Options>();
if (options.report !== undefined) process.exitCode = conclude(resolve(options.report)) ? 0 : 1;
else if (options.check !== undefined) process.exitCode = checkHistory(existing(options.check)) ? 0 : 1;
else await run(options);
