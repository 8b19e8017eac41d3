import { Random } from '../../support/random.ts';
import { FaultCounts } from '../fault-counts.ts';
import type { RunResult } from '../run-result.ts';
import { World } from '../world.ts';
import { type Application, startApplication } from './application.ts';
import { Faults } from './faults.ts';
import { overload } from './overload.ts';
import { withSimulatedPlatform } from './platform.ts';
import { Stage, type Workload } from './stage.ts';
import { balances } from './workloads/balances.ts';
import { caches } from './workloads/caches.ts';
import { callOrder } from './workloads/call-order.ts';
import { charges } from './workloads/charges.ts';
import { contention } from './workloads/contention.ts';
import { counters } from './workloads/counters.ts';
import { holds } from './workloads/holds.ts';
import { locks } from './workloads/locks.ts';
import { orders } from './workloads/orders.ts';
import { periodicJobs } from './workloads/periodic-jobs.ts';
import { quotas } from './workloads/quotas.ts';
import { sales } from './workloads/sales.ts';
import { loadScenes, overloadScenes, SEEDS_PER_SCRIPTED_RUN, scenes } from './workloads/scenes.ts';
import { sessions } from './workloads/sessions.ts';
import { sharedLists } from './workloads/shared-lists.ts';
import { sharedOrder } from './workloads/shared-order.ts';

/**
 * Runs applications that use the public client library against simulated nodes with passwords, permissions and quotas.
 *
 * ```
 *  run.ts ─▶ workloads/  what the applications do, and what the manual promises them
 *            scenes/  scripts that each set up one situation, with faults from link.ts
 *            application.ts  one client; checks that every call settles with a true error
 *            process.ts, platform.ts  its event loop, timers, sockets and random numbers
 *            faults.ts, overload.ts ─▶ disturbances.ts  when a failure or a delay is excused
 *            cluster.ts  the nodes of the other simulator, with their invariants
 * ```
 *
 * A seed enables only some of the calls and faults. Transactions, updates, reads, and mirrors after `current()` must be
 * strictly serializable, and every call must succeed unless it is refused or faults take half of its timeout. After
 * `OUTCOME_UNKNOWN`, the models follow both possibilities. Almost half of the seeds play scenes instead, which expect
 * exact results. The summary counts how often each property was checked.
 */

/** Those with the most states appear twice. */
const WORKLOADS = [
  callOrder,
  sharedOrder,
  sharedOrder,
  sharedLists,
  contention,
  locks,
  locks,
  holds,
  quotas,
  counters,
  sales,
  balances,
  sessions,
  caches,
];

/** What must take effect once. These use separate keys and few calls, so one run can have them all. */
const ONCE_WORKLOADS = [orders, charges, periodicJobs];
/** Of the random mixes. */
const ONCE_SHARE = 0.15;

/** Of the runs that play no other scenes. */
const LOAD_SHARE = 0.18;
/** Among those, and among the random mixes. Coprime with the numbers of scripts, so that each gets its turn. */
const SEEDS_PER_OVERLOAD_RUN = 5;

/** Far longer than any workload's last step, including all its timeouts. */
const SETTLE_MS_MAX = 120_000;

/** `workloads` replaces those that the seed would choose. */
export function runSeed(
  seed: number,
  onTrace: ((line: string) => void) | null = null,
  workloads?: typeof WORKLOADS,
): RunResult {
  const startedAt = process.cpuUsage();
  const world = new World(onTrace);
  const stage = new Stage(world, seed);
  const faultCounts = new FaultCounts();
  withSimulatedPlatform(world, () => stage.cluster.withSettings(() => run(stage, faultCounts, workloads)));
  for (const cleanup of stage.cleanups) cleanup();
  const { violation } = world;
  const { elections, entriesCommitted, truncations } = stage.cluster.checks;
  const { user, system } = process.cpuUsage(startedAt);
  const { callsDone = 0, ...counts } = stage.counts;
  return {
    seed,
    violation: violation && { check: violation.check, message: violation.message },
    traceHash: world.traceHash(),
    simulatedMs: world.nowMs,
    events: world.events,
    elections,
    entries: entriesCommitted,
    truncations,
    replies: callsDone,
    unknown: counts['failed with OUTCOME_UNKNOWN'] ?? 0,
    undecided: false,
    faults: faultCounts.byKind,
    counts,
    cpuMs: (user + system) / 1000,
  };
}

function chooseWorkloads({ seed, random }: Stage): typeof WORKLOADS {
  if (seed % SEEDS_PER_SCRIPTED_RUN === 0) return [scenes];
  if (random.chance(LOAD_SHARE)) return [seed % SEEDS_PER_OVERLOAD_RUN === 0 ? overloadScenes() : loadScenes];
  // With a generator of its own, this share does not affect the other seeds, which planted bugs rely on.
  const own = new Random(seed, 42);
  if (own.chance(ONCE_SHARE)) return own.chance(0.7) ? ONCE_WORKLOADS : [own.pick(ONCE_WORKLOADS)];
  return [...new Set(Array.from({ length: random.pick([1, 1, 1, 2]) }, () => random.pick(WORKLOADS)))];
}

function run(stage: Stage, faultCounts: FaultCounts, chosen = chooseWorkloads(stage)): void {
  const { world, cluster, random, applications } = stage;
  world.trace(() => `workloads: ${chosen.map(({ name }) => name).join(', ')}`);
  const workloads = chosen.map((create): Workload => create(stage));
  const sceneCount = workloads[0]?.sceneCount;
  // Checking each step of the nodes is slow, and the other simulator does it too, but it has no halted sessions.
  const isObserved = chosen.includes(sharedOrder) || (sceneCount === undefined && stage.seed % 4 === 0);
  for (const node of cluster.nodes) node.isObserved = isObserved;
  startApplication(stage, 'operator', () => {});
  for (const node of cluster.nodes) node.start();
  world.stabilize(SETTLE_MS_MAX, () => cluster.isReady);
  const faultsMs = random.pick([1_500, 4_000]);
  stage.workUntilMs = world.nowMs + faultsMs + random.pick([1_000, 1_000, 6_000]);
  runAsOperator(stage, async (operator) => {
    for (const workload of workloads) await workload.setUp?.(operator);
  });

  const addApplication = (): void =>
    startApplication(stage, `app${applications.length}`, (application) => {
      for (const workload of workloads) workload.start(application, faults);
    });
  const faults = new Faults(stage, faultCounts, addApplication);
  const counts = [random.pick([1, 2, 2, 3]), ...workloads.map(({ applicationsMin = 1 }) => applicationsMin)];
  for (let left = sceneCount ?? Math.max(...counts); left > 0; left--) addApplication();
  if (sceneCount === undefined) {
    faults.schedule(faultsMs);
    // With the default timeout, the work would end before any call is rejected.
    for (const each of stage.seed % SEEDS_PER_OVERLOAD_RUN === 0 ? applications : [])
      if (each.timeoutMs < 15_000) each.process.call(() => each.spawn(() => overload(stage, each)));
    world.run(stage.workUntilMs, () => false);
  }
  settle(stage);

  if (workloads.some(({ finish }) => finish))
    world.run(stage.disturbances.outageUntilMs, () => world.nowMs >= stage.disturbances.outageUntilMs);
  runAsOperator(stage, async (operator) => {
    for (const workload of workloads) await workload.finish?.(operator);
  });
  for (const each of applications) each.process.call(() => each.spawn(() => each.close(false)));
  settle(stage);
}

/** Runs until the task has ended. */
function runAsOperator(
  { world, applications: [operator] }: Stage,
  task: (operator: Application) => Promise<void>,
): void {
  let isDone = false;
  operator?.process.call(() => operator.spawn(() => task(operator).then(() => (isDone = true))));
  world.run(world.nowMs + SETTLE_MS_MAX, () => isDone);
  if (!isDone) world.fail('completion', "the operator's calls never settle");
}

/** Runs until all tasks have ended. */
function settle(stage: Stage): void {
  const { world, applications } = stage;
  const busy = () => applications.find(({ process, taskCount }) => process.alive && taskCount > 0);
  world.stabilize(world.nowMs + SETTLE_MS_MAX, () => busy() === undefined);
  const [call] = busy()?.pendingCalls ?? [];
  stage.check('completion', busy() === undefined, () => `${busy()?.name}: ${call?.name ?? 'a task'} never settles`);
}
