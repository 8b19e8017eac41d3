import type { RaftkvClient, TransactionContext } from '../../../../src/client/main.ts';
import { type Application, type Outcome, OwnError } from '../application.ts';
import type { Faults } from '../faults.ts';
import type { Stage, Workload } from '../stage.ts';
import { checkKeyHistory, type KeyCall } from './key-history.ts';

/**
 * Unawaited calls keep their order and take effect once, while other applications make the updates among them conflict.
 * Each application has its own bits in every shared number, so it can predict those bits of each result. It also has a
 * private key, for the calls that would destroy the bits of the others. Calls are aborted, functions throw or take
 * time, and sessions end while writes are in flight.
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
const BURST_INTERVAL_MS = 400;
/** More writes than a session may have in flight, so that a pipeline can fail while its end is still unsent. */
const BACKLOG_WRITES = 260;
/** Of the bursts. A backlog takes as long to simulate as many other bursts. */
const BACKLOG_SHARE = 0.08;

interface Arguments {
  readonly store: RaftkvClient;
  readonly key: string;
  readonly other: string;
  readonly n: number;
  /** `n` in the application's bits. */
  readonly amount: bigint;
  /** Applies `scramble` to the application's bits. */
  readonly change: (text: string | null) => string;
  readonly signal: AbortSignal | undefined;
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

/** What a function throws, with the value that it saw. */
class Refusal extends OwnError {
  readonly text: string | null;

  constructor(text: string | null) {
    super('changed its mind');
    this.text = text;
  }
}

function refuse(text: string | null): never {
  throw new Refusal(text);
}

/** Throws for some values. All applications' bits count, so a retry may decide differently. */
const validate = (text: string | null, n: number) =>
  (BigInt(text ?? 0) + BigInt(n)) % 3n === 0n ? refuse(text) : text;

const GET: Method = { call: ({ store, key, signal }) => store.get(key, { signal }) };
const INCR: Method = { call: ({ store, key, amount, signal }) => store.incr(key, amount, { signal }), effect: plus };
const UPDATE: Method = {
  call: ({ store, key, change, signal }) => store.update(key, change, { signal }),
  effect: scramble,
};
const UPDATE_OR_THROW: Method = {
  call: ({ store, key, change, n, signal }) => store.update(key, (text) => change(validate(text, n)), { signal }),
  effect: scramble,
};

const METHODS: Readonly<Record<string, Method>> = {
  get: GET,
  getItem: { call: async ({ store, key, signal }) => (await store.getItem(key, { signal }))?.value ?? null },
  getMany: {
    call: async ({ store, key, other, signal }) => (await store.getMany([other, key], { signal })).get(key) ?? null,
  },
  incr: INCR,
  add: { call: ({ store, key, signal }) => store.add(key, '0', { signal }).then(ignore) },
  touch: { call: ({ store, key, signal }) => store.touch(key, 1000, undefined, { signal }).then(ignore) },
  staleCas: { call: ({ store, key, signal }) => store.cas(key, '0', '1', { signal }).then(ignore) },
  updateThatThrows: { call: ({ store, key, signal }) => store.update(key, refuse, { signal }) },
  updateToSame: { call: ({ store, key, signal }) => store.update(key, (text) => text, { signal }) },
  updateFlags: {
    call: ({ store, key, change, n, signal }) => store.update(key, change, { flags: n, signal }),
    effect: scramble,
  },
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
  sumThenChangeOrThrow: {
    async transact(tx, { key, other, amount, change, n }) {
      tx.sum(other, amount);
      tx.set(key, change(validate(await tx.get(key), n)));
    },
    effect: scramble,
    otherEffect: plus,
  },
  set: {
    isPrivate: true,
    call: ({ store, key, amount, signal }) => store.set(key, `${amount}`, { signal }),
    effect: (_, n) => n,
  },
  delete: {
    isPrivate: true,
    call: ({ store, key, signal }) => store.delete(key, undefined, { signal }).then(ignore),
    effect: () => 0,
  },
  updateToNull: {
    isPrivate: true,
    call: ({ store, key, signal }) => store.update(key, () => null, { signal }),
    effect: () => 0,
  },
  largeSet: { exceedsQuota: true, call: ({ store, key, signal }) => store.set(key, `0${LARGE_PADDING}`, { signal }) },
  largeUpdate: {
    exceedsQuota: true,
    call: ({ store, key, change, signal }) => store.update(key, (text) => change(text) + LARGE_PADDING, { signal }),
  },
};

interface Step {
  readonly name: string;
  readonly method: Method;
  readonly args: Arguments;
  /** The place in the order. A transaction moves each time that its function returns. */
  readonly position: number;
  readonly outcome: Outcome<unknown>;
}

/** What a burst is made of. */
interface Mix {
  readonly methods: readonly (readonly [string, Method])[];
  readonly length: number;
  /** Whether `BACKLOG_WRITES` increments follow the calls. */
  readonly hasBacklog: boolean;
  /** The share of calls that have a signal. */
  readonly abortShare: number;
  /** The longest time that the function of an update or a transaction takes. */
  readonly functionMsMax: number;
  onFunctionRun(): void;
}

/** One application's calls, and the model of its bits. */
class Participant {
  /** The values that its bits may have in each key. Null once a write may take effect at any time. */
  readonly #fields = new Map<string, readonly number[] | null>();
  readonly #stage: Stage;
  readonly #app: Application;
  readonly #shift: bigint;
  /** Each is aborted while one of the next pipelines is in flight. */
  readonly #controllers = new Set<AbortController>();
  #isInBurst = false;

  constructor(stage: Stage, app: Application, index: number) {
    this.#stage = stage;
    this.#app = app;
    this.#shift = BigInt(FIELD_BITS * index);
    app.process.link.onRequest = (request) => {
      if (/^guard /m.test(request)) this.#abortSomeSoon();
    };
  }

  async burst(mix: Mix): Promise<void> {
    const app = this.#app;
    const { random, nowMs: startMs } = app;
    const prefix = `${PREFIX}${Math.floor(startMs / GENERATION_MS) % GENERATIONS}:`;
    const keys = ['a', 'a', 'b', app.name].map((name) => prefix + name);
    const calls: Promise<Step>[] = [];
    this.#isInBurst = true;
    while (calls.length < mix.length) {
      const [name, method] = random.pick(mix.methods);
      const key = method.isPrivate ? prefix + app.name : random.pick(keys);
      const other = random.pick(keys.filter((each) => each !== key));
      const signal = random.chance(mix.abortShare) ? this.#createSignal() : undefined;
      calls.push(this.#issue(name, method, this.#argumentsFor(mix, key, other, signal), mix.functionMsMax));
      // Only the next event loop iteration is sure to come after the promise of a transaction's function.
      if (method.transact || random.chance(0.1)) await app.sleep(random.pick([0, 0, 0, 0.3, 2]));
    }
    for (let left = mix.hasBacklog ? BACKLOG_WRITES : 0; left > 0; left--)
      calls.push(this.#issue('incr', INCR, this.#argumentsFor(mix, `${prefix}a`, `${prefix}b`)));
    await Promise.all(calls);
    for (const key of new Set(keys)) calls.push(this.#issue('get', GET, this.#argumentsFor(mix, key, key)));
    const steps = (await Promise.all(calls)).sort((one, other) => one.position - other.position);
    for (const key of new Set(keys)) {
      const fields = this.#fields.get(key);
      const history = steps.flatMap((step) => this.#callOn(key, step) ?? []);
      if (fields !== null) this.#fields.set(key, checkKeyHistory(app, key, fields ?? [0], history, startMs));
    }
    this.#controllers.clear();
    this.#isInBurst = false;
  }

  /** A call that has failed must not take effect later either. */
  checkStored(items: ReadonlyMap<string, { readonly value: Buffer }>): void {
    if (this.#isInBurst) return;
    for (const [key, fields] of this.#fields) {
      const stored = this.#fieldOf(items.get(key)?.value);
      if (fields === null) continue;
      this.#app.check('once', fields.includes(stored), () => `${key} ends as ${stored}, not ${fields.join(' or ')}`);
    }
  }

  /** Half of the aborts are aimed, because one at a random time rarely finds its call in flight in a pipeline. */
  #createSignal(): AbortSignal | undefined {
    if (this.#app.random.chance(0.5)) return this.#app.maybeSignal(1, 3 * this.#stage.cluster.roundTripMs);
    const controller = new AbortController();
    this.#controllers.add(controller);
    return controller.signal;
  }

  #abortSomeSoon(): void {
    const { random, process } = this.#app;
    for (const controller of this.#controllers) {
      if (!random.chance(0.7)) continue;
      this.#controllers.delete(controller);
      process.post(random.between(0, 0.5), () => controller.abort(new OwnError('aborted')), true);
    }
  }

  #argumentsFor(mix: Mix, key: string, other: string, signal?: AbortSignal): Arguments {
    const { random, store } = this.#app;
    const n = 1 + random.below(9);
    const change = (text: string | null) => {
      const field = this.#fieldOf(text);
      mix.onFunctionRun();
      this.#app.compute(random.skewed(0, mix.functionMsMax));
      return `${BigInt(text ?? 0) + (BigInt(scramble(field, n) - field) << this.#shift)}`;
    };
    return { store, key, other, n, amount: BigInt(n) << this.#shift, change, signal };
  }

  async #issue(name: string, method: Method, args: Arguments, functionMsMax = 0): Promise<Step> {
    const app = this.#app;
    const { world } = this.#stage;
    const { store, key, other, n, signal } = args;
    let position = world.nextTimestamp();
    const work = async (transaction: TransactionContext) => {
      const result = await method.transact?.(transaction, args);
      if (functionMsMax > 0) await app.sleep(app.random.skewed(0, functionMsMax));
      position = world.nextTimestamp();
      return result;
    };
    const start = () => method.call?.(args) ?? store.transact(work, { signal });
    const options = { mayFailWith: method.exceedsQuota ? ['QUOTA_EXCEEDED'] : [], signal: method.call && signal };
    const outcome = await app.call(`${name} ${key} ${n} (${other})`, start, options);
    return { name, method, args, position, outcome };
  }

  /** Returns null if the step has neither changed nor seen the key. */
  #callOn(key: string, { name, method, args, outcome }: Step): KeyCall<number> | null {
    const isMainKey = args.key === key;
    if (!isMainKey && (args.other !== key || method.otherEffect === undefined)) return null;
    const call = { name: `${name} ${args.n}`, isRead: name.startsWith('get'), isInDoubt: outcome.status === 'unknown' };
    if (outcome.status === 'failed') {
      // The error of an update's function is a result too: it must come from the value at the update's place.
      if (method.transact || !(outcome.error instanceof Refusal)) return null;
      const result = this.#fieldOf(outcome.error.text);
      return { ...call, name: `${call.name} threw`, result, model: (field) => [field, field] };
    }
    const effect = isMainKey ? method.effect : method.otherEffect;
    const hasResult = isMainKey && outcome.status === 'done' && outcome.result !== undefined;
    if (effect === undefined && !hasResult) return null;
    const model = (field: number) => {
      const next = effect?.(field, args.n) ?? field;
      return [next, hasResult ? next : undefined] as const;
    };
    return { ...call, result: hasResult ? this.#fieldOf(outcome.result) : undefined, model };
  }

  #fieldOf(value: unknown): number {
    return Number(BigInt.asUintN(FIELD_BITS, BigInt(`${value ?? 0}`) >> this.#shift));
  }
}

function chooseMethods(stage: Stage, hasQuota: boolean): Mix['methods'] {
  const { random } = stage;
  const others = Object.entries(METHODS).filter(([, { exceedsQuota }]) => exceedsQuota && hasQuota);
  const ordinary = Object.entries(METHODS).filter(([, { exceedsQuota }]) => !exceedsQuota);
  others.push(...stage.someOf(ordinary, random.pick([0.15, 0.4])));
  // These have paths of their own: a `get` can join the batch of an update, and a sent commit ignores its signal.
  others.push(...ordinary.filter(([name]) => ['get', 'sum'].includes(name) && random.chance(0.5)));
  const update = random.pick(Object.entries({ update: UPDATE, updateOrThrow: UPDATE_OR_THROW }));
  return [...others, ...others.slice(others.length / 2).map(() => update)];
}

export function sharedOrder(stage: Stage): Workload {
  const { cluster, random } = stage;
  const hasQuota = random.chance(0.3);
  const functionMsMax = random.pick([0, 0, 0, 1, 10]);
  const faultShare = random.pick([0, 0.15, 0.3]);
  const faultKinds = stage.someOf(['forgetConnections', 'resetConnections', 'evictSession', 'killNode'] as const);
  const participants: Participant[] = [];

  async function work(app: Application, participant: Participant, faults: Pick<Faults, 'aimAt'>): Promise<void> {
    // Calls at the same moment make the applications conflict.
    for (let left = 10; left > 0 && app.isWorking; left--) {
      for (const kind of faultKinds)
        if (random.chance(faultShare)) faults.aimAt(app, kind, random.between(0, cluster.roundTripMs / 2), 300);
      // A write follows each function, so that is when the end of a session leaves writes in doubt.
      let runsUntilEviction = random.chance(faultShare) ? 3 + random.below(4) : Infinity;
      await participant.burst({
        methods: chooseMethods(stage, hasQuota),
        length: 3 + random.below(18),
        hasBacklog: app.timeoutMs > 1_000 && random.chance(BACKLOG_SHARE),
        abortShare: random.pick([0, 0.2, 0.6]),
        functionMsMax,
        onFunctionRun() {
          if (--runsUntilEviction === 0) faults.aimAt(app, 'evictSessionUnnoticed', 0, 100);
        },
      });
      await app.sleep(BURST_INTERVAL_MS - (app.nowMs % BURST_INTERVAL_MS));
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
