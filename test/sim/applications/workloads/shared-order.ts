import type { RaftkvClient, TransactionContext } from '../../../../src/client/main.ts';
import { type Application, type Outcome, OwnError } from '../application.ts';
import type { Faults } from '../faults.ts';
import type { Stage, Workload } from '../stage.ts';

/**
 * Unawaited calls keep their order and take effect once, while other applications make the updates among them conflict.
 * Each application has its own bits in every shared number, so it can predict those bits of each result. It also has a
 * private key, for the calls that would destroy the bits of the others.
 */

const PREFIX = 'mixed:';
const FIELD_BITS = 15;
const APPLICATIONS_MAX = 4;
/** The keys change this often, which brings back missing items, and applications that have lost track of a key. */
const GENERATION_MS = 1_500;
const GENERATIONS = 4;
/** Fits the numbers of all generations, but no `LARGE_PADDING`. */
const QUOTA_BYTES = 7_900;
const LARGE_PADDING = ' '.repeat(8_000);

interface Arguments {
  readonly store: RaftkvClient;
  readonly key: string;
  readonly other: string;
  readonly n: number;
  /** `n` in the application's bits. */
  readonly amount: bigint;
  /** Applies `scramble` to the application's bits. */
  readonly change: (text: string | null) => string;
}

interface Method {
  /** Either resolves with the number in `key` after the call, or with undefined. */
  readonly call?: (args: Arguments) => Promise<unknown>;
  readonly transact?: (transaction: TransactionContext, args: Arguments) => unknown;
  /** The effects on the application's bits in `key` and in `other`. */
  readonly effect?: (field: number, n: number) => number;
  readonly otherEffect?: (field: number, n: number) => number;
  readonly isPrivate?: true;
  readonly exceedsQuota?: true;
}

/** Commutes neither with itself nor with an addition. */
const scramble = (field: number, n: number) => (3 * field + n) % 1009;
const plus = (field: number, n: number) => field + n;
const ignore = () => {};
const refuse = (): never => {
  throw new OwnError('changed its mind');
};

const UPDATE: Method = { call: ({ store, key, change }) => store.update(key, change), effect: scramble };

const METHODS: Readonly<Record<string, Method>> = {
  get: { call: ({ store, key }) => store.get(key) },
  getItem: { call: async ({ store, key }) => (await store.getItem(key))?.value ?? null },
  getMany: { call: async ({ store, key, other }) => (await store.getMany([other, key])).get(key) ?? null },
  incr: { call: ({ store, key, amount }) => store.incr(key, amount), effect: plus },
  add: { call: ({ store, key }) => store.add(key, '0').then(ignore) },
  touch: { call: ({ store, key }) => store.touch(key, 1000).then(ignore) },
  staleCas: { call: ({ store, key }) => store.cas(key, '0', '1').then(ignore) },
  updateThatThrows: { call: ({ store, key }) => store.update(key, refuse) },
  updateToSame: { call: ({ store, key }) => store.update(key, (text) => text) },
  updateFlags: { call: ({ store, key, change, n }) => store.update(key, change, { flags: n }), effect: scramble },
  sum: { transact: (tx, { key, amount }) => tx.sum(key, amount), effect: plus },
  twoSums: {
    transact(tx, { key, other, amount }) {
      tx.sum(key, amount);
      tx.sum(other, amount);
    },
    effect: plus,
    otherEffect: plus,
  },
  changeBesideSum: {
    async transact(tx, { key, other, amount, change }) {
      tx.set(key, change(await tx.get(key)));
      tx.sum(other, amount);
      return tx.get(key);
    },
    effect: scramble,
    otherEffect: plus,
  },
  set: { isPrivate: true, call: ({ store, key, amount }) => store.set(key, `${amount}`), effect: (_, n) => n },
  delete: { isPrivate: true, call: ({ store, key }) => store.delete(key).then(ignore), effect: () => 0 },
  updateToNull: { isPrivate: true, call: ({ store, key }) => store.update(key, () => null), effect: () => 0 },
  largeSet: { exceedsQuota: true, call: ({ store, key }) => store.set(key, `0${LARGE_PADDING}`) },
  largeUpdate: {
    exceedsQuota: true,
    call: ({ store, key, change }) => store.update(key, (text) => change(text) + LARGE_PADDING),
  },
};

interface Step {
  readonly name: string;
  readonly method: Method;
  readonly args: Arguments;
  /** The place in the order. A transaction moves each time that its function returns. */
  position: number;
  outcome?: Outcome<unknown>;
}

/** One application's calls, and the model of its bits. */
class Participant {
  /** Null once the outcome of a write is unknown. */
  readonly #fields = new Map<string, number | null>();
  readonly #stage: Stage;
  readonly #app: Application;
  readonly #shift: bigint;
  #isInBurst = false;

  constructor(stage: Stage, app: Application, index: number) {
    this.#stage = stage;
    this.#app = app;
    this.#shift = BigInt(FIELD_BITS * index);
  }

  async burst(methods: readonly (readonly [string, Method])[], length: number): Promise<void> {
    const app = this.#app;
    const { random, store, nowMs: startMs } = app;
    const prefix = `${PREFIX}${Math.floor(startMs / GENERATION_MS) % GENERATIONS}:`;
    const keys = ['a', 'a', 'b', app.name].map((name) => prefix + name);
    const calls: Promise<Step>[] = [];
    this.#isInBurst = true;
    while (calls.length < length) {
      const [name, method] = random.pick(methods);
      const key = method.isPrivate ? prefix + app.name : random.pick(keys);
      const other = random.pick(keys.filter((each) => each !== key));
      const n = 1 + random.below(9);
      const change = (text: string | null) => {
        const field = this.#fieldOf(text);
        return `${BigInt(text ?? 0) + (BigInt(scramble(field, n) - field) << this.#shift)}`;
      };
      calls.push(this.#issue(name, method, { store, key, other, n, amount: BigInt(n) << this.#shift, change }));
      // Only the next event loop iteration is sure to come after the promise of a transaction's function.
      if (method.transact || random.chance(0.1)) await app.sleep(random.pick([0, 0, 0, 0.3, 2]));
    }
    const steps = (await Promise.all(calls)).filter(({ outcome }) => outcome?.status !== 'failed');
    steps.sort((one, other) => one.position - other.position);
    for (const key of new Set(keys)) this.#checkKey(key, steps, app.isCalmSince(startMs));
    this.#isInBurst = false;
  }

  /** A call that has failed must not take effect later either. */
  checkStored(items: ReadonlyMap<string, { readonly value: Buffer }>): void {
    if (this.#isInBurst) return;
    for (const [key, field] of this.#fields) {
      const stored = this.#fieldOf(items.get(key)?.value);
      if (field !== null) this.#app.check('once', stored === field, () => `${key} ends as ${stored}, not ${field}`);
    }
  }

  async #issue(name: string, method: Method, args: Arguments): Promise<Step> {
    const { world } = this.#stage;
    const step: Step = { name, method, args, position: world.nextTimestamp() };
    const work = async (transaction: TransactionContext) => {
      const result = await method.transact?.(transaction, args);
      step.position = world.nextTimestamp();
      return result;
    };
    const start = () => method.call?.(args) ?? args.store.transact(work);
    const mayFailWith = method.exceedsQuota ? ['QUOTA_EXCEEDED'] : [];
    step.outcome = await this.#app.call(`${name} ${args.key} ${args.n} (${args.other})`, start, { mayFailWith });
    return step;
  }

  #checkKey(key: string, all: readonly Step[], isCalm: boolean): void {
    const steps = all.filter(({ args, method }) => args.key === key || (args.other === key && method.otherEffect));
    let field = this.#fields.has(key) ? (this.#fields.get(key) ?? null) : 0;
    const fieldsAfter = steps.map(({ method, args, outcome }) => {
      const effect = args.key === key ? method.effect : method.otherEffect;
      if (effect && field !== null) field = outcome?.status === 'done' ? effect(field, args.n) : null;
      return field;
    });
    this.#fields.set(key, field);
    for (const [index, { name, args, outcome }] of steps.entries()) {
      if (args.key !== key || outcome?.status !== 'done' || outcome.result === undefined) continue;
      // "A `get` that is resent after a failover or reconnect may see later writes."
      const expected = fieldsAfter.slice(index, name.startsWith('get') && !isCalm ? undefined : index + 1);
      if (expected.includes(null)) continue;
      const seen = this.#fieldOf(outcome.result);
      this.#app.check('order', expected.includes(seen), () => {
        const order = steps.map((step) => `${step.name} ${step.args.n}`).join(', ');
        return `call ${index + 1} (${name}) on ${key} saw ${seen}, not ${expected[0]}, in [${order}]`;
      });
    }
  }

  #fieldOf(value: unknown): number {
    return Number(BigInt.asUintN(FIELD_BITS, BigInt(`${value ?? 0}`) >> this.#shift));
  }
}

export function sharedOrder(stage: Stage): Workload {
  const { cluster, random } = stage;
  const hasQuota = random.chance(0.3);
  const others = Object.entries(METHODS).filter(([, { exceedsQuota }]) => exceedsQuota && hasQuota);
  const ordinary = Object.entries(METHODS).filter(([, { exceedsQuota }]) => !exceedsQuota);
  others.push(...stage.someOf(ordinary, random.pick([0.15, 0.4])));
  // A `get` can join the batch of an update, and so has paths of its own.
  if (random.chance(0.5)) others.push(...ordinary.filter(([name]) => name === 'get'));
  const methods = [...others, ...others.slice(others.length / 2).map(() => ['update', UPDATE] as const)];
  const faultShare = random.pick([0, 0.15, 0.3]);
  const faultKinds = stage.someOf(['forgetConnections', 'resetConnections', 'evictSession', 'killNode'] as const);
  const participants: Participant[] = [];

  async function work(app: Application, participant: Participant, faults: Pick<Faults, 'aimAt'>): Promise<void> {
    // Calls at the same moment make the applications conflict.
    for (let left = 7; left > 0 && app.isWorking; left--) {
      for (const kind of faultKinds)
        if (random.chance(faultShare)) faults.aimAt(app, kind, random.between(0, cluster.roundTripMs / 2), 300);
      await participant.burst(methods, 3 + random.below(14));
      await app.sleep(600 - (app.nowMs % 600));
    }
  }

  return {
    applicationsMin: 2,
    async setUp() {
      if (hasQuota) cluster.quotas[stage.keyPrefix + PREFIX] = QUOTA_BYTES;
    },
    start(app, faults) {
      if (participants.length === APPLICATIONS_MAX) return;
      const participant = new Participant(stage, app, participants.length);
      participants.push(participant);
      app.spawn(() => work(app, participant, faults));
    },
    async finish({ store }) {
      const items = await store.list(PREFIX);
      for (const participant of participants) participant.checkStored(items);
    },
  };
}
