/** Runs the same additions through every interface, and compares their results and the stored bytes. */
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemRandom } from '../src/base/clock.ts';
import type { IncrOptions, TransactionContext } from '../src/client/api.ts';
import { commandFor } from './cli/served-cluster.ts';
import { serve, transactionOf } from './server/clients/request-id-store.ts';
import { connectPatiently } from './support/client-port.ts';
import { hasPython, runPython } from './support/python.ts';

const INT64_MAX = 2n ** 63n - 1n;
const UINT64_MAX = 2n ** 64n - 1n;
/** How `counter` stores a total. */
const stored = (total: bigint) => `${BigInt.asUintN(64, total)}`;

/** An amount with its direction, its options, and its result. With a bound, a debt is a negative result. */
type Addition = readonly [by: string, options: IncrOptions, result: bigint | 'refused'];
/** A number is a wait in seconds. */
type Step = Addition | number;

interface Case {
  readonly before: string | null;
  readonly steps: readonly Step[];
  readonly after: string | null;
  /** The TTL that the counter has in the end. */
  readonly ttlSeconds?: number;
}

const QUOTA = { ttlSeconds: 3, max: 5 };

// biome-ignore format: one line for each case keeps the table readable
const CASES: Readonly<Record<string, Case>> = {
  'an increase creates a counter': { before: null, steps: [['+5', {}, 5n], ['-2', {}, 3n]], after: '3' },
  'an increase by 0 creates a counter': { before: null, steps: [['+0', {}, 0n]], after: '0' },
  'an increase by 0 with a bound creates a counter': { before: null, steps: [['+0', { max: 0 }, 0n]], after: '0' },
  'a decrease creates no counter': { before: null, steps: [['-2', {}, 0n]], after: null },
  'a decrease by 0 creates no counter': { before: null, steps: [['-0', {}, 0n], ['-0', { min: 0 }, 0n]], after: null },
  'a decrease with only a max creates no counter': { before: null, steps: [['-2', { max: 5 }, 0n]], after: null },
  'a decrease with a TTL creates a counter':
    { before: null, steps: [['-2', { ttlSeconds: 9 }, 0n]], after: '0', ttlSeconds: 9 },
  'a missing counter has nothing to take': { before: null, steps: [['-1', { min: 0 }, 'refused']], after: null },
  'a decrease to 0 keeps the counter': { before: '3', steps: [['-8', {}, 0n]], after: '0' },
  'a refund within the window keeps its TTL':
    { before: null, steps: [['+5', QUOTA, 5n], 1, ['-2', {}, 3n], ['+3', QUOTA, 'refused']], after: '3', ttlSeconds: 2 },
  'a refund after the window does not block the next ones': {
    before: null,
    steps: [['+5', QUOTA, 5n], 4, ['-2', {}, 0n], ['+5', QUOTA, 5n], 4, ['+5', QUOTA, 5n]],
    after: '5',
    ttlSeconds: 3,
  },
  'a padded counter loses its padding':
    { before: '9  ', steps: [['-10', { min: 0 }, 'refused'], ['-1', { min: 8 }, 8n]], after: '8' },
  'a bound can be reached, but not crossed': {
    before: '3',
    steps: [['+3', { max: 5 }, 'refused'], ['+2', { max: 5 }, 5n], ['-4', { min: 2 }, 'refused'], ['-3', { min: 2 }, 2n]],
    after: '2',
  },
  'only the bound in the direction of the change counts':
    { before: '1', steps: [['+8', { min: 50 }, 9n], ['-1', { max: 5 }, 8n]], after: '8' },
  'both bounds can be given': {
    before: '3',
    steps: [['+3', { min: 0, max: 5 }, 'refused'], ['-4', { min: 0, max: 5 }, 'refused'], ['-3', { min: 0, max: 5 }, 0n]],
    after: '0',
  },
  'an infinite max is no max':
    { before: `${INT64_MAX}`, steps: [['+1', { max: Infinity }, 2n ** 63n]], after: `${2n ** 63n}` },
  'a debtor cannot spend': {
    before: stored(-30n),
    steps: [['-5000', { min: 0 }, 'refused'], ['-1', { min: 0 }, 'refused'], ['-0', { min: 0 }, -30n]],
    after: stored(-30n),
  },
  'a bounded increase pays a debt off': {
    before: stored(-30n),
    steps: [['+10', { max: 100 }, -20n], ['+121', { max: 100 }, 'refused'], ['+120', { max: 100 }, 100n]],
    after: '100',
  },
  'an increase with only a min pays a debt off':
    { before: stored(-30n), steps: [['+50', { min: 0 }, 20n], ['-20', { min: 0 }, 0n]], after: '0' },
  'a decrease without a min adds to a debt': { before: stored(-30n), steps: [['-5', { max: 9 }, -35n]], after: stored(-35n) },
  'the largest debt can be paid off':
    { before: `${2n ** 63n}`, steps: [[`+${UINT64_MAX}`, { max: UINT64_MAX }, INT64_MAX]], after: `${INT64_MAX}` },
  'a bounded counter ends at 2^63 - 1': {
    before: `${INT64_MAX - 1n}`,
    steps: [['+1', { max: UINT64_MAX }, INT64_MAX], ['+1', { max: UINT64_MAX }, 'refused'], ['+1', { min: 0 }, 'refused']],
    after: `${INT64_MAX}`,
  },
  'an unbounded counter is unsigned, and wraps around':
    { before: `${UINT64_MAX}`, steps: [['-1', {}, UINT64_MAX - 1n], ['+3', {}, 1n]], after: '1' },
};

type Store = Awaited<ReturnType<typeof newStore>>;
/** The count, or null if the interface shows none. */
type Outcome = bigint | null | 'refused';

interface Way {
  open(store: Store): (by: string, options: IncrOptions) => Promise<Outcome>;
  /** The differences that the manual states. */
  readonly shows?: 'nothing' | 'the stored count';
  readonly lacks?: (addition: Addition) => boolean;
}

async function newStore() {
  const node = await serve({ cluster: 'shop' });
  const nodes = [`127.0.0.1:${node.server.port}`];
  const client = connectPatiently({ nodes, timeoutMs: Infinity }, systemRandom, node.replica.realTimerClock);
  onTestFinished(() => client.close());
  return { ...node, client };
}

const isDecrease = (by: string) => by.startsWith('-');
const amountOf = (by: string) => (by === '-0' ? -0 : BigInt(by));
const unlessRefused = (error: { reason?: string }) =>
  error.reason === 'OUT_OF_BOUNDS' ? ('refused' as const) : Promise.reject(error);

function inTransaction(add: (transaction: TransactionContext, by: number | bigint, options: IncrOptions) => unknown) {
  return ({ client }: Store) =>
    (by: string, options: IncrOptions) =>
      client
        .transact(async (transaction) => ((await add(transaction, amountOf(by), options)) ?? null) as Outcome)
        .catch(unlessRefused);
}

function inShell(linesOf: (line: string) => string[]): Way {
  return {
    lacks: ([by, { min, max }]) => (isDecrease(by) ? max : min) !== undefined,
    open: ({ server }) => {
      const run = commandFor([server.port]);
      return async (by, options) => {
        const flags = Object.entries(options).map(([name, value]) => `--${name.replace('Seconds', '')} ${value}`);
        const line = [isDecrease(by) ? 'decr' : 'incr', 'n', by.slice(1), ...flags].join(' ');
        const stdin = Readable.from([Buffer.from(linesOf(line).join('\n'))]);
        vi.spyOn(process, 'stdin', 'get').mockReturnValue(stdin as typeof process.stdin);
        const { code, stdout, stderr } = await run('cli');
        if (code === 1 && stderr.includes('would cross its bound')) return 'refused';
        expect(code, stderr).toBe(0);
        return /^-?\d+\n$/.test(stdout) ? BigInt(stdout) : null;
      };
    },
  };
}

/** @param call a Python expression of `store`, `op`, `by` and `options` */
function inPython(call: string): Way['open'] {
  return ({ port }) => {
    const program = `
import math, sys, raftkv
raftkv.NODE_TIMEOUT_SECONDS = 120
store = raftkv.Store(['127.0.0.1:${port}'], timeout=120)
for line in sys.stdin:
    op, by, options = eval(line, {'Infinity': math.inf})
    try: print(${call})
    except raftkv.RaftkvError as error: print('refused' if error.reason == 'outOfBounds' else error)`;
    const { stdin, stdout } = runPython(program, import.meta.dirname).child;
    const lines = createInterface({ input: stdout as Readable })[Symbol.asyncIterator]();
    return async (by, options) => {
      const fields = Object.entries(options).map(([name, value]) => `${name.replace('Seconds', '')}=${value}`);
      stdin?.write(`'${isDecrease(by) ? 'sumdown' : 'sumup'}', ${by}, dict(${fields})\n`);
      const { value } = await lines.next();
      return value === 'refused' ? value : BigInt(value);
    };
  };
}

const WAYS: Readonly<Record<string, Way>> = {
  incr: {
    open:
      ({ client }) =>
      (by, options) =>
        client.incr('n', amountOf(by), options).catch(unlessRefused),
  },
  'transaction.incr': { open: inTransaction(({ incr }, by, options) => incr('n', by, options)) },
  'transaction.sum': { shows: 'nothing', open: inTransaction(({ sum }, by, options) => sum('n', by, options)) },
  'transaction.sum after a read': {
    shows: 'nothing',
    open: inTransaction(({ get, sum }, by, options) => get('n').then(() => sum('n', by, options))),
  },
  'the shell': inShell((line) => [line]),
  'a shell transaction': { shows: 'nothing', ...inShell((line) => ['begin', line, 'commit']) },
  'a shell transaction that reads': { shows: 'nothing', ...inShell((line) => ['begin', line, 'get n', 'commit']) },
  HTTP: {
    shows: 'the stored count',
    open:
      ({ send }) =>
      async (by, { ttlSeconds: ttl, min, max }) => {
        const op = isDecrease(by) ? 'sumdown' : 'sumup';
        const operation = { op, key: 'n', by: by.slice(1), ttl, min: min?.toString(), max: max?.toString() };
        const { reason, results } = JSON.parse((await send('POST /transactions', transactionOf(operation))).body);
        return reason === 'outOfBounds' ? 'refused' : BigInt(results[0]);
      },
  },
  "Python's sum": { lacks: ([by]) => by === '-0', open: inPython("store.sum('n', by, **options)") },
  "Python's commit": {
    open: inPython("store.commit([dict(op='delete', key='other'), dict(op=op, key='n', by=abs(by), **options)])[1]"),
  },
};

function expectedOutcome({ shows }: Way, [, , result]: Addition): Outcome {
  if (result === 'refused' || shows === undefined) return result;
  return shows === 'nothing' ? null : BigInt.asUintN(64, result);
}

describe.for(Object.entries(WAYS))('a counter through %s', ([name, way]) => {
  const cases = Object.entries(CASES).filter(([, { steps }]) =>
    steps.every((step) => typeof step === 'number' || !way.lacks?.(step)),
  );

  it.runIf(hasPython || !name.startsWith('Python'))('gives the common results, and stores the same bytes', async () => {
    const store = await newStore();
    const add = way.open(store);
    for (const [title, { before, steps, after, ttlSeconds = null }] of cases) {
      await (before === null ? store.client.delete('n') : store.client.set('n', before));
      for (const step of steps) {
        if (typeof step === 'number') store.pass(step);
        else expect.soft(await add(step[0], step[1]), `${title}: ${step[0]}`).toBe(expectedOutcome(way, step));
      }
      const item = await store.client.getItem('n');
      expect
        .soft({ after: item?.value.toString() ?? null, ttlSeconds: item?.ttlSeconds ?? null }, title)
        .toEqual({ after, ttlSeconds });
    }
  });
});
