import type { RaftkvClient, TransactionContext } from '../../../../src/client/main.ts';
import { counter } from '../../../../src/coordination/main.ts';
import { type Application, type Outcome, OwnError } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';
import { asRefusal, checkKeyHistory, type KeyCall, REFUSED } from './key-history.ts';

/**
 * "Calls on the same key take effect in the order you make them, even if you don't await them."
 *
 * Each application makes bursts of calls on keys that nobody else uses, so one model of an item predicts every result.
 */

/** Null is a missing item. All values are numbers, so that every method applies to them. */
type State = { readonly number: number; readonly hasTtl: boolean; readonly version: number } | null;

/** `unique` is the item's at the start of the burst, when its version in the model is 0. */
interface Arguments {
  readonly store: RaftkvClient;
  readonly key: string;
  readonly n: number;
  readonly unique: string;
  readonly signal: AbortSignal | undefined;
}

interface Method {
  readonly isRead?: true;
  /** Exactly one of these makes the call. A transaction is ordered when its function returns for the last time. */
  readonly call?: (args: Arguments) => Promise<unknown>;
  readonly transact?: (transaction: TransactionContext, args: Arguments) => unknown;
  /** Returns the next state and the result. */
  readonly model: (state: State, n: number) => readonly [State, unknown];
}

const TTL = { ttlSeconds: 1000 };
const numberIn = (state: State) => state?.number ?? null;
const parse = (text: string | null | undefined) => (text === null || text === undefined ? null : Number(text));
const written = (number: number, hasTtl: boolean): State => ({ number, hasTtl, version: 1 });
const changed = (state: State, number: number) => written(Math.max(0, number), state?.hasTtl ?? false);
const plus = (state: State, n: number) => changed(state, (state?.number ?? 0) + n);
const counted = (state: State, n: number) => [plus(state, n), numberIn(plus(state, n))] as const;
const added = (state: State, n: number) => state ?? written(n, false);

const BOUNDS = { min: 5, max: 25 };

function bounded(state: State, n: number, hasResult: boolean): readonly [State, unknown] {
  const total = (state?.number ?? 0) + n;
  if ((n < 0 && total < BOUNDS.min) || (n > 0 && total > BOUNDS.max)) return [state, REFUSED];
  return [plus(state, n), hasResult ? total : undefined];
}

const METHODS: Readonly<Record<string, Method>> = {
  get: {
    isRead: true,
    call: ({ store, key, signal }) => store.get(key, { signal }).then(parse),
    model: (s) => [s, numberIn(s)],
  },
  getJson: {
    isRead: true,
    call: ({ store, key, signal }) => store.getJson(key, { signal }),
    model: (s) => [s, numberIn(s)],
  },
  getItem: {
    isRead: true,
    call: ({ store, key, signal }) =>
      store.getItem(key, { signal }).then((item) => item && `${+item.value} ${item.ttlSeconds !== null}`),
    model: (s) => [s, s && `${s.number} ${s.hasTtl}`],
  },
  getMany: {
    isRead: true,
    call: ({ store, key, signal }) =>
      store.getMany([`${key}-none`, key, 'own:a b'], { signal }).then((found) => parse(found.get(key))),
    model: (s) => [s, numberIn(s)],
  },
  set: {
    call: ({ store, key, n, signal }) => store.set(key, `${n}`, { signal }),
    model: (_, n) => [written(n, false), undefined],
  },
  setWithTtl: {
    call: ({ store, key, n, signal }) => store.setJson(key, n, { ...TTL, signal }),
    model: (_, n) => [written(n, true), undefined],
  },
  setKeepingTtl: {
    call: ({ store, key, n, signal }) => store.set(key, `${n}`, { keepTtl: true, signal }),
    model: (s, n) => [changed(s, n), undefined],
  },
  add: {
    call: ({ store, key, n, signal }) => store.add(key, `${n}`, { signal }),
    model: (s, n) => [added(s, n), s === null],
  },
  cas: {
    call: ({ store, key, n, unique, signal }) => store.cas(key, `${n}`, unique, { signal }),
    model: (s, n) => (s?.version === 0 ? [written(n, false), true] : [s, false]),
  },
  delete: {
    call: ({ store, key, signal }) => store.delete(key, undefined, { signal }),
    model: (s) => [null, s !== null],
  },
  deleteIfUnchanged: {
    call: ({ store, key, unique, signal }) => store.delete(key, unique, { signal }),
    model: (s) => (s?.version === 0 ? [null, true] : [s, false]),
  },
  incr: { call: ({ store, key, n, signal }) => store.incr(key, n, { signal }).then(Number), model: counted },
  incrToMax: {
    call: ({ store, key, n, signal }) => store.incr(key, n, { ...BOUNDS, signal }).then(Number),
    model: (s, n) => bounded(s, n, true),
  },
  decrToMin: {
    call: ({ store, key, n, signal }) => store.incr(key, -n, { ...BOUNDS, signal }).then(Number),
    model: (s, n) => bounded(s, -n, true),
  },
  touch: {
    call: ({ store, key, signal }) => store.touch(key, 1000, undefined, { signal }),
    model: (s) => [s && { ...s, hasTtl: true }, s !== null],
  },
  touchIfUnchanged: {
    call: ({ store, key, unique, signal }) => store.touch(key, undefined, unique, { signal }),
    model: (s) => (s?.version === 0 ? [{ ...s, hasTtl: false }, true] : [s, false]),
  },
  update: {
    call: ({ store, key, n, signal }) => store.update(key, (text) => `${Number(text) + n}`, { signal }).then(parse),
    model: counted,
  },
  updateJson: {
    call: ({ store, key, n, signal }) => store.updateJson<number>(key, (old) => (old ?? 0) + n, { ...TTL, signal }),
    model: (s, n) => [written((s?.number ?? 0) + n, true), (s?.number ?? 0) + n],
  },
  updateToNull: {
    call: ({ store, key, signal }) => store.update(key, () => null, { signal }),
    model: () => [null, null],
  },
  updateThatThrows: {
    call: ({ store, key, signal }) => {
      const seen = (text: string | null): never => {
        throw new OwnError(`${parse(text)}`);
      };
      return store
        .update(key, seen, { signal })
        .catch((error) => (error instanceof OwnError ? error.message : Promise.reject(error)));
    },
    model: (s) => [s, `${numberIn(s)}`],
  },
  counterAdd: {
    call: ({ store, key, n, signal }) => counter(store, key).add(n, { signal }).then(Number),
    model: counted,
  },
  transactSet: { transact: (tx, { key, n }) => tx.set(key, `${n}`), model: (_, n) => [written(n, false), undefined] },
  transactSum: { transact: (tx, { key, n }) => tx.sum(key, n), model: (s, n) => [plus(s, n), undefined] },
  transactSubtract: { transact: (tx, { key, n }) => tx.sum(key, -n), model: (s, n) => [s && plus(s, -n), undefined] },
  transactNetChange: {
    transact(tx, { key, n }) {
      tx.sum(key, -n, { min: BOUNDS.min });
      tx.sum(key, 10, { max: BOUNDS.max });
    },
    model: (s, n) => bounded(s, 10 - n, false),
  },
  transactSetBesideSum: {
    transact(tx, { key, n, unique }) {
      tx.set(key, `${n}`);
      tx.sum(`${key}-sum${n % 2}-${unique}`, 1);
    },
    model: (_, n) => [written(n, false), undefined],
  },
  transactIncr: { transact: (tx, { key, n }) => tx.incr(key, n).then(Number), model: counted },
  transactIncrUnawaited: {
    transact: (tx, { key, n }) => void tx.incr(key, n),
    model: (s, n) => [plus(s, n), undefined],
  },
  transactAddUnawaited: {
    transact: (tx, { key, n }) => void tx.add(key, `${n}`),
    model: (s, n) => [added(s, n), undefined],
  },
  transactTake: {
    async transact(tx, { key }) {
      const text = await tx.get(key);
      tx.delete(key);
      return parse(text);
    },
    model: (s) => [null, numberIn(s)],
  },
};

/** The calls on a busy counter, such as the number of open jobs. They must not cost a round trip each. */
const COUNTER_METHODS = ['transactSum', 'transactSubtract', 'transactNetChange', 'incr', 'decrToMin', 'get', 'getItem'];
const COUNTER_BURST_CALLS = 60;
/** Enough to connect, to create the counter and to start the pipeline. */
const COUNTER_BURST_ROUND_TRIPS = 4;
/** The transactions that read nothing, and so have nothing to conflict with. */
const BLIND_TRANSACTIONS = [
  'transactSet',
  'transactSum',
  'transactSubtract',
  'transactNetChange',
  'transactSetBesideSum',
];

interface Step {
  readonly name: string;
  readonly method: Method;
  readonly n: number;
  /** The place in the order. */
  position: number;
  outcome?: Outcome<unknown>;
}

export function callOrder(stage: Stage): Workload {
  const methods = stage.someOf(Object.entries(METHODS), stage.random.pick([0.12, 0.25, 0.6]));
  const hasBusyCounters = stage.random.chance(0.3);
  const abortShare = stage.random.pick([0, 0.3]);
  let keyCount = 0;

  /** Returns false if the state of the key is unknown from now on. */
  async function runBurst(app: Application, key: string): Promise<boolean> {
    const { store, random } = app;
    const before = await app.call(`getItem ${key}`, () => store.getItem(key));
    if (before.status !== 'done') return true;
    const { result: item } = before;
    const startMs = app.nowMs;
    const steps: Step[] = [];
    const calls: Promise<unknown>[] = [];
    const issue = ([name, method]: [string, Method], mayAbort = false) => {
      const signal = app.maybeSignal(mayAbort ? abortShare : 0, stage.cluster.roundTripMs);
      const step: Step = { name, method, n: 1 + random.below(20), position: stage.world.nextTimestamp() };
      const args = { store, key, n: step.n, unique: item?.unique ?? '1', signal };
      let runCount = 0;
      const work = async (transaction: TransactionContext) => {
        const result = await method.transact?.(transaction, args);
        if (runCount++ > 0 && BLIND_TRANSACTIONS.includes(name) && app.isCalmSince(startMs))
          app.check('independence', false, () => `${name} ran again without a conflict`);
        step.position = stage.world.nextTimestamp();
        return result;
      };
      steps.push(step);
      const start = () => (method.call?.(args) ?? store.transact(work, { signal })).catch(asRefusal);
      const call = app.call(`${name} ${key} ${step.n}`, start, { signal: method.call && signal });
      calls.push(call.then((outcome) => (step.outcome = outcome)));
    };
    const isCounter = hasBusyCounters && random.chance(0.3);
    const counterMethods = Object.entries(METHODS).filter(([name]) => COUNTER_METHODS.includes(name));
    const chosen = isCounter ? stage.someOf(counterMethods, 0.6) : methods;
    for (let left = isCounter ? COUNTER_BURST_CALLS : 2 + random.below(6); left > 0; left--) {
      issue(random.pick(chosen), !isCounter);
      // Only the next event loop iteration is sure to come after the promise of a transaction's function.
      if (steps.at(-1)?.method.transact || random.chance(0.2))
        await app.sleep(isCounter ? 0 : random.pick([0, 0, 0.3, 2]));
    }
    const issuedMs = app.nowMs;
    await Promise.all(calls);
    if (isCounter && app.isCalmSince(startMs))
      app.checkWithin(
        'independence',
        'a burst on a counter',
        issuedMs,
        COUNTER_BURST_ROUND_TRIPS * stage.cluster.roundTripMs,
      );
    issue(['getItem', METHODS['getItem'] as Method]);
    await Promise.all(calls);
    const initial = item && { number: Number(item.value), hasTtl: item.ttlSeconds !== null, version: 0 };
    return checkKeyHistory<State>(app, key, [initial], historyOf(steps), startMs) !== null;
  }

  return {
    start(app) {
      let key = `own:${keyCount++}`;
      app.loop(600, async () => {
        if (!(await runBurst(app, key))) key = `own:${keyCount++}`;
      });
    },
  };
}

function historyOf(steps: readonly Step[]): KeyCall<State>[] {
  const effective = steps.filter(({ outcome }) => outcome?.status !== 'failed').sort((a, b) => a.position - b.position);
  return effective.map(({ name, method, n, outcome }) => ({
    name: `${name} ${n}`,
    isRead: method.isRead ?? false,
    isInDoubt: outcome?.status !== 'done',
    result: outcome?.status === 'done' ? outcome.result : undefined,
    model: (state) => method.model(state, n),
  }));
}
