/** Calls the recipe `charge` in each of its languages. A refusal is null, and any other failure rejects. */
import { join } from 'node:path';
import type { RaftkvClient } from '../../../src/library/main.ts';
import { ROOT, type TrialContext } from './trial.ts';

export const recipes = await import(join(ROOT, 'examples/recipes.js'));

export interface Charge {
  readonly account: string;
  readonly amount: number | bigint;
  readonly id: string | bigint;
  readonly ttlSeconds?: number;
  readonly prefix?: string;
}

type Charger = (context: TrialContext, charge: Charge, store?: RaftkvClient) => Promise<bigint | null>;

const PYTHON_PROGRAM = `
import sys, raftkv
from charge import charge
raftkv.NODE_TIMEOUT_SECONDS = 120
node, account, amount, id, ttl, prefix = sys.argv[1:]
store = raftkv.Store([node], timeout=120)
print(charge(store, account, int(amount), id=id, ttl=int(ttl), prefix=prefix))`;

export const CHARGERS = {
  node: ({ newClient }, { account, amount, id, ttlSeconds = 60, prefix }, store = newClient({ keyPrefix: prefix })) =>
    recipes.charge(store, account, amount, { id, ttlSeconds }),
  async python({ run, port }, { account, amount, id, ttlSeconds = 60, prefix = '' }) {
    const args = ['-Bc', PYTHON_PROGRAM, `127.0.0.1:${port}`, account, `${amount}`, `${id}`, `${ttlSeconds}`, prefix];
    const { code, stdout, stderr } = await run('python3', args, { PYTHONPATH: join(ROOT, 'examples') });
    if (code !== 0) throw new Error(stderr);
    return stdout === 'None\n' ? null : BigInt(stdout);
  },
  async shell({ run }, { account, amount, id, ttlSeconds = 60, prefix }) {
    const args = [account, `${amount}`, `${id}`, `${ttlSeconds}`];
    const { code, stdout, stderr } = await run(join(ROOT, 'examples/charge.sh'), args, { KEY_PREFIX: prefix });
    if (code > 1) throw new Error(stderr);
    return code === 1 ? null : BigInt(stdout);
  },
} satisfies Record<string, Charger>;
