import type { Item, RaftkvClient, SetOptions, TransactionContext } from '../../../../src/client/main.ts';
import type { Random } from '../../../support/random.ts';
import { OwnError } from '../application.ts';
import { outcomeOf, range, type Scene, type Scripts } from './scene.ts';

/** Random calls with random options, compared with a model of an item's value, flags and TTL. */

type State = { readonly number: number; readonly flags: number; readonly ttl: number | null } | null;

/** `state` is the item after the call. */
interface Step {
  readonly returned: unknown;
  readonly result?: unknown;
  readonly state: State;
}

interface Input {
  readonly key: string;
  readonly state: State;
  readonly n: number;
  /** `n` or `-n`. */
  readonly by: number;
  readonly flags: number | undefined;
  readonly ttlSeconds: number | undefined;
}

type Operations<Target> = Readonly<Record<string, (target: Target, input: Input) => Step>>;

const KEYS = ['a', 'a', 'ü'];
/** Multiples of `TTL_STEP`. The protocol takes more than 30 days for a date. */
const TTLS = [undefined, undefined, 100, 200, 40 * 86_400];
const TTL_STEP = 100;

function stateOf(item: Item | null): State {
  const ttl = item?.ttlSeconds ? Math.round(item.ttlSeconds / TTL_STEP) * TTL_STEP : null;
  return item && { number: Number(item.value), flags: item.flags, ttl };
}

function inputOf(random: Random, key: string, state: State): Input {
  const n = 1 + random.below(12);
  const flags = random.pick([undefined, undefined, 0, 7, 2 ** 32 - 1]);
  return { key, state, n, by: random.pick([n, -n]), flags, ttlSeconds: random.pick(TTLS) };
}

function written(state: State, number: number, { flags = 0, ttlSeconds, keepTtl }: SetOptions): State {
  return { number, flags, ttl: (keepTtl ? state?.ttl : ttlSeconds) || null };
}

function counted({ state, by, ttlSeconds }: Input): State {
  if (state === null && by < 0 && ttlSeconds === undefined) return null;
  return { flags: 0, ttl: ttlSeconds ?? null, ...state, number: Math.max(0, (state?.number ?? 0) + by) };
}

const COMMON: Operations<RaftkvClient | TransactionContext> = {
  getItem: (target, { key, state }) => ({ returned: target.getItem(key).then(stateOf), result: state, state }),
  getJson: (target, { key, state }) => ({ returned: target.getJson(key), result: state?.number ?? null, state }),
  set: (target, { key, state, n, flags, ttlSeconds }) => ({
    returned: target.set(key, new TextEncoder().encode(`${n}`), { flags, ttlSeconds }),
    state: written(state, n, { flags, ttlSeconds }),
  }),
  setKeepingTtl: (target, { key, state, n, flags }) => ({
    returned: target.setJson(key, n, { flags, keepTtl: true }),
    state: written(state, n, { flags, keepTtl: true }),
  }),
  add: (target, { key, state, n, flags, ttlSeconds }) => ({
    returned: target.add(key, `${n}`, { flags, ttlSeconds }),
    result: state === null,
    state: state ?? written(state, n, { flags, ttlSeconds }),
  }),
  incr: (target, input) => ({
    returned: target.incr(input.key, input.by, { ttlSeconds: input.ttlSeconds }),
    result: BigInt(counted(input)?.number ?? 0),
    state: counted(input),
  }),
};

const update: Operations<RaftkvClient>[string] = (store, { key, state, n, flags, ttlSeconds }) => {
  const result = (state?.number ?? 0) + n;
  return {
    returned: store.updateJson<number>(key, (old) => (old ?? 0) + n, { flags, ttlSeconds }),
    result,
    state: written(state, result, { flags: flags ?? state?.flags, ttlSeconds, keepTtl: ttlSeconds === undefined }),
  };
};

const ON_CLIENT: Operations<RaftkvClient> = {
  ...COMMON,
  update,
  get: (store, { key, state }) => ({
    returned: store.get(key).then((text) => text && Number(text)),
    result: state?.number ?? null,
    state,
  }),
  updateWithoutOptions: (store, input) => update(store, { ...input, flags: undefined, ttlSeconds: undefined }),
  updateRemovingTtl: (store, input) => update(store, { ...input, ttlSeconds: 0 }),
  updateToNull: (store, { key }) => ({ returned: store.updateJson(key, () => null), result: null, state: null }),
  delete: (store, { key, state }) => ({ returned: store.delete(key), result: state !== null, state: null }),
  touch: (store, { key, state, ttlSeconds }) => ({
    returned: store.touch(key, ttlSeconds),
    result: state !== null,
    state: state && { ...state, ttl: ttlSeconds ?? null },
  }),
};

const IN_TRANSACTION: Operations<TransactionContext> = {
  ...COMMON,
  delete: (transaction, { key }) => ({ returned: transaction.delete(key), state: null }),
};

const sum: Operations<TransactionContext>[string] = (transaction, input) => ({
  returned: transaction.sum(input.key, input.by, { ttlSeconds: input.ttlSeconds }),
  state: counted(input),
});

/** Applies operations to both the target and the model, and returns their description. */
async function perform<Target>(
  s: Scene,
  target: Target,
  operations: Operations<Target>,
  model: Map<string, State>,
  mustAwait: (name: string) => boolean,
): Promise<string> {
  const chosen = s.stage.someOf(Object.entries(operations));
  const checks: Promise<void>[] = [];
  let history = JSON.stringify([...model]);
  for (const _ of range(2 + s.random.below(10))) {
    const [[name, operation], key] = [s.random.pick(chosen), s.random.pick(KEYS)];
    const input = inputOf(s.random, key, model.get(key) ?? null);
    const { returned, result, state } = operation(target, input);
    history += `, ${name}(${[key, input.by, input.flags, input.ttlSeconds]})`;
    const what = history;
    model.set(key, state);
    checks.push(Promise.resolve(returned).then((actual) => s.equal(what, actual, result)));
    if (mustAwait(name)) await checks.at(-1);
  }
  if (s.random.chance(0.5)) await Promise.all(checks);
  return history;
}

async function checkStored(s: Scene, model: ReadonlyMap<string, State>, history: string): Promise<void> {
  const check = async (key: string) =>
    s.equal(`${key} after ${history}`, stateOf(await s.store.getItem(key)), model.get(key) ?? null);
  await Promise.all([...new Set(KEYS)].map(check));
}

export const itemScripts: Scripts = {
  async 'unawaited calls leave the value, flags and TTL that awaited ones would'(s) {
    const model = new Map<string, State>();
    for (const _ of range(12)) await checkStored(s, model, await perform(s, s.store, ON_CLIENT, model, () => false));
  },

  async 'a transaction sees its own writes, and commits all or none of them'(s) {
    let model = new Map<string, State>();
    for (const _ of range(20)) {
      const error = s.random.chance(0.1) ? new OwnError('changed its mind') : null;
      const operations = { ...IN_TRANSACTION, sum, anotherSum: sum };
      let [draft, history] = [model, ''];
      const work = async (transaction: TransactionContext) => {
        draft = new Map(model);
        history = await perform(s, transaction, operations, draft, (name) => name.startsWith('get'));
        if (error !== null) throw error;
      };
      s.equal('the outcome', await outcomeOf(s.store.transact(work)), error ?? 'done');
      if (error === null) model = draft;
      await checkStored(s, model, history);
      if (s.random.chance(0.3) && (await s.store.delete('a'))) model.delete('a');
    }
  },
};
