/** Runs a generated program on one client library, in virtual time. */
import { systemClock } from '../../../src/base/clock.ts';
import { Random } from '../../support/random.ts';
import { BALANCED_HOST } from '../applications/link.ts';
import { withSimulatedPlatform } from '../applications/platform.ts';
import { hostOf, SimProcess } from '../applications/process.ts';
import { World } from '../world.ts';
import { CALLS, createStores, type Library, SOLD_OUT } from './calls.ts';
import { injectFault, keyOf, setUpService, startWriter } from './environment.ts';
import type { Flow, Program } from './program.ts';
import { LOGIN, type Service } from './service.ts';

export interface FlowOutcome {
  /** For each key, whether each of its calls was refused. */
  readonly refusals: Map<string, boolean[]>;
  calls: number;
  totalMs: number;
  slowestMs: number;
  functionRuns: number;
}

export interface Outcome {
  /** The first failed call, which ends the run. A refusal is a result, and no failure. */
  failure: string | null;
  /** In both directions. */
  bytes: number;
  readonly flows: readonly FlowOutcome[];
}

/** When a run is given up: after a call has taken this many timeouts, or after this many simulated events. */
export type Patience = Readonly<Record<'timeouts' | 'events', number>>;

interface Run {
  readonly program: Program;
  readonly outcome: Outcome;
  /** A call that takes longer counts as failed. */
  readonly patienceMs: number;
}

interface Participant {
  readonly index: number;
  readonly process: SimProcess;
  readonly stores: ReturnType<typeof createStores>;
}

/** `schedule` seeds all that the program leaves to chance: delays, the leader, each client's node, and jitter. */
export function execute(program: Program, lib: Library, schedule: number, patience: Patience): Outcome {
  const patienceMs = patience.timeouts * program.timeoutMs;
  const world = new World(null);
  const random = new Random(program.seed, 100 + schedule);
  const flows = program.flows.map(() => ({ refusals: new Map(), calls: 0, totalMs: 0, slowestMs: 0, functionRuns: 0 }));
  const outcome: Outcome = { failure: null, bytes: 0, flows };
  withSimulatedPlatform(world, () => {
    Object.assign(lib.systemClock, systemClock);
    const service = setUpService(world, program, random.fork(0));
    const participants = startClients(world, service, program, lib, random);
    const processes = participants.map(({ process }) => process);
    const runAll = (task: (participant: Participant) => Promise<unknown>) => {
      let left = participants.length;
      for (const each of participants) each.process.call(() => void task(each).then(() => left--));
      world.run(Infinity, () => left === 0 || outcome.failure !== null || world.events > patience.events);
      if (left > 0) outcome.failure ??= `the program has not finished after ${patience.events} events`;
    };
    const { isWarm, fault, pause } = program;
    if (isWarm) runAll(({ stores: { store } }) => Promise.allSettled([store.get('a'), store.delete('b')]));
    startWriter(world, service, program, random.fork(1));
    if (fault) world.after(fault.atMs, () => injectFault(world, service, fault, processes));
    if (pause) processes[0]?.post(pause.atMs, () => processes[0]?.spend(pause.forMs));
    runAll((each) => Promise.all(program.flows.map((flow) => runFlow({ program, outcome, patienceMs }, each, flow))));
    for (const { link } of processes) outcome.bytes += link.sentBytes + link.receivedBytes;
    // An unfinished TLS handshake would stay in the library's queue, and delay those of the next run.
    const [first] = participants;
    if (!program.hasTls || first === undefined) return;
    for (const other of processes.slice(1)) other.kill();
    let isClosed = false;
    first.process.call(() => void first.stores.store.close().then(() => (isClosed = true)));
    world.run(Infinity, () => isClosed);
  });
  if (world.violation !== null) throw world.violation;
  return outcome;
}

function startClients(world: World, service: Service, program: Program, lib: Library, random: Random): Participant[] {
  const { clients, link, hasTls, isBalanced, timeoutMs } = program;
  const nodes = isBalanced ? [BALANCED_HOST] : service.nodes.map(hostOf);
  const options = { nodes, discovery: false, timeoutMs, ...LOGIN };
  const participants: Participant[] = [];
  for (let index = 0; index < clients; index++) {
    const process = new SimProcess(world, 100 + index, random.fork(index), service.nodes);
    // TLS handshakes queue per library, which the simulated processes share, so only one of them uses TLS.
    const acceptsTls = hasTls && index === 0;
    Object.assign(process.link, link, { acceptsTls });
    process.call(() => {
      const store = lib.connect({ ...options, ...(acceptsTls && { tls: {} }) });
      participants.push({ index, process, stores: createStores(lib, store) });
    });
  }
  return participants;
}

async function runFlow(run: Run, { index, process, stores }: Participant, flow: Flow): Promise<void> {
  const { program, outcome, patienceMs } = run;
  const counts = outcome.flows[program.flows.indexOf(flow)] as FlowOutcome;
  // The arguments are part of the program, so they do not depend on the schedule.
  const random = new Random(program.seed, 60 + index);
  const value = '1'.padEnd(flow.valueBytes);
  const work = <Result>(result: Result) => {
    counts.functionRuns++;
    process.spend(flow.functionMs);
    return result;
  };
  const call = async (kind: string, step: number) => {
    const [key, other] = [keyOf(flow, index, step), keyOf(flow, index, random.below(flow.keys))];
    const padding = ' '.repeat(random.skewed(0, flow.paddingBytesMax));
    const refusals = counts.refusals.get(key) ?? [];
    counts.refusals.set(key, refusals);
    const position = refusals.push(false) - 1;
    const fail = (why: string) => (outcome.failure ??= `${kind} in step ${step} of flow ${flow.name} ${why}`);
    const startMs = process.nowMs;
    const cancelTimer = process.clock.after(patienceMs, () => fail(`took over ${patienceMs} ms`));
    try {
      await CALLS[kind]?.({ key, other, value, padding, work, ...stores });
    } catch (error) {
      const { code, message } = Object(error);
      if (['REQUEST_REFUSED', 'QUOTA_EXCEEDED'].includes(code)) refusals[position] = true;
      else if (error !== SOLD_OUT) fail(`failed with ${code}: ${message}`);
    }
    cancelTimer();
    counts.calls++;
    counts.totalMs += process.nowMs - startMs;
    counts.slowestMs = Math.max(counts.slowestMs, process.nowMs - startMs);
  };
  const pending: Promise<void>[] = [];
  let dueMs = process.nowMs + flow.startMs;
  for (let step = 1; step <= flow.steps && outcome.failure === null; step++) {
    if (dueMs > process.nowMs) await new Promise<void>((resolve) => process.post(dueMs - process.nowMs, resolve));
    pending.push(...flow.kinds.map((kind) => call(kind, step)));
    if (step % flow.burst !== 0) continue;
    if (flow.gapMs === null) await Promise.all(pending.splice(0));
    else dueMs += flow.gapMs;
  }
  await Promise.all(pending);
}
