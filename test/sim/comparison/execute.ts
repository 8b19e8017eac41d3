/** Runs a generated program on one client library, in virtual time. */
import { systemClock } from '../../../src/base/clock.ts';
import type { RaftkvClient } from '../../../src/client/main.ts';
import { Random } from '../../support/random.ts';
import { Bottleneck } from '../applications/bottleneck.ts';
import { BALANCED_HOST } from '../applications/link.ts';
import { withSimulatedPlatform } from '../applications/platform.ts';
import { hostOf, SimProcess } from '../applications/process.ts';
import { World } from '../world.ts';
import { createStores, type Library } from './calls.ts';
import { injectFault, setUpService, startWriter } from './environment.ts';
import { emptyFlowOutcome, type FlowOutcome, FlowRunner, type Participant, sleep } from './flow.ts';
import type { Program } from './program.ts';
import { findBrokenPromise } from './promises.ts';
import { LOGIN, type Service } from './service.ts';

export interface Outcome {
  /** False if the run was given up, because a call hangs or the program is slow to simulate. */
  readonly isFinished: boolean;
  readonly brokenPromise: string | null;
  /** In both directions. */
  readonly bytes: number;
  readonly flows: readonly FlowOutcome[];
}

export const isFlawless = ({ isFinished, flows }: Outcome) => isFinished && flows.every((f) => f.failure === null);

/** After the last call, abandoned requests and releases get this many timeouts to take effect. */
const SETTLE_TIMEOUTS = 3;

/**
 * @param libraries the clients use these in turn
 * @param schedule seeds all that the program leaves to chance: delays, each client's node, and jitter
 */
export function execute(program: Program, libraries: readonly Library[], schedule: number, eventsMax: number): Outcome {
  const world = new World(null);
  const outcome = withSimulatedPlatform(world, () => {
    for (const lib of libraries) Object.assign(lib.systemClock, systemClock);
    const random = new Random(program.seed, 100 + schedule);
    const service = setUpService(world, program, random.fork(0));
    const participants = startClients(world, service, program, libraries, random);
    const result = runProgram(world, service, program, participants, random, eventsMax);
    if (program.hasTls) closeTlsClient(world, participants);
    return result;
  });
  return { ...outcome, brokenPromise: world.violation?.message ?? outcome.brokenPromise };
}

function runProgram(
  world: World,
  service: Service,
  program: Program,
  participants: readonly Participant[],
  random: Random,
  eventsMax: number,
): Outcome {
  const processes = participants.map(({ process }) => process);
  const runAll = (task: (participant: Participant) => Promise<unknown>) => {
    let left = participants.length;
    for (const each of participants) each.process.call(() => void task(each).then(() => left--));
    world.run(Infinity, () => left === 0 || world.events > eventsMax);
    return left === 0;
  };
  const { isWarm, fault, pause, timeoutMs } = program;
  if (isWarm) runAll(({ stores: { store } }) => Promise.allSettled([store.get('a'), store.delete('b')]));
  const stopWriter = startWriter(world, service, program, random.fork(1));
  for (let i = 0; fault && i < program.faultCount; i++)
    world.after(fault.atMs + 2 * i * fault.forMs, () => injectFault(world, service, fault, processes));
  if (pause) processes[0]?.post(pause.atMs, () => processes[0]?.spend(pause.forMs));
  const flows = program.flows.map(emptyFlowOutcome);
  const isFinished = runAll((each) =>
    Promise.all(program.flows.map((flow, i) => new FlowRunner(program, flow, each, flows[i] as FlowOutcome).run())),
  );
  stopWriter();
  const bytes = processes.reduce((sum, { link }) => sum + link.sentBytes + link.receivedBytes, 0);
  let brokenPromise = flows.find((flow) => flow.brokenPromise !== null)?.brokenPromise ?? null;
  if (isFinished) {
    world.run(world.nowMs + SETTLE_TIMEOUTS * timeoutMs, () => false);
    const calls = flows.flatMap((flow) => flow.calls);
    brokenPromise ??= findBrokenPromise(program, calls, (key) => service.replica.get(key)?.value);
  }
  return { isFinished, brokenPromise, bytes, flows };
}

/** An unfinished TLS handshake would stay in the library's queue, and delay those of the next run. */
function closeTlsClient(world: World, [first, ...others]: readonly Participant[]): void {
  for (const { process } of others) process.kill();
  let isClosed = false;
  first?.process.call(() => void first.stores.store.close().then(() => (isClosed = true)));
  world.run(Infinity, () => isClosed);
}

function startClients(
  world: World,
  service: Service,
  program: Program,
  libraries: readonly Library[],
  random: Random,
): Participant[] {
  const { clients, link, hasTls, isBalanced, timeoutMs, nodeTimeoutMs, wrapper } = program;
  const nodes = isBalanced ? [BALANCED_HOST] : service.nodes.map(hostOf);
  const options = { nodes, discovery: false, timeoutMs, ...(nodeTimeoutMs && { nodeTimeoutMs }), ...LOGIN };
  const participants: Participant[] = [];
  for (let index = 0; index < clients; index++) {
    const process = new SimProcess(world, 100 + index, random.fork(index), service.nodes);
    // TLS handshakes queue per library, which the simulated processes share, so only one of them uses TLS.
    const acceptsTls = hasTls && index === 0;
    Object.assign(process.link, link, { acceptsTls });
    if (program.sharesLink && link.bytesPerMs < Infinity) {
      const bottleneck = () => new Bottleneck(world, link.bytesPerMs);
      process.link.bottlenecks = { inbound: bottleneck(), outbound: bottleneck() };
    }
    const lib = libraries[index % libraries.length] as Library;
    process.call(() => {
      const store = lib.connect({ ...options, ...(acceptsTls && { tls: {} }) });
      participants.push({ index, process, stores: createStores(lib, wrap(store, wrapper, process)) });
    });
  }
  return participants;
}

const DELAYED_METHODS = ['get', 'getItem', 'set', 'add', 'cas', 'delete', 'incr', 'transact', 'follow'];

function wrap(store: RaftkvClient, wrapper: Program['wrapper'], process: SimProcess): RaftkvClient {
  const methods = Object.entries(store).filter(([, method]) => typeof method === 'function');
  const mapMethods = (call: (name: string, args: unknown[]) => unknown) =>
    Object.fromEntries(methods.map(([name]) => [name, (...args: unknown[]) => call(name, args)]));
  const forward = (name: string, args: unknown[]) => Reflect.get(store, name)(...args);
  const delay = (name: string, args: unknown[]) =>
    DELAYED_METHODS.includes(name) ? sleep(process, 1).then(() => forward(name, args)) : forward(name, args);
  const withoutSymbols = (argument: unknown) =>
    argument?.constructor === Object ? Object.fromEntries(Object.entries(argument)) : argument;
  switch (wrapper) {
    case null:
      return store;
    case 'copies the client':
      return { ...store };
    case 'delays calls':
      return { ...store, ...mapMethods(delay) };
    case 'forwards only methods and named options':
      return mapMethods((name, args) => forward(name, args.map(withoutSymbols))) as unknown as RaftkvClient;
  }
}
