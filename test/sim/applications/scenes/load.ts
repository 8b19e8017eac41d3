import type { RaftkvClient } from '../../../../src/client/main.ts';
import { counter, type Fenced, hold, lead, lock } from '../../../../src/coordination/main.ts';
import { range, type Scene, type Scripts } from './scene.ts';

/** No mix of calls stalls the client or costs it a lock. A slow link makes every extra round trip show. */

type Model = Map<string, number>;

interface Kind {
  /** Resolves with the number in `key` after the call, if `isChecked`. */
  readonly call: (store: RaftkvClient, key: string, other: string) => Promise<unknown>;
  readonly apply?: (model: Model, key: string, other: string) => unknown;
  readonly isChecked?: true;
  readonly resultIfMissing?: number;
}

/** A decrease does not create a counter. */
const add = (model: Model, key: string, by: number) =>
  by < 0 && !model.has(key) ? model : model.set(key, Math.max(0, (model.get(key) ?? 0) + by));
const counts = { isChecked: true, apply: (model: Model, key: string) => add(model, key, 1) } as const;

/** A transaction that reads and writes a key is not among them, because it takes two round trips by nature. */
const KINDS = Object.entries<Kind>({
  get: { isChecked: true, call: (store, key) => store.get(key) },
  getItem: { isChecked: true, call: async (store, key) => (await store.getItem(key))?.value },
  getMany: { isChecked: true, call: async (store, key, other) => (await store.getMany([key, other])).get(key) },
  set: { call: (store, key) => store.set(key, '10'), apply: (model, key) => model.set(key, 10) },
  add: { call: (store, key) => store.add(key, '7'), apply: (model, key) => model.set(key, model.get(key) ?? 7) },
  staleCas: { call: (store, key) => store.cas(key, '0', '1') },
  delete: { call: (store, key) => store.delete(key), apply: (model, key) => model.delete(key) },
  staleDelete: { call: (store, key) => store.delete(key, '1') },
  touch: { call: (store, key) => store.touch(key, 600) },
  incr: { ...counts, call: (store, key) => store.incr(key) },
  decr: {
    isChecked: true,
    resultIfMissing: 0,
    call: (store, key) => store.incr(key, -3),
    apply: (model, key) => add(model, key, -3),
  },
  counter: { ...counts, call: (store, key) => counter(store, key).add() },
  update: { ...counts, call: (store, key) => store.update(key, (text) => `${Number(text) + 1}`) },
  updateFlags: { ...counts, call: (store, key) => store.update(key, (text) => `${Number(text) + 1}`, { flags: 1 }) },
  updateToNull: { call: (store, key) => store.update(key, () => null), apply: (model, key) => model.delete(key) },
  transactGet: { isChecked: true, call: (store, key) => store.transact(({ get }) => get(key)) },
  transactSum: { call: (store, key) => store.transact(async ({ sum }) => sum(key, 1)), apply: counts.apply },
  transactMove: {
    call: (store, key, other) => store.transact(async ({ sum }) => [sum(key, -1), sum(other, 1)]),
    apply: (model, key, other) => [add(model, key, -1), add(model, other, 1)],
  },
  transactSet: {
    call: (store, key, other) => store.transact(async (tx) => [tx.set(key, '9'), tx.delete(other)]),
    apply: (model, key, other) => [model.set(key, 9), model.delete(other)],
  },
});

/** Its commit follows its read, so it has no predictable place in the order. Nobody writes `prices`. */
const PRICED_SUM: Kind = {
  call: (store, key) => store.transact(async ({ get, sum }) => [await get('prices'), sum(key, 1)]),
};

/** The longest has more calls than a session can have in flight. */
const BURST_LENGTHS = [60, 60, 60, 330];
const BURST_CALLS_PER_ROUND_TRIP = 30;
const STEADY_ROUND_TRIP_MS = 160;
const ARRIVALS_PER_ROUND_TRIP = 6;
/** A call may wait for the read and the write of the updates before it, and then need both itself. */
const NORMAL_ROUND_TRIPS_MAX = 7;
/** "A call on several keys delays the later calls on all of them", so their updates can wait for each other. */
const ROUND_TRIPS_PER_CONNECTED_KEY = 4;

const DISTURBANCES = Object.entries<(s: Scene) => unknown>({
  'one other call': (s) => s.random.pick(KINDS)[1].call(s.store, 'k0', 'k1'),
  'a read': ({ store }) => store.get('k0'),
  'a burst': ({ store, random }) => Promise.all(range(30).map(() => random.pick(KINDS)[1].call(store, 'k0', 'k1'))),
  "another client's write": ({ other }) => other.set('k0', '500'),
  "another client's delete": ({ other }) => other.deleteAll('k'),
  'a refused update': ({ store }) => store.update('k0', () => '1'.padEnd(9_000)).catch(() => {}),
  'a stall': ({ link, app }) => (link.stalledUntilMs = app.nowMs + 600),
  'a reconnect': (s) => s.disconnect(),
  'an election': ({ stage }) => stage.world.after(0, () => stage.cluster.leader?.kill()),
});

function chooseMix(s: Scene, from = KINDS) {
  const { random } = s;
  const kinds = range(random.pick([2, 3, 5, 12])).map(() => random.pick(from));
  if (random.chance(0.6)) kinds.push(...from.filter(([name]) => name === 'update'));
  const keys = range(random.pick([1, 2, 4])).map((i) => `k${i}`);
  const hasNewKeys = keys.length === 1 || random.chance(0.3);
  // Such a transaction queues twice, and connects all keys through `prices`.
  const isPriced = kinds.some(([, kind]) => kind === PRICED_SUM);
  const connectedKeys = hasNewKeys && !isPriced ? 0 : keys.length - 1;
  return {
    description: `${[...new Set(kinds.map(([name]) => name))]} on ${keys.length} keys`,
    roundTripsMax: (NORMAL_ROUND_TRIPS_MAX + ROUND_TRIPS_PER_CONNECTED_KEY * connectedKeys) * (isPriced ? 2 : 1),
    next(index: number) {
      const [[name, kind], key] = [random.pick(kinds), random.pick(keys)];
      return { name, kind, key, other: hasNewKeys ? `new${index}` : random.pick(keys.filter((each) => each !== key)) };
    },
  };
}

async function countBursts(s: Scene): Promise<void> {
  const model: Model = new Map();
  await s.warmUp();
  for (const length of BURST_LENGTHS) {
    const { description, next, roundTripsMax } = chooseMix(s, KINDS);
    const roundTrips = await s.countRoundTrips(async () => {
      const calls: Promise<unknown>[] = [];
      for (const index of range(length)) {
        const { name, kind, key, other } = next(index);
        kind.apply?.(model, key, other);
        const expected = model.get(key) ?? kind.resultIfMissing ?? -1;
        const check = (result: unknown) => s.equal(`${name} among ${description}`, Number(result ?? -1), expected);
        calls.push(kind.call(s.store, key, other).then(kind.isChecked && check));
        // Only the next event loop iteration is sure to come after the promise of a transaction's function.
        if (name.startsWith('transact')) await s.sleep(0);
      }
      await Promise.all(calls);
    });
    s.between(`the round trips of ${description}`, roundTrips, 1, roundTripsMax + length / BURST_CALLS_PER_ROUND_TRIP);
  }
}

/** Calls arrive at a fixed rate, as requests do at a server, so a backlog does not slow them down. */
async function disturbSteadyArrivals(s: Scene): Promise<void> {
  const { description, next, roundTripsMax } = chooseMix(s, [...KINDS, ['pricedSum', PRICED_SUM]]);
  const [disturbance, disturb] = s.random.pick(DISTURBANCES);
  await s.warmUp();
  s.link.roundTripMs = STEADY_ROUND_TRIP_MS;
  const latencies: Promise<number>[] = [];
  const arriveFor = async (roundTrips: number) => {
    for (const _ of range(roundTrips * ARRIVALS_PER_ROUND_TRIP)) {
      const [{ kind, key, other }, startMs] = [next(latencies.length), s.app.nowMs];
      latencies.push(kind.call(s.store, key, other).then(() => (s.app.nowMs - startMs) / STEADY_ROUND_TRIP_MS));
      await s.sleep(STEADY_ROUND_TRIP_MS / ARRIVALS_PER_ROUND_TRIP);
    }
  };
  await arriveFor(4);
  await Promise.all([disturb(s), arriveFor(24)]);
  const slowest = Math.max(...(await Promise.all(latencies)).slice(-3 * ARRIVALS_PER_ROUND_TRIP));
  s.between(`the round trips of ${description} after ${disturbance}`, Math.floor(slowest), 0, roundTripsMax);
}

const LARGE_VALUE = 'x'.repeat(2_000);

/** Each takes longer than a TTL. A session has at most 256 writes in flight. */
const BACKLOGS = Object.entries<(s: Scene, held: Fenced) => Promise<unknown>[]>({
  writes({ store, link, random }) {
    const [, { call }] = random.pick(KINDS.filter(([name]) => ['set', 'incr', 'transactSet'].includes(name)));
    link.roundTripMs = 400;
    return range(1_050).map((i) => call(store, `row${i % 50}`, 'other'));
  },
  'large writes'({ store, link }) {
    link.bytesPerMs = 30;
    return range(40).map((i) => store.set(`row${i}`, LARGE_VALUE));
  },
  reads({ store, link }) {
    link.bytesPerMs = 30;
    return [store.set('row', LARGE_VALUE), ...range(40).map(() => store.get('row'))];
  },
  'transactions under the lock'({ link }, held) {
    link.roundTripMs = 100;
    return range(12).map(() => held.transact(({ incr }) => incr('row')));
  },
});

async function holdDuringBacklog(s: Scene): Promise<void> {
  const { other, random } = s;
  const store = random.pick([await s.warmUp(), { ...s.store }]);
  const options = { ttlSeconds: 2 };
  const [name, startBacklog] = random.pick(BACKLOGS);
  const [locked, held] = await Promise.all([lock(store, 'lock', options), hold(store, 'hold', 'up', options)]);
  await lead(store, 'leader', options, async (leadership) => {
    const before = await other.getItem('hold');
    await Promise.all(startBacklog(s, locked));
    const reasons = [locked, held, leadership].flatMap(({ signal }) => signal.reason?.message ?? []);
    s.equal(`the losses during a backlog of ${name}`, reasons, []);
    s.equal('the version of the held item', (await other.getItem('hold'))?.unique, before?.unique);
  });
}

/** Another client writes the key during every second round of updates, so this one never wins twice in a row. */
async function loseEveryOtherRound(s: Scene): Promise<void> {
  const [store] = await Promise.all([s.warmUp(), s.warmUp(s.other)]);
  let [rounds, lastRunMs] = [0, -Infinity];
  const increment = (text: string | null) => {
    if (s.app.nowMs > lastRunMs + 1 && ++rounds % 2 === 0) void s.other.incr('k', 100);
    lastRunMs = s.app.nowMs;
    return `${Number(text) + 1}`;
  };
  const burst = () => Promise.all(range(30).map((i) => (i % 2 ? store.incr('k') : store.update('k', increment))));
  s.between('the round trips', await s.countRoundTrips(burst), 1, 12);
  s.equal('the total', await store.get('k'), '130');
}

export const loadScripts: Scripts = {
  'a burst of any calls takes a few round trips': countBursts,
  'latency returns to normal after a disturbance': disturbSteadyArrivals,
  'one won conflict clears the backlog of a contended key': loseEveryOtherRound,
  'a backlog costs no lock, leadership or hold': holdDuringBacklog,
};
