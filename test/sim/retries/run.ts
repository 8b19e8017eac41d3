import { Random } from '../../support/random.ts';
import { loginsOf, permissionsOf } from '../../support/users.ts';
import { clusterPlanOf } from '../applications/cluster.ts';
import { ClusterChecks } from '../checks.ts';
import { FaultCounts } from '../fault-counts.ts';
import { Network } from '../network.ts';
import { SimNode } from '../node.ts';
import type { Plan } from '../plan.ts';
import { emptyRun, type RunResult } from '../run-result.ts';
import { World } from '../world.ts';
import { Faults, MINUTE_MS } from './faults.ts';
import { USER } from './http.ts';
import { HELD_INPUT_BYTES_MAX, HELD_KEY, LOAD_MS, Requests } from './requests.ts';
import { LIMITED_PREFIX, Workload } from './workload.ts';

/**
 * Runs HTTP clients that retry with request IDs, against simulated nodes, for about an hour of simulated time.
 *
 * ```
 *  run.ts ─▶ workload.ts  writes, transactions, locks and a quota
 *            requests.ts  sends each request in many copies, and checks the responses
 *            faults.ts    freezes, partitions and clock jumps, some of which outlast a record
 * ```
 *
 * All copies of a request must get the same final response, and take effect as one linearizable operation (model.ts).
 * While nothing is wrong, every copy must get that response, also after a long idle time, and while a socket or a
 * listen backlog is never empty.
 */

const FAULT_PHASE_MS = 25 * MINUTE_MS;
/** Longer than any wait for a lock, so that every copy has been answered. */
const SETTLE_MS = 31 * MINUTE_MS;
const SMALL_STORE_BYTES = 24 * 1024;
const SLOW_ITERATION_MS = 30;

/** The timing is slow, because an hour of heartbeats would otherwise take most of a run. */
function planOf(seed: number, random: Random): Plan {
  const plan = clusterPlanOf(seed, random);
  return {
    ...plan,
    timing: { heartbeatIntervalMs: 1_500, tickMs: 750, electionTimeoutMs: 4_500, requestTimeoutMs: 10_000 },
    network: { ...plan.network, redialMs: 1_000, idleTimeoutMs: 10_000 },
    iterationMs: random.pick([0.05, SLOW_ITERATION_MS]),
    limits: {
      ...plan.limits,
      storeBytesMax: random.chance(0.1) ? SMALL_STORE_BYTES : 1 << 30,
      logTailBytes: random.pick([0, 1 << 20]),
      walSegmentBytes: random.pick([16, 64]) * 1024,
      walEntryBytesMax: 12 * 1024,
      snapshotChunkBytes: 512,
      checkpointIntervalMs: 2 * MINUTE_MS,
      probeIntervalMs: Infinity,
    },
    window: { heldInputBytesMax: HELD_INPUT_BYTES_MAX, backlogMax: 600 },
    inParts: random.pick([plan.inParts, plan.inParts, { largeCommandBytes: 1, partBytesMax: 30 }]),
    hashInterval: 16,
  };
}

export function runSeed(seed: number, onTrace: ((line: string) => void) | null = null): RunResult {
  const startedAt = process.cpuUsage();
  const world = new World(onTrace);
  const random = new Random(seed, 50);
  const plan = planOf(seed, random);
  const network = new Network(world, random.fork(1), plan.network);
  const checks = new ClusterChecks(world, plan, network);
  const nodes = plan.nodeIds.map((id) => new SimNode(id, world, plan, random.fork(10 + id), network, checks));
  const faultCounts = new FaultCounts();
  const faults = new Faults(world, random.fork(2), nodes, network, faultCounts);
  const requests = new Requests(world, random.fork(3), nodes, faults);
  const workload = new Workload(world, random.fork(4), requests);
  const pass = (durationMs: number) => world.run(world.nowMs + durationMs, () => false);
  const startSome = () => {
    for (let count = 1 + random.below(4); count > 0; count--) workload.startOne();
  };
  const startLoad = () => {
    const node = random.pick(nodes);
    // With short iterations, a flood would need millions of connections.
    if (plan.iterationMs === SLOW_ITERATION_MS && random.chance(0.5)) node.floodBacklog(50, LOAD_MS);
    else requests.startPipeline(node);
    world.after(random.between(LOAD_MS / 2, LOAD_MS), startSome);
  };

  const users = { [USER]: { write: [''] } };
  for (const node of nodes) {
    node.hasHttp = true;
    node.setAccess({ logins: loginsOf(users), permissions: permissionsOf(users, true, { [LIMITED_PREFIX]: 300 }) });
    node.start();
  }
  pass(MINUTE_MS);
  requests.mayBeFull = plan.limits.storeBytesMax === SMALL_STORE_BYTES;
  requests.write({ kind: 'put', key: HELD_KEY, value: '' }, { method: 'PUT', target: `/items/${HELD_KEY}?` });
  pass(MINUTE_MS);

  let isWorking = true;
  const work = () => {
    if (!isWorking) return;
    startSome();
    world.after(random.pick([1_000, 10_000, MINUTE_MS]), work);
  };
  work();
  while (world.nowMs < FAULT_PHASE_MS && world.violation === null) {
    if (random.chance(0.4)) startLoad();
    pass(random.pick([2_000, 20_000, 2 * MINUTE_MS]));
    startSome();
    pass(random.pick([0, 5, 200]));
    faults.injectOne();
  }
  isWorking = false;
  pass(SETTLE_MS);
  startSome();
  for (const key of workload.keys) requests.read(key);
  pass(MINUTE_MS);
  const undecided = world.violation === null && !requests.checkLinearizability();

  const { violation } = world;
  const { user, system } = process.cpuUsage(startedAt);
  return {
    ...emptyRun(seed),
    violation: violation && { check: violation.check, message: violation.message },
    traceHash: world.traceHash(),
    simulatedMs: world.nowMs,
    events: world.events,
    elections: checks.elections,
    entries: checks.entriesCommitted,
    truncations: checks.truncations,
    replies: Object.values(requests.counts).reduce((sum, count) => sum + count, 0),
    undecided,
    faults: faultCounts.byKind,
    counts: { ...requests.counts, snapshotsInstalled: checks.snapshots.installed },
    cpuMs: (user + system) / 1000,
  };
}
