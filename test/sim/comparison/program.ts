/** Generates a program and its environment. Each dimension is independent, except for limits on the cost of a run. */
import { Random } from '../../support/random.ts';
import { PACKET_BYTES } from '../applications/link.ts';
import { COMPOSED_CALLS, COORDINATION, JOBS, kindOf, LOCKS, PLAIN_CALLS, UPDATES } from './calls.ts';

/** Calls that every client makes. Flows have separate keys, and are compared separately. */
export interface Flow {
  readonly name: string;
  /** Whether all clients, and the other writer, use the same keys. Otherwise the keys are uncontended. */
  readonly isShared: boolean;
  /** A step makes these calls on the next key, without awaiting them. */
  readonly kinds: readonly string[];
  readonly steps: number;
  readonly keys: number;
  readonly startMs: number;
  /** The steps come in groups of this many. */
  readonly burst: number;
  /** The time between groups. Null if each group waits for the one before. */
  readonly gapMs: number | null;
  /** This many loops take the steps in turn, and none waits for another. One by default. */
  readonly loops?: number | undefined;
  readonly valueBytes: number;
  readonly paddingBytesMax: number;
  readonly functionMs: number;
  /** This share of the calls have a signal, which is aborted after up to `msMax`. */
  readonly aborts: { readonly share: number; readonly msMax: number } | null;
  /** How long a lock, an ephemeral key or a subscription is kept. */
  readonly keepMs: number;
  readonly ttlSeconds: number;
}

export const WRAPPERS = ['copies the client', 'delays calls', 'forwards only methods and named options'] as const;

export const FAULTS = [
  'stall',
  'kill node',
  'kill leader',
  'lose majority',
  'kill all nodes',
  'freeze node',
  'slow node',
] as const;

export interface Interval {
  readonly atMs: number;
  readonly forMs: number;
}

export interface Program {
  readonly seed: number;
  readonly clients: number;
  readonly timeoutMs: number;
  readonly nodeTimeoutMs?: number | undefined;
  /** In a `mixed` fleet, every other client is the last release's. */
  readonly fleet: 'uniform' | 'mixed';
  readonly isBalanced: boolean;
  readonly hasTls: boolean;
  readonly wrapper: (typeof WRAPPERS)[number] | null;
  /** Whether the clients have connected before the first flow starts. */
  readonly isWarm: boolean;
  readonly link: { readonly roundTripMs: number; readonly bytesPerMs: number; readonly handshakeMs: number };
  /** Whether a client's connections share the link's bandwidth. Otherwise each gets all of it. */
  readonly sharesLink: boolean;
  /** How long the nodes' disks take. */
  readonly syncMs: number;
  readonly flows: readonly Flow[];
  /** A quota applies to the first key of each flow. */
  readonly limit: { readonly kind: 'item' | 'quota'; readonly bytes: number } | null;
  /** Another process, next to the cluster, changes each shared key this often. */
  readonly writer: { readonly everyMs: number; readonly isRegular: boolean } | null;
  /** It hits the first client's node. A slow node stays slow, and adds a tenth of `forMs` to each round trip. */
  readonly fault: (Interval & { readonly kind: (typeof FAULTS)[number] }) | null;
  /** The fault occurs this many times, with pauses as long as itself. */
  readonly faultCount: number;
  /** The names of the flows that the link must carry again after the fault and the other flows (`recovery.ts`). */
  readonly steadyFlows: readonly string[];
  /** The first flow is a rush, which is meant to be carried at this share of its rate (`goodput.ts`). */
  readonly carriedShare: number | null;
  /** Blocks the event loop of the first client. */
  readonly pause: Interval | null;
}

export const extraRoundTripMsOf = (fault: Program['fault']) => (fault?.kind === 'slow node' ? fault.forMs / 10 : 0);

/** Whether the order of one client's calls determines the values of the flow's keys. */
export function isOrdered({ clients, writer, wrapper }: Program, { isShared, kinds }: Flow): boolean {
  const isAlone = !isShared || (clients === 1 && writer === null);
  return isAlone && wrapper !== 'delays calls' && kinds.map(kindOf).every(({ model, effect }) => model || !effect);
}

const DEFAULT_NODE_TIMEOUT_MS = 3_000;

/** These bound the time that it takes to simulate a program. */
const FLOW_CALLS_MAX = 900;
const FLOW_BYTES_MAX = 2_000_000;
const LOCK_CALLS_MAX = 150;
const FOREIGN_WRITES_PER_MS_MAX = 1;

/** Uniform over the orders of magnitude, and rounded to two digits. */
const scale = (random: Random, min: number, max: number) => Number((min * (max / min) ** random.next()).toPrecision(2));
const count = (random: Random, min: number, max: number) => Math.max(1, Math.round(scale(random, min, max)));
const pickKind = (random: Random, groups: readonly object[]) => random.pick(Object.keys(random.pick(groups)));

export function programOf(seed: number): Program {
  const random = new Random(seed, 50);
  const program = withShape(generateProgram(seed, random), random);
  // TCP sends at least one packet per round trip. Only a full link is slower, and a new connection does not widen it.
  const isFull = program.link.bytesPerMs * program.link.roundTripMs < PACKET_BYTES;
  // The manual says to raise the node timeout on such a link. Otherwise every release keeps failing over.
  const packetMs = Math.ceil(PACKET_BYTES / program.link.bytesPerMs);
  const patience = packetMs > DEFAULT_NODE_TIMEOUT_MS && { nodeTimeoutMs: 2 * packetMs };
  return { ...program, ...patience, sharesLink: isFull || random.chance(0.5) };
}

function withShape(program: Program, random: Random): Program {
  const shape = random.next();
  if (shape < 0.3) return withSpike(program, random);
  if (shape < 0.4) return withCrowd(program, random);
  if (shape < 0.44) return withRush(program, random);
  if (shape < 0.465) return withLoops(program, random);
  if (shape < 0.495) return withJobs(program, random);
  return shape < 0.88 ? program : withSteadyLoad(program, random);
}

/**
 * Adds a flow that needs about as much as the link or the session can carry, or several times that, and a last flow
 * that shows whether the client has recovered. Independent dimensions would rarely come so close to the limit.
 */
function withSpike(program: Program, random: Random): Program {
  const { timeoutMs } = program;
  const timeouts = random.pick([1, 3, 5]);
  const flowOf = (name: string, callsMax: number) =>
    generateFlow(random, { name, isShared: false }, callsMax, 1, timeouts * timeoutMs, false);
  const small = (flow: Flow) => ({ ...flow, valueBytes: 8, paddingBytesMax: 1, functionMs: 0.01 });
  const isThin = random.chance(0.75);
  const kind = random.pick(isThin ? ['set', 'set', 'set', 'get', 'get', 'update', 'hold'] : ['set', 'incr']);
  const steps = isThin ? count(random, 30, 300) : count(random, 500, 1_500);
  const burst = timeouts === 1 || !isThin ? steps : random.pick([1, count(random, 1, steps / timeouts)]);
  const valueBytes = isThin ? count(random, 1_000, 6_000) : 8;
  const gapMs = Math.ceil((timeouts * timeoutMs * burst) / steps);
  const spike = { kinds: [kind], steps, keys: steps, burst, gapMs, valueBytes, aborts: null, keepMs: 0 };
  const bytesPerMs = (steps * valueBytes) / (timeouts * timeoutMs * scale(random, 0.5, timeouts + 1));
  const link = isThin
    ? { ...program.link, bytesPerMs: Number(bytesPerMs.toPrecision(2)) }
    : { ...program.link, bytesPerMs: Infinity, roundTripMs: scale(random, 20, Math.min(240, timeoutMs / 3)) };
  const aborts = { share: 1, msMax: scale(random, timeoutMs / 4, 2 * timeoutMs) };
  const steady = (name: string, kinds: readonly string[]) => {
    const length = count(random, 5, 40);
    const arrivals = { steps: length, burst: 1, gapMs: Math.ceil((timeouts * timeoutMs) / length) };
    const keys = random.pick([1, length, length]);
    return { ...small(flowOf(name, length)), ...arrivals, kinds: [random.pick(kinds)], keys, ttlSeconds: 600 };
  };
  const flows = [
    { ...small(flowOf('a', 1)), ...spike },
    small(flowOf('b', 150)),
    steady('c', [...Object.keys(LOCKS), 'hold']),
    { ...steady('d', ['update', 'counter', 'counter', 'transact', 'hold']), aborts },
    { ...small(flowOf('e', 30)), startMs: (timeouts + 3) * timeoutMs },
  ];
  return { ...program, clients: 1, link, flows, limit: null, writer: null };
}

const STEADY_KINDS = ['set', 'get', 'incr', 'update', 'getMany', 'transact', 'sessionSet', 'hold'];
/** One before the disturbance, up to two for it, three to recover, and one to show that. */
const STEADY_TIMEOUTS = 7;
/** The writes that a session can have in flight. */
const SESSION_WINDOW = 256;

/** Disturbs a steady mix of small and large calls, several per round trip, with a burst or with outages. */
function withSteadyLoad(program: Program, random: Random): Program {
  const roundTripsPerTimeout = random.chance(0.2) ? count(random, 2, 8) : count(random, 8, 20);
  const roundTripMs = Math.round(program.timeoutMs / roundTripsPerTimeout);
  const { timeoutMs } = program;
  const flowOf = (name: string, kind: string, valueBytes: number, steps: number): Flow => ({
    ...{ name, kinds: [kind], isShared: false, steps, keys: Math.min(steps, random.pick([1, 50, 50])), valueBytes },
    ...{ startMs: timeoutMs, burst: steps, gapMs: 0, paddingBytesMax: 1, functionMs: 0.01 },
    ...{ aborts: null, keepMs: 0, ttlSeconds: 600 },
  });
  const steady = ['a', 'b', 'c'].slice(0, random.pick([2, 2, 3])).map((name): Flow => {
    const isSmall = name === 'a' || (name === 'c' && random.chance(0.5));
    const stepsPerRoundTrip = isSmall ? scale(random, 1, 10) : random.pick([0.3, 1, 2, 4, 6]);
    const steps = Math.ceil(STEADY_TIMEOUTS * roundTripsPerTimeout * stepsPerRoundTrip);
    const valueBytes = isSmall ? 8 : count(random, 1_000, Math.min(100_000, (8 * FLOW_BYTES_MAX) / steps));
    const flow = flowOf(name, random.chance(0.6) ? 'set' : random.pick(STEADY_KINDS), valueBytes, steps);
    return { ...flow, startMs: 0, burst: 1, gapMs: Number((roundTripMs / stepsPerRoundTrip).toPrecision(3)) };
  });
  const loadPerMs = steady.reduce((sum, { valueBytes, gapMs }) => sum + (valueBytes + 60) / (gapMs ?? 1), 0);
  const bytesPerMs = random.chance(0.5) ? Infinity : Number((loadPerMs * scale(random, 1.3, 10)).toPrecision(2));
  const excess = scale(random, 1.1, 2);
  const largeBytes = Math.ceil((excess * bytesPerMs * timeoutMs) / 100);
  const burst =
    largeBytes < FLOW_BYTES_MAX / 20 && random.chance(0.5)
      ? flowOf('x', random.pick(['set', 'get']), largeBytes, 100)
      : flowOf('x', 'set', 8, Math.ceil(excess * SESSION_WINDOW * roundTripsPerTimeout));
  const faultCount = random.pick([1, 1, 2, 3]);
  const forMs = Math.round((scale(random, 0.5, 2) * timeoutMs) / (2 * faultCount - 1));
  const kind = random.pick(FAULTS.filter((each) => each !== 'slow node'));
  const disturbance = random.chance(0.6)
    ? { flows: [...steady, burst], fault: null }
    : { flows: steady, fault: { kind, atMs: Math.round(timeoutMs / 2), forMs }, faultCount };
  const link = { roundTripMs, bytesPerMs, handshakeMs: 0 };
  const alone = { clients: 1, isWarm: true, limit: null, writer: null, pause: null };
  return { ...program, ...alone, ...disturbance, link, steadyFlows: steady.map(({ name }) => name) };
}

export const RUSH_TIMEOUTS = 3;
/** About what a client sends to take and release a lock. */
const LOCK_BYTES = 220;

/** New locks, or transactions on one key, arrive several times as fast as they can be served, while a lock is held. */
function withRush(program: Program, random: Random): Program {
  const { timeoutMs } = program;
  const kind = random.pick(['lock', 'tryLock', 'hold', 'transact', 'transact']);
  const isContended = kind === 'transact';
  // With fewer locks, the link would be so thin that one packet takes about as long as the client waits for a node.
  const carriedPerTimeout = isContended ? count(random, 30, 60) : count(random, 100, 130);
  const excess = random.pick([4, 6]);
  const steps = RUSH_TIMEOUTS * carriedPerTimeout * excess;
  const callMs = timeoutMs / carriedPerTimeout;
  const rush: Flow = {
    ...{ name: 'a', kinds: [kind], isShared: false, steps, keys: isContended ? 1 : steps, startMs: 0, burst: 1 },
    ...{ gapMs: callMs / excess, valueBytes: 8, paddingBytesMax: 1, functionMs: callMs * scale(random, 0.01, 0.05) },
    ...{ aborts: null, keepMs: 0, ttlSeconds: Math.ceil((2 * timeoutMs) / 1000) },
  };
  const held = { ...rush, name: 'b', kinds: ['lock'], steps: 1, keys: 1, keepMs: RUSH_TIMEOUTS * timeoutMs };
  const link = { roundTripMs: callMs / 3, bytesPerMs: isContended ? Infinity : LOCK_BYTES / callMs, handshakeMs: 0 };
  const alone = { clients: 1, isWarm: true, limit: null, writer: null, fault: null, fleet: 'uniform' } as const;
  const pause = random.chance(0.5) ? { atMs: timeoutMs, forMs: timeoutMs / 16 } : null;
  // The manual warns that renewals wait behind other writes if a wrapper does not pass their options on.
  const wrapper = !isContended && program.wrapper?.startsWith('forwards only') ? null : program.wrapper;
  return { ...program, ...alone, link, pause, wrapper, flows: [rush, held], carriedShare: 1 / excess };
}

/** One call on each of its own keys, all at once. */
function burstOf(name: string, kind: string, steps: number, startMs: number): Flow {
  return {
    name,
    kinds: [kind],
    isShared: false,
    steps,
    keys: steps,
    startMs,
    burst: steps,
    gapMs: 0,
    valueBytes: 8,
    paddingBytesMax: 1,
    functionMs: 0.01,
    aborts: null,
    keepMs: 0,
    ttlSeconds: 600,
  };
}

/**
 * New locks arrive beside more looping writers than the session's window has room for. Either renewals compete for the
 * locks' reserved share, or large values make that share slow.
 */
function withLoops(program: Program, random: Random): Program {
  const isThin = random.chance(0.3);
  const roundTripMs = isThin ? count(random, 5, 40) : count(random, 170, 240);
  const windowMs = isThin ? count(random, 100, 200) : roundTripMs;
  const windows = count(random, 8, 12);
  const timeoutMs = windows * windowMs;
  const valueBytes = isThin ? count(random, 500, 1_500) : 8;
  const writersOf = (name: string, loops: number, steps: number, startMs: number): Flow => ({
    ...burstOf(name, isThin ? 'set' : random.pick(['set', 'set', 'incr', 'transactSum']), steps, startMs),
    ...{ loops, keys: loops, burst: 1, gapMs: null, valueBytes },
  });
  const startMs = 4 * windowMs;
  const lockCount = isThin ? count(random, 500, 900) : count(random, 1, 30);
  const lockKind = random.pick(['lock', 'tryLock', 'hold', 'lead']);
  const flows = [
    writersOf('a', count(random, 280, 400), (windows / 2 + 3) * SESSION_WINDOW, startMs - windowMs),
    burstOf('b', lockKind, lockCount, startMs),
  ];
  const lateLoops = count(random, 10, 200);
  if (random.chance(0.5)) flows.push(writersOf('c', lateLoops, 3 * lateLoops, startMs + scale(random, 1, windowMs)));
  // With a TTL of a second, each lock is renewed almost once per round trip.
  const held = { ...burstOf('d', 'lock', 130, 0), burst: 1, gapMs: 2, keepMs: startMs + timeoutMs, ttlSeconds: 1 };
  if (!isThin) flows.push(held);
  const bytesPerMs = isThin ? Math.round((SESSION_WINDOW * valueBytes) / windowMs) : Infinity;
  const alone = { clients: 1, isWarm: true, limit: null, writer: null, fault: null, pause: null, wrapper: null };
  return { ...program, ...alone, timeoutMs, link: { roundTripMs, bytesPerMs, handshakeMs: 0 }, flows };
}

/**
 * A burst of jobs takes more locks than a distant client could renew with a request each. The holders wait before they
 * write, while other writers loop, and thousands of other locks may be held.
 */
function withJobs(program: Program, random: Random): Program {
  const roundTripMs = count(random, 200, 400);
  const ttlSeconds = Math.ceil((count(random, 5, 9) * roundTripMs) / 1000);
  // The client renews each lock four times per TTL.
  const renewableLocks = (SESSION_WINDOW * ttlSeconds * 1000) / (4 * roundTripMs);
  const heldCount = random.chance(1 / 3) ? count(random, 1_000, 2_500) : 0;
  const startMs = Math.ceil(2 + heldCount / SESSION_WINDOW) * roundTripMs;
  const loops = count(random, 100, 250);
  const jobCount = Math.round(renewableLocks * scale(random, 1.1, 1.8));
  const jobs = burstOf('b', random.pick(Object.keys(JOBS)), jobCount, startMs + 2 * roundTripMs);
  const flows = [
    { ...burstOf('a', 'set', 12 * loops, startMs), loops, keys: loops, burst: 1, gapMs: null },
    { ...jobs, ttlSeconds, keepMs: count(random, 1, 3) * roundTripMs },
  ];
  const held = burstOf('c', random.pick(['lock', 'hold']), heldCount, 0);
  if (heldCount > 0) flows.push({ ...held, ttlSeconds: 10, keepMs: startMs + 5_000 });
  const wrapper = program.wrapper === 'copies the client' ? program.wrapper : null;
  const alone = { clients: 1, isWarm: true, limit: null, writer: null, fault: null, pause: null };
  const link = { roundTripMs, bytesPerMs: Infinity, handshakeMs: 0 };
  return { ...program, ...alone, timeoutMs: 15_000, wrapper, link, flows };
}

/** Up to dozens of clients wait for one lock. */
function withCrowd(program: Program, random: Random): Program {
  const clients = count(random, 6, 48);
  const steps = count(random, 1, LOCK_CALLS_MAX / clients);
  const flow = generateFlow(random, { name: 'a', isShared: true }, steps, clients, program.timeoutMs / 4, false);
  const kinds = [random.chance(0.5) ? 'lock' : random.pick(Object.keys(LOCKS))];
  const crowd = { ...flow, kinds, steps, keys: 1, valueBytes: 8, keepMs: scale(random, 0.1, 100) };
  return { ...program, clients, flows: [crowd], limit: null, writer: null };
}

function generateProgram(seed: number, random: Random): Program {
  const timeoutMs = random.chance(0.5) ? 15_000 : scale(random, 500, 15_000);
  const clients = random.chance(0.6) ? 1 : count(random, 2, 12);
  const spanMs = scale(random, timeoutMs / 20, timeoutMs);
  const isLimited = random.chance(0.25);
  const flowOf = (name: string, isShared: boolean, callsMax: number) =>
    generateFlow(random, { name, isShared }, callsMax / clients, clients, spanMs, isLimited);
  const main = flowOf('a', random.chance(isLimited ? 0.3 : 0.8), FLOW_CALLS_MAX);
  const flows = random.chance(0.5) ? [main, flowOf('b', false, FLOW_CALLS_MAX / 6)] : [main];
  const interval = () => ({ atMs: Math.round(random.skewed(0, spanMs)), forMs: scale(random, 50, timeoutMs / 2) });
  const limitBytes = Math.max(1024, Math.round(main.valueBytes * scale(random, 1.1, 4)));
  const everyMs = scale(random, Math.max(10, main.keys / FOREIGN_WRITES_PER_MS_MAX), 2_000);
  return {
    seed,
    clients,
    timeoutMs,
    isBalanced: random.chance(0.25),
    hasTls: random.chance(0.3),
    wrapper: random.chance(0.25) ? random.pick(WRAPPERS) : null,
    isWarm: random.chance(0.7),
    link: {
      roundTripMs: scale(random, 0.5, Math.min(300, timeoutMs / 8)),
      bytesPerMs: random.chance(0.3) ? Infinity : scale(random, 100, 100_000),
      handshakeMs: random.chance(0.5) ? 0 : scale(random, 2, timeoutMs / 16),
    },
    sharesLink: false,
    syncMs: scale(random, 0.1, 10),
    flows,
    limit: isLimited ? { kind: random.pick(['item', 'quota'] as const), bytes: limitBytes } : null,
    writer: main.isShared && random.chance(0.75) ? { everyMs, isRegular: random.chance(0.5) } : null,
    fault: random.chance(0.35) ? { kind: random.pick(FAULTS), ...interval() } : null,
    faultCount: 1,
    steadyFlows: [],
    carriedShare: null,
    pause: random.chance(0.15) ? interval() : null,
    fleet: random.pick(['uniform', 'uniform', 'mixed', 'uniform'] as const),
  };
}

function generateFlow(
  random: Random,
  identity: Pick<Flow, 'name' | 'isShared'>,
  callsMax: number,
  clients: number,
  spanMs: number,
  isLimited: boolean,
): Flow {
  const groups = [UPDATES, UPDATES, PLAIN_CALLS, PLAIN_CALLS, COMPOSED_CALLS, COORDINATION];
  const kinds = Array.from({ length: random.pick([1, 2, 2, 2, 3, 5]) }, () => pickKind(random, groups));
  const locks = kinds.filter((kind) => kind in LOCKS).length;
  const stepsMax = Math.min(callsMax / kinds.length, LOCK_CALLS_MAX / clients / locks);
  const steps = count(random, stepsMax / 16, stepsMax);
  const bytesMax = Math.min(100_000, FLOW_BYTES_MAX / (clients * steps * kinds.length));
  const valueBytes = count(random, isLimited ? 200 : 8, bytesMax);
  const burst = random.pick([steps, steps, 1, count(random, 1, steps)]);
  return {
    ...identity,
    kinds,
    steps,
    keys: random.chance(0.5) ? 1 : count(random, 1, steps),
    startMs: identity.name === 'a' ? 0 : Math.round(random.skewed(0, spanMs / 4)),
    burst,
    gapMs: random.chance(0.2) ? null : Math.ceil((spanMs * burst) / steps),
    valueBytes,
    paddingBytesMax: count(random, isLimited ? valueBytes / 10 : 1, (isLimited ? 3 : 1 / steps) * valueBytes),
    functionMs: scale(random, 0.01, 50),
    aborts: random.chance(0.35) ? { share: random.pick([0.2, 0.5, 1]), msMax: scale(random, 2, 2 * spanMs) } : null,
    keepMs: random.chance(0.3) ? 0 : scale(random, 1, (4 * spanMs) / steps),
    ttlSeconds: random.pick([3, 10, 30, 300]),
  };
}

/** Returns the program as pseudocode. `calls.ts` defines the functions. */
export function formatProgram(program: Program): string {
  const { clients, timeoutMs, isBalanced, hasTls, isWarm, link, syncMs, flows, limit, writer, fault, pause } = program;
  const nodeTimeout = program.nodeTimeoutMs ? `, nodeTimeoutMs: ${program.nodeTimeoutMs}` : '';
  const lines = [
    `// ${clients} client(s), ${isWarm ? 'already connected' : 'not yet connected'}; round trip ${link.roundTripMs} ms, ${link.bytesPerMs} kB/s ${program.sharesLink ? 'in total' : 'per connection'}, handshake ${link.handshakeMs} ms, sync ${syncMs} ms`,
    limit && `// ${limit.kind === 'item' ? 'itemBytesMax' : 'quota of the first key'}: ${limit.bytes} bytes`,
    writer &&
      `// another process changes each shared key ${writer.isRegular ? '' : 'about '}every ${writer.everyMs} ms`,
    fault && `// at ${fault.atMs} ms: ${fault.kind} (${fault.forMs} ms), ${program.faultCount} time(s)`,
    pause && `// at ${pause.atMs} ms: the application blocks for ${pause.forMs} ms`,
    `connect({ nodes: ${isBalanced ? '[balancer]' : 'allNodes'}, timeoutMs: ${timeoutMs}${nodeTimeout}${hasTls ? ', tls' : ''} });`,
    program.fleet === 'uniform' ? null : `// fleet: ${program.fleet}`,
    program.wrapper && `// a wrapper ${program.wrapper}`,
    ...flows.flatMap(formatFlow),
  ];
  return lines.filter((line) => line !== null).join('\n');
}

function formatFlow(flow: Flow): string[] {
  const { name, isShared, kinds, steps, keys, startMs, burst, gapMs, valueBytes, paddingBytesMax, functionMs } = flow;
  const wait = ` if (i % ${burst} === 0) await ${gapMs === null ? 'allCalls()' : `sleep(${gapMs})`};`;
  const calls = kinds.map((kind) => `${kind}(key);`).join(' ');
  return [
    `// flow ${name}, from ${startMs} ms: values of ${valueBytes} bytes, padding up to ${paddingBytesMax}, functions of ${functionMs} ms`,
    `// kept for ${flow.keepMs} ms with a TTL of ${flow.ttlSeconds} s${flow.aborts ? `; ${flow.aborts.share} of the calls abort within ${flow.aborts.msMax} ms` : ''}`,
    ...(flow.loops === undefined ? [] : [`// ${flow.loops} concurrent loops share these steps`]),
    `for (let i = 1; i <= ${steps}; i++) { const key = ${isShared ? 'shared' : 'own'}[i % ${keys}]; ${calls}${burst < steps ? wait : ''} }`,
  ];
}
