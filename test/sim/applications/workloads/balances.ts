import type { RaftkvClient, TransactionContext } from '../../../../src/client/main.ts';
import { counter } from '../../../../src/coordination/main.ts';
import type { Application } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';
import { asRefusal, checkKeyHistory, type KeyCall, REFUSED } from './key-history.ts';

/**
 * Each application changes a balance of its own in all the ways that the library offers. The balance is often missing,
 * in debt or near 2^63, and one model predicts every result and the stored count.
 */

/** The stored count; null if the counter is missing. */
type State = string | null;
type Step = readonly [State, unknown];

interface Options {
  readonly min?: bigint;
  readonly max?: bigint;
  readonly ttlSeconds?: number;
}

interface Arguments {
  readonly key: string;
  readonly by: bigint;
  readonly options: Options;
}

interface Method {
  readonly call: (store: RaftkvClient, args: Arguments) => Promise<unknown>;
  readonly model: (state: State, args: Arguments) => Step;
}

const INT64_MAX = 2n ** 63n - 1n;
const INITIAL_COUNTS = [null, null, 0n, 12n, BigInt.asUintN(64, -12n), INT64_MAX - 5n, INT64_MAX + 1n];
const OPTIONS: readonly Options[] = [
  {},
  { ttlSeconds: 1000 },
  { min: 0n },
  { max: 15n },
  { min: 5n, max: 15n },
  { max: 2n ** 64n - 1n },
];
/** What some transactions subtract before their main change. */
const FEE = 7n;

function counted(state: State, { by, options: { min, max, ttlSeconds } }: Arguments): Step {
  const stored = BigInt(state ?? 0);
  const hasBound = min !== undefined || max !== undefined;
  const balance = BigInt.asIntN(64, stored) + by;
  if (by < 0n && min !== undefined && balance < min) return [state, REFUSED];
  if (by > 0n && hasBound && (balance > INT64_MAX || balance > (max ?? INT64_MAX))) return [state, REFUSED];
  if (state === null && by < 0n && ttlSeconds === undefined) return [null, 0n];
  const count = stored + by < 0n ? 0n : BigInt.asUintN(64, stored + by);
  return [`${count}`, hasBound ? BigInt.asIntN(64, count) : count];
}

/** Judges the fee and the main change separately. A refusal of either undoes both. */
function countedAfterFee(state: State, args: Arguments, feeOptions: Options): Step {
  const [afterFee, feeResult] = counted(state, { ...args, by: -FEE, options: feeOptions });
  const [after, result] = counted(afterFee, args);
  return feeResult === REFUSED || result === REFUSED ? [state, REFUSED] : [after, result];
}

const withoutCount = ([state, result]: Step): Step => [state, result === REFUSED ? REFUSED : undefined];
const inTransaction =
  (work: (transaction: TransactionContext, args: Arguments) => unknown): Method['call'] =>
  (store, args) =>
    store.transact(async (transaction) => work(transaction, args));

const METHODS: Readonly<Record<string, Method>> = {
  incr: { call: (store, { key, by, options }) => store.incr(key, by, options), model: counted },
  counterAdd: {
    call: (store, { key, by }) => counter(store, key).add(by),
    model(state, { by }) {
      const count = BigInt.asUintN(64, BigInt(state ?? 0) + by);
      return [`${count}`, BigInt.asIntN(64, count)];
    },
  },
  transactIncr: { call: inTransaction((tx, { key, by, options }) => tx.incr(key, by, options)), model: counted },
  transactSum: {
    call: inTransaction((tx, { key, by, options }) => tx.sum(key, by, options)),
    model: (state, args) => withoutCount(counted(state, args)),
  },
  sumThenRead: {
    call: inTransaction((tx, { key, by, options }) => {
      tx.sum(key, by, options);
      return tx.get(key);
    }),
    model(state, args) {
      const [after, result] = counted(state, args);
      return [after, result === REFUSED ? REFUSED : after];
    },
  },
  incrAfterFee: {
    call: inTransaction(async (tx, { key, by, options }) => {
      await tx.incr(key, -FEE, { min: 0 });
      return tx.incr(key, by, options);
    }),
    model: (state, args) => countedAfterFee(state, args, { min: 0n }),
  },
  sumAfterFee: {
    call: inTransaction((tx, { key, by, options }) => {
      tx.sum(key, -FEE);
      tx.sum(key, by < 0n ? -by : by + 1n, options);
    }),
    model(state, args) {
      const by = args.by < 0n ? -args.by : args.by + 1n;
      const stopsAtZero = BigInt(state ?? 0) < FEE;
      return withoutCount(
        stopsAtZero ? countedAfterFee(state, { ...args, by }, {}) : counted(state, { ...args, by: by - FEE }),
      );
    },
  },
};

export function balances(stage: Stage): Workload {
  const methods = stage.someOf(Object.entries(METHODS));
  let keyCount = 0;

  async function changeBalance(app: Application): Promise<void> {
    const { store, random } = app;
    const key = `balance:${keyCount++}`;
    const initial = random.pick(INITIAL_COUNTS)?.toString() ?? null;
    if (initial !== null && (await app.call(`set ${key}`, () => store.set(key, initial))).status !== 'done') return;
    const startMs = app.nowMs;
    const calls: KeyCall<State>[] = [];
    const record = async (name: string, start: () => Promise<unknown>, model: KeyCall<State>['model']) => {
      const outcome = await app.call(`${name} on ${key}`, start);
      const result = outcome.status === 'done' ? outcome.result : undefined;
      if (result === REFUSED) stage.count('balanceChangesRefused');
      if (outcome.status === 'failed') return;
      calls.push({ name, isRead: false, isInDoubt: outcome.status === 'unknown', result, model });
    };
    for (let left = 1 + random.below(4); left > 0 && app.isWorking; left--) {
      const [name, { call, model }] = random.pick(methods);
      const args = { key, by: BigInt(random.below(41) - 20), options: random.pick(OPTIONS) };
      await record(
        `${name} ${args.by} ${Object.entries(args.options).flat().join(' ')}`,
        () => call(store, args).catch(asRefusal),
        (state) => model(state, args),
      );
    }
    await record(
      'get',
      () => store.get(key),
      (state) => [state, state],
    );
    checkKeyHistory<State>(app, key, [initial], calls, startMs);
  }

  return { start: (app) => app.loop(150, () => changeBalance(app)) };
}
