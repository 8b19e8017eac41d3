/**
 * What docs/guides/counters.md promises of `charge` beyond its trials: on a real cluster, at a quota, and for reused
 * ids.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { charge, connect, type RaftkvClient, runOnce, type TransactionContext } from '../../src/library/main.ts';
import { ApplicationMachine } from '../support/application-machine.ts';
import { startCluster, until } from '../support/cluster.ts';
import { hasPython, PYTHON_TLS } from '../support/python.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';
import { credentialsOf } from '../support/users.ts';
import { CHARGERS, nullIfOutOfBounds } from './trials/charges.ts';
import { newTrialContext, ROOT } from './trials/trial.ts';

const HOUR = { ttlSeconds: 3600 };
const LEADERS_KILLED = 3;
const LANGUAGES = ['node', 'shell', ...(hasPython ? (['python'] as const) : [])] as const;

it.runIf(hasPython)('Node.js, Python and the shell charge each request once, while leaders are killed', async () => {
  const cluster = await startCluster({ secure: true, httpOrigins: [] });
  onTestFinished(() => cluster.stop());
  const [ca, cert, key] = ['ca.crt', 'client.crt', 'client.key'].map((name) =>
    readFileSync(join(cluster.folder, 'certs', name)),
  );
  const store = connect({ nodes: cluster.addresses, tls: { ca, cert, key }, user: USER, password: PASSWORD });
  onTestFinished(() => store.close());
  const machine = new ApplicationMachine(cluster);
  for (const name of ['charge.sh', 'charge.py', 'raftkv.py'])
    machine.write(name, readFileSync(join(ROOT, 'examples', name), 'utf8'));
  machine.write(
    'main.py',
    `import sys, raftkv, charge${PYTHON_TLS.replaceAll('certs/', '../certs/')}
nodes = ${JSON.stringify(cluster.nodes.map(({ httpPort }) => `127.0.0.1:${httpPort}`))}
store = raftkv.Store(nodes, tls=tls, user='${USER}', password='${PASSWORD}')
print(charge.charge(store, 'account', int(sys.argv[1]), id=sys.argv[2], ttl=3600))`,
  );
  /** Each returns whether the charge is paid, or undefined if that is unknown. */
  const languages: ((amount: number, id: string) => Promise<boolean | undefined>)[] = [
    (amount, id) =>
      charge(store, 'account', amount, { id, ...HOUR })
        .catch(nullIfOutOfBounds)
        .then(
          (balance: bigint | null) => balance !== null,
          () => undefined,
        ),
    (amount, id) =>
      machine
        .run(`python3 -B main.py ${amount} ${id}`)
        .then(([code, text]) => (code === 0 ? text !== 'None\n' : undefined)),
    (amount, id) =>
      machine.run(`./charge.sh account ${amount} ${id} 3600`).then(([code]) => [true, false][Number(code)]),
  ];

  const totals = { toppedUp: 0, charged: 0, requests: 0, refusals: 0 };
  let isKilling = true;
  const request = async (number: number) => {
    const topUp = () =>
      runOnce(store, { scope: 'ada', id: number, ...HOUR }, ({ sum }: TransactionContext) =>
        sum('account', 10, { min: 0 }),
      );
    await Promise.all(
      [1, 2].map(() =>
        until('a top-up', () =>
          topUp().then(
            () => true,
            () => undefined,
          ),
        ),
      ),
    );
    totals.toppedUp += 10;
    // Every pair of languages gets its turn, and the amounts exceed the top-ups.
    const amount = 5 + ((number * 7) % 30);
    const pair = [languages[number % 3], languages[Math.floor(number / 3) % 3]];
    const answers = await Promise.all(
      pair.map((charge) => until('a charge', async () => charge?.(amount, `${number}`))),
    );
    if (answers.includes(true)) totals.charged += amount;
    else totals.refusals++;
  };
  const callers = [1, 2].map(async () => {
    while (isKilling || totals.requests < 18) await request(totals.requests++);
  });
  try {
    for (let killed = 0; killed < LEADERS_KILLED; killed++) {
      const { requests } = totals;
      await until('more requests', async () => totals.requests >= requests + 4 || undefined);
      const leader = await cluster.leader();
      await cluster.kill(leader);
      await cluster.leader(leader);
      await cluster.start(leader);
    }
  } finally {
    isKilling = false;
    await Promise.all(callers);
  }
  expect(Math.min(totals.charged, totals.refusals)).toBeGreaterThan(0);
  expect(await store.get('account')).toBe(`${totals.toppedUp - totals.charged}`);
});

it('charges on a busy account run their transaction once', async () => {
  const { store, newClient } = await newTrialContext();
  await store.set('account', '100');
  const run = vi.fn();
  const charges = Array.from({ length: 40 }, (_, id) => {
    const client = newClient();
    const transact: RaftkvClient['transact'] = (work) => client.transact((transaction) => run() ?? work(transaction));
    return charge({ ...client, transact }, 'account', 1, { id, ...HOUR });
  });
  await Promise.all(charges);
  expect({ runs: run.mock.calls.length, balance: await store.get('account') }).toEqual({ runs: 40, balance: '60' });
});

it.for(LANGUAGES)(
  "at the markers' quota, a new charge in %s changes nothing, and repetitions and top-ups work",
  async (language) => {
    const markerBytes = 242;
    const credentials = credentialsOf({ anonymous: { write: [''] } }, true, { 'charged:': 2 * markerBytes });
    const context = await newTrialContext({ credentials });
    const charge = (id: string) => CHARGERS[language](context, { account: 'account', amount: 10, id });
    await context.store.set('account', '100');
    expect([await charge('a'), await charge('b')]).toEqual([90n, 80n]);
    await expect(charge('c')).rejects.toThrow('quota exceeded');
    await context.store.incr('account', 5);
    expect(await charge('a')).toBe(85n);
  },
);

describe.for(LANGUAGES)('a charge in %s', (language) => {
  async function openAccount() {
    const context = await newTrialContext();
    await context.store.set('account', '100');
    const take = (amount: number, id = 'order', isUuid = false) =>
      CHARGERS[language](context, { account: 'account', amount, id, isUuid });
    return { ...context, take };
  }

  it.for([
    [0, 30],
    [30, 0],
    [30, 3],
    [30, 300],
  ] as const)('of %i refuses its id for %i, and changes nothing', async ([first, second]) => {
    const { store, take } = await openAccount();
    const balance = await take(first);
    const before = await store.list('');
    await expect(take(second)).rejects.toMatchObject({ reason: 'ID_REUSED' });
    expect([...(await store.list(''))].map(([key, { value }]) => [key, value])).toEqual(
      [...before].map(([key, { value }]) => [key, value]),
    );
    expect(await take(first)).toBe(balance);
  });

  it('recognizes a marker whose amount has leading zeros', async () => {
    const { store, run, take } = await openAccount();
    await run(join(ROOT, 'examples/charge.sh'), ['account', '030', 'order', '60']);
    expect([...(await store.list('charged:')).values()].map(({ value }) => `${value}`)).toEqual(['030']);
    expect(await take(30)).toBe(70n);
    await expect(take(24)).rejects.toMatchObject({ reason: 'ID_REUSED' });
  });

  it('recognizes a marker whose amount was a float', async () => {
    const { store, take } = await openAccount();
    await take(30);
    for await (const marker of store.keys('charged:')) await store.set(marker, '30.0');
    expect(await take(30)).toBe(70n);
  });

  it('takes a UUID and its text for the same id', async () => {
    const { store, take } = await openAccount();
    const id = '0b6e7c1e-52a4-4d0f-9c3b-7f1d2a8e5c44';
    expect(await take(30, id, true)).toBe(70n);
    expect(await charge(store, 'account', 30, { id, ...HOUR })).toBe(70n);
    await expect(take(31, id, true)).rejects.toMatchObject({ reason: 'ID_REUSED' });
  });
});
