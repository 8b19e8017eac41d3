/** What docs/guides/counters.md promises of `charge` beyond its trials: on a real cluster, and at a quota. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { connect, type RaftkvClient, type TransactionContext } from '../../src/library/main.ts';
import { ApplicationMachine } from '../support/application-machine.ts';
import { startCluster, until } from '../support/cluster.ts';
import { hasPython, PYTHON_TLS } from '../support/python.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';
import { credentialsOf } from '../support/users.ts';
import { CHARGERS, recipes } from './trials/charges.ts';
import { newTrialContext, ROOT } from './trials/trial.ts';

const HOUR = { ttlSeconds: 3600 };
const LEADERS_KILLED = 3;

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
      recipes.charge(store, 'account', amount, { id, ...HOUR }).then(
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
      recipes.runOnce(store, 'ada', `${number}`, HOUR, ({ sum }: TransactionContext) => sum('account', 10, { min: 0 }));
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
    return recipes.charge({ ...client, transact }, 'account', 1, { id, ...HOUR });
  });
  await Promise.all(charges);
  expect({ runs: run.mock.calls.length, balance: await store.get('account') }).toEqual({ runs: 40, balance: '60' });
});

it.for(['node', 'shell', ...(hasPython ? (['python'] as const) : [])] as const)(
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
