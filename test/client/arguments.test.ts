import { inspect } from 'node:util';
import { describe, expect, it, onTestFinished } from 'vitest';
import { sessionStore } from '../../src/adapters/session.ts';
import raftkvDriver from '../../src/adapters/unstorage.ts';
import type {
  ClientOptions,
  FollowOptions,
  IterateOptions,
  ListOptions,
  TransactionOptions,
  UpdateOptions,
  WriteOptions,
} from '../../src/client/api.ts';
import type { LockOptions } from '../../src/coordination/lock.ts';
import type { WaitOptions } from '../../src/coordination/main.ts';
import * as library from '../../src/library/main.ts';
import type { ClusterOptions, NodeOptions } from '../../src/library/types.ts';
import { serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';

/**
 * Valid arguments of a function, and invalid ones for each position. The types are derived from the function, so
 * neither a new function nor a new argument can be forgotten.
 */
interface Arguments<Parameters extends readonly unknown[]> {
  readonly right: Required<Parameters>;
  readonly wrong: { readonly [Place in keyof Parameters]-?: readonly unknown[] };
}
type ArgumentsOf<Functions> = {
  readonly [Name in keyof Functions as Functions[Name] extends (...args: never) => unknown ? Name : never]: Arguments<
    Functions[Name] extends (...args: infer Parameters) => unknown ? Parameters : never
  >;
};

/**
 * Generates invalid options: a non-object, an unknown name, and each given value combined with the `required` options.
 */
function options<Options>(
  values: { readonly [Name in keyof Required<Options>]: readonly unknown[] },
  required: Partial<Options> = {},
): unknown[] {
  const entries = Object.entries<readonly unknown[]>(values);
  return [
    60,
    'x',
    null,
    [],
    { ...required, unknown: 1 },
    ...entries.flatMap(([name, wrong]) => wrong.map((value) => ({ ...required, [name]: value }))),
  ];
}

/** Listings, reads and deletes accept any text, because other clients may have stored it. */
const LISTED = ['', 'x'.repeat(251), '\ud800', 5, 5n, null, undefined, {}, Symbol('a')];
const KEYS = ['a b', 'a\r\nflush_all', ...LISTED];
/** The empty string is a valid prefix of all keys. */
const PREFIXES = LISTED.slice(1);
const VALUES = [5, 5n, null, undefined, {}, ['a'], Promise.resolve('x'), Symbol('a')];
const SECONDS = [0, -1, 0.5, '60', null, Number.NaN, Number.POSITIVE_INFINITY];
const UNIQUES = ['', '0', 'x', '5 noreply', 5, null, Promise.resolve('1'), Buffer.from('1')];
const SIGNALS = [null, 5, {}];
const CONDITIONS = [...UNIQUES, ...options<library.ConditionalOptions>({ unique: UNIQUES, signal: SIGNALS })];
const WRITE = options<WriteOptions & library.CallOptions>({
  signal: SIGNALS,
  ttlSeconds: SECONDS,
  flags: [-1, 2 ** 32, 0.5, '7', null],
});
const SET = [...WRITE, { keepTtl: 1 }, { keepTtl: null }, { keepTtl: true, ttlSeconds: 5 }];
const UPDATE = options<UpdateOptions>({
  signal: SIGNALS,
  ttlSeconds: SECONDS.filter((seconds) => seconds !== 0),
  flags: [-1, '7'],
});
const WAIT = [
  undefined,
  {},
  { ttl: 10 },
  ...options<WaitOptions>({ ttlSeconds: SECONDS, signal: SIGNALS, value: [5, 'x'.repeat(1025)] }, { ttlSeconds: 1 }),
];
const AFTER = LISTED.filter((key) => key !== undefined);
const ITERATE = { after: AFTER, reverse: ['true', 1, null], signal: SIGNALS };
const LIST = options<ListOptions>({ ...ITERATE, limit: [0, -1, 0.5, '5', null] });
const FOLLOW = options<FollowOptions>({ signal: [null, 5, {}], exact: ['a', null] });
const FUNCTIONS = [undefined, null, 5, {}];
const EVENTS = ['connected', undefined, 5];
const signal = AbortSignal.abort();
const work = async () => {};

const CALLS: ArgumentsOf<library.RaftkvClient> = {
  get: { right: ['a', {}], wrong: [LISTED, []] },
  getJson: { right: ['a', {}], wrong: [LISTED, []] },
  getItem: { right: ['a', {}], wrong: [LISTED, []] },
  getMany: { right: [['a'], {}], wrong: [['abc', 5, null, undefined, {}, ...LISTED.map((key) => ['b', key])], []] },
  set: { right: ['a', 'x', {}], wrong: [KEYS, VALUES, SET] },
  setJson: {
    right: ['a', {}, {}],
    wrong: [KEYS, [undefined, work, Symbol('a'), Promise.resolve(1), new Map([[1, 2]])], SET],
  },
  add: { right: ['a', 'x', {}], wrong: [KEYS, VALUES, [...WRITE, { keepTtl: true }]] },
  cas: { right: ['a', 'x', '1', {}], wrong: [KEYS, VALUES, [undefined, {}, ...UNIQUES], SET] },
  delete: { right: ['a', '1', {}], wrong: [LISTED, CONDITIONS, [{ unique: '2' }]] },
  incr: {
    right: ['a', 1, {}],
    wrong: [
      KEYS,
      [0.5, '5', null, 2n ** 64n, Number.NaN, {}],
      options<Pick<WriteOptions, 'ttlSeconds'>>({ ttlSeconds: SECONDS }),
    ],
  },
  touch: { right: ['a', 1, '1', {}], wrong: [KEYS, SECONDS, CONDITIONS, [{ unique: '2' }]] },
  list: { right: ['a', {}], wrong: [PREFIXES, LIST] },
  listJson: { right: ['a', {}], wrong: [PREFIXES, LIST] },
  entries: { right: ['a', {}], wrong: [PREFIXES, options<IterateOptions>(ITERATE)] },
  keys: { right: ['a', {}], wrong: [PREFIXES, options<IterateOptions>(ITERATE)] },
  deleteAll: { right: ['a'], wrong: [LISTED] },
  follow: { right: ['a', {}], wrong: [PREFIXES, FOLLOW] },
  followJson: { right: ['a', {}], wrong: [PREFIXES, FOLLOW] },
  transact: {
    right: [work, {}],
    wrong: [[undefined, null, 5, {}], options<TransactionOptions>({ signal: [null, 5, {}] })],
  },
  update: { right: ['a', () => 'x', {}], wrong: [KEYS, [undefined, null, 5, {}, () => 5, () => undefined], UPDATE] },
  updateJson: { right: ['a', () => 1, {}], wrong: [KEYS, [...FUNCTIONS, () => Symbol(), () => undefined], UPDATE] },
  watch: {
    right: [work, signal],
    wrong: [
      [undefined, null, 5, {}],
      [undefined, null, 5, {}],
    ],
  },
  on: { right: ['error', work], wrong: [EVENTS, FUNCTIONS] },
  off: { right: ['error', work], wrong: [EVENTS, FUNCTIONS] },
  once: { right: ['error', work], wrong: [EVENTS, FUNCTIONS] },
  removeListener: { right: ['error', work], wrong: [EVENTS, FUNCTIONS] },
  // It never fails.
  close: { right: [{}], wrong: [[]] },
  [Symbol.asyncDispose]: { right: [], wrong: [] },
  [Symbol.dispose]: { right: [], wrong: [] },
};

const functionsFor = (client: library.RaftkvClient): ArgumentsOf<typeof library> => {
  const clients = [undefined, null, 5, {}, '127.0.0.1'];
  const request = { id: 'a', ttlSeconds: 1 };
  const wrongRequest = {
    id: [undefined, null, '', '\ud800', {}, ['a'], true, 0.5, 2 ** 53, Number.NaN, Promise.resolve('a')],
    ttlSeconds: [undefined, ...SECONDS],
    signal: [5, null, {}],
  };
  return {
    connect: {
      right: [{ nodes: ['127.0.0.1'] }],
      wrong: [
        [
          undefined,
          {},
          ...options<ClientOptions>(
            {
              nodes: ['127.0.0.1', 5, null, [], [5], ['a:b:c'], ['a:0'], ['a b']],
              keyPrefix: [5, null, 'a b', 'a\n', '\ud800', 'x'.repeat(250)],
              user: [5, null],
              password: [5, null],
              tls: [true, 'x', null, { cert: 'x' }, { ca: 5 }],
              timeoutMs: [0, -1, '5', Number.NaN, null],
              nodeTimeoutMs: [0, -1, '5', Number.NaN, null],
            },
            { nodes: ['127.0.0.1'] },
          ),
        ],
      ],
    },
    tryLock: { right: [client, 'a', { ttlSeconds: 1 }], wrong: [clients, KEYS, WAIT] },
    parseJson: { right: ['1'], wrong: [[undefined, null, 5, {}]] },
    stringifyJson: { right: [1], wrong: [[undefined, work, Promise.resolve(1), new Map([[1, 2]])]] },
    keyPart: { right: ['a'], wrong: [[undefined, null, {}, ['a'], Number.NaN]] },
    lock: { right: [client, 'a', { ttlSeconds: 1 }], wrong: [clients, KEYS, WAIT] },
    lead: {
      right: [client, 'a', { ttlSeconds: 1 }, work],
      wrong: [clients, KEYS, WAIT, FUNCTIONS],
    },
    currentLeader: { right: [client, 'a', {}], wrong: [clients, LISTED, []] },
    hold: {
      right: [client, 'a', 'x', { ttlSeconds: 1 }],
      wrong: [clients, KEYS, VALUES, [undefined, {}, ...options<LockOptions>({ ttlSeconds: SECONDS })]],
    },
    counter: { right: [client, 'a'], wrong: [clients, KEYS] },
    runOnce: {
      right: [client, { scope: 'a', ...request }, work],
      wrong: [
        clients,
        [
          undefined,
          request,
          ...options<library.RunOnceOptions>(
            { ...wrongRequest, scope: [null, {}, Number.NaN], fingerprint: [5, null, {}] },
            { scope: 'a', ...request },
          ),
        ],
        FUNCTIONS,
      ],
    },
    charge: {
      right: [client, 'a', 0, request],
      wrong: [
        clients,
        KEYS,
        [undefined, -1, -1n, 0.5, '1', Number.NaN, 2 ** 53, 2n ** 64n],
        [undefined, {}, ...options<library.RequestOptions>(wrongRequest, request)],
      ],
    },
    runEveryPeriod: {
      right: [client, 'a', { periodMs: 1, signal: AbortSignal.abort() }, work],
      wrong: [
        clients,
        [undefined, null, {}, Number.NaN],
        [
          undefined,
          {},
          ...options<library.PeriodOptions>(
            { periodMs: [0, -1, 0.5, '5', 5n, Infinity], ttlSeconds: SECONDS, signal: [5, {}], onError: [5, null] },
            { periodMs: 1 },
          ),
        ],
        FUNCTIONS,
      ],
    },
    startNode: {
      right: [{ id: 1, config: '/missing' }],
      wrong: [
        [
          undefined,
          {},
          { id: 1 },
          ...options<NodeOptions>({
            id: ['1', null],
            config: [5, null],
            join: [1, 'no', null],
            logger: [true, null],
            signal: [5, null, {}],
          }),
        ],
      ],
    },
    startCluster: {
      right: [{}],
      wrong: [options<ClusterOptions>({ nodes: [0, 8, 1.5, '3', null], settings: [5, null, { unknown: 1 }] })],
    },
  };
};

/** Calls the functions with each invalid argument, and returns the error codes. */
async function codesOf(functions: object, all: Readonly<Record<string, Arguments<readonly unknown[]>>>) {
  const codes: Record<string, unknown> = {};
  for (const [name, { right, wrong }] of Object.entries(all)) {
    for (const [place, values] of wrong.entries()) {
      for (const value of values) {
        const given = right.map((argument, i) => (i === place ? value : argument));
        const call = async () => {
          const result = Reflect.get(functions, name).apply(functions, given);
          // An iterator validates its arguments when it starts.
          return result?.next?.() ?? result;
        };
        const outcome = await call().then(
          () => 'accepted',
          (error: unknown) => (error instanceof library.RaftkvError ? error.code : error),
        );
        codes[`${name}, argument ${place + 1}: ${inspect(value)}`] = outcome;
      }
    }
  }
  return codes;
}

describe('invalid arguments', () => {
  it('are rejected by every function before anything is sent', async () => {
    const replica = new FakeReplica();
    replica.proposals = [];
    const { port } = await serveStore({}, replica);
    const client = library.connect({ nodes: [`127.0.0.1:${port}`] });
    onTestFinished(() => client.close());
    // A counter validates its key only when it is used.
    const counter = (...args: Parameters<typeof library.counter>) => library.counter(...args).add();
    const functions = { ...library, counter };
    const codes = { ...(await codesOf(client, CALLS)), ...(await codesOf(functions, functionsFor(client))) };
    expect(Object.keys(codes).length).toBeGreaterThan(300);
    const accepted = Object.entries(codes).filter(
      ([, code]) => code !== 'REQUEST_INVALID' && code !== 'CONFIG_INVALID',
    );
    expect(accepted).toEqual([]);
    expect(replica.proposals).toEqual([]);
  });

  it('get a suggestion if a name was misspelled', async () => {
    const client = library.connect({ nodes: ['127.0.0.1'] });
    const misspelled = { ttlSecond: 60 } as unknown as WaitOptions;
    await expect(library.tryLock(client, 'a', misspelled)).rejects.toThrow('did you mean ttlSeconds?');
    await expect(client.set('a', 'x', 60 as never)).rejects.toThrow(
      'options must be an object such as { ttlSeconds: … }, not 60',
    );
  });
});

// The type checker runs with `exactOptionalPropertyTypes`.
it('accepts undefined for optional settings', async () => {
  const none = undefined;
  const { port } = await serveStore();
  const store = library.connect({
    nodes: [`127.0.0.1:${port}`],
    user: none,
    password: none,
    tls: none,
    timeoutMs: none,
  });
  onTestFinished(() => store.close());
  await store.set('a', '1', { ttlSeconds: none, flags: none, keepTtl: none });
  await store.transact(async (transaction) => transaction.sum('a', 1, { ttlSeconds: none }), { signal: none });
  expect((await store.list('a', { after: none, limit: none })).get('a')?.value.toString()).toBe('2');
  await (await library.lock(store, 'job', { ttlSeconds: 10, signal: none })).release();
  expect(
    await raftkvDriver({ base: 'unstorage', client: store, url: none, password: none, ttl: none }).getKeys('', {}),
  ).toEqual([]);
  expect(await sessionStore(store, { ttl: none, prefix: none }).length()).toBe(0);
});
