/** Generates a program and its environment. Each dimension is independent, except for limits on the cost of a run. */
import { Random } from '../../support/random.ts';
import { COMPOSED_CALLS, PLAIN_CALLS, UPDATES } from './calls.ts';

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
  readonly valueBytes: number;
  readonly paddingBytesMax: number;
  readonly functionMs: number;
}

const FAULTS = [
  'stall',
  'kill node',
  'kill leader',
  'lose majority',
  'kill all nodes',
  'freeze node',
  'slow node',
] as const;

interface Interval {
  readonly atMs: number;
  readonly forMs: number;
}

export interface Program {
  readonly seed: number;
  readonly clients: number;
  readonly timeoutMs: number;
  readonly isBalanced: boolean;
  readonly hasTls: boolean;
  /** Whether the clients have connected before the first flow starts. */
  readonly isWarm: boolean;
  readonly link: { readonly roundTripMs: number; readonly bytesPerMs: number; readonly handshakeMs: number };
  /** How long the nodes' disks take. */
  readonly syncMs: number;
  readonly flows: readonly Flow[];
  /** A quota applies to the first key of each flow. */
  readonly limit: { readonly kind: 'item' | 'quota'; readonly bytes: number } | null;
  /** Another process, next to the cluster, changes each shared key this often. */
  readonly writer: { readonly everyMs: number; readonly isRegular: boolean } | null;
  /** It hits the first client's node. A slow node stays slow, and adds a tenth of `forMs` to each round trip. */
  readonly fault: (Interval & { readonly kind: (typeof FAULTS)[number] }) | null;
  /** Blocks the event loop of the first client. */
  readonly pause: Interval | null;
}

export const extraRoundTripMsOf = (fault: Program['fault']) => (fault?.kind === 'slow node' ? fault.forMs / 10 : 0);

/** These bound the time that it takes to simulate a program. */
const FLOW_CALLS_MAX = 900;
const FLOW_BYTES_MAX = 2_000_000;
const FOREIGN_WRITES_PER_MS_MAX = 1;

/** Uniform over the orders of magnitude, and rounded to two digits. */
const scale = (random: Random, min: number, max: number) => Number((min * (max / min) ** random.next()).toPrecision(2));
const count = (random: Random, min: number, max: number) => Math.max(1, Math.round(scale(random, min, max)));

export function programOf(seed: number): Program {
  const random = new Random(seed, 50);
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
    isWarm: random.chance(0.7),
    link: {
      roundTripMs: scale(random, 0.5, Math.min(300, timeoutMs / 8)),
      bytesPerMs: random.chance(0.3) ? Infinity : scale(random, 100, 100_000),
      handshakeMs: random.chance(0.5) ? 0 : scale(random, 2, timeoutMs / 16),
    },
    syncMs: scale(random, 0.1, 10),
    flows,
    limit: isLimited ? { kind: random.pick(['item', 'quota'] as const), bytes: limitBytes } : null,
    writer: main.isShared && random.chance(0.75) ? { everyMs, isRegular: random.chance(0.5) } : null,
    fault: random.chance(0.35) ? { kind: random.pick(FAULTS), ...interval() } : null,
    pause: random.chance(0.15) ? interval() : null,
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
  const pickKind = () =>
    random.pick(Object.keys(random.pick([UPDATES, UPDATES, PLAIN_CALLS, PLAIN_CALLS, COMPOSED_CALLS])));
  const kinds = Array.from({ length: random.pick([1, 2, 2, 2, 3, 5]) }, pickKind);
  const steps = count(random, callsMax / 16 / kinds.length, callsMax / kinds.length);
  const bytesMax = Math.min(100_000, FLOW_BYTES_MAX / (clients * steps * kinds.length));
  const valueBytes = count(random, isLimited ? 200 : 4, bytesMax);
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
  };
}

/** Returns the program as pseudocode. `calls.ts` defines the functions. */
export function formatProgram(program: Program): string {
  const { clients, timeoutMs, isBalanced, hasTls, isWarm, link, syncMs, flows, limit, writer, fault, pause } = program;
  const lines = [
    `// ${clients} client(s), ${isWarm ? 'already connected' : 'not yet connected'}; round trip ${link.roundTripMs} ms, ${link.bytesPerMs} kB/s, handshake ${link.handshakeMs} ms, sync ${syncMs} ms`,
    limit && `// ${limit.kind === 'item' ? 'itemBytesMax' : 'quota of the first key'}: ${limit.bytes} bytes`,
    writer &&
      `// another process changes each shared key ${writer.isRegular ? '' : 'about '}every ${writer.everyMs} ms`,
    fault && `// at ${fault.atMs} ms: ${fault.kind} (${fault.forMs} ms)`,
    pause && `// at ${pause.atMs} ms: the application blocks for ${pause.forMs} ms`,
    `connect({ nodes: ${isBalanced ? '[balancer]' : 'allNodes'}, timeoutMs: ${timeoutMs}${hasTls ? ', tls' : ''} });`,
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
    `for (let i = 1; i <= ${steps}; i++) { const key = ${isShared ? 'shared' : 'own'}[i % ${keys}]; ${calls}${burst < steps ? wait : ''} }`,
  ];
}
