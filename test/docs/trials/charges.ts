/** Calls `charge` in each of its languages. Too low a balance is null, and any other failure rejects. */
import { join } from 'node:path';
import { charge, type RaftkvClient, RaftkvError } from '../../../src/library/main.ts';
import { ROOT, type TrialContext } from './trial.ts';

export interface Charge {
  readonly account: string;
  readonly amount: number | bigint;
  readonly id: string | bigint;
  readonly ttlSeconds?: number;
  readonly prefix?: string;
  /** Python gets the id as a `UUID`. The other languages have only text. */
  readonly isUuid?: boolean;
}

type Charger = (context: TrialContext, charge: Charge, store?: RaftkvClient) => Promise<bigint | null>;

export function nullIfOutOfBounds(error: unknown): null {
  if (error instanceof RaftkvError && error.reason === 'OUT_OF_BOUNDS') return null;
  throw error;
}

/** The exit code of charge.sh for `ID_REUSED`, which the Python program here uses too. */
const ID_REUSED_EXIT_CODE = 3;

const PYTHON_PROGRAM = `
import sys, raftkv, uuid
from charge import charge
raftkv.NODE_TIMEOUT_SECONDS = 120
node, account, amount, id, ttl, prefix, is_uuid = sys.argv[1:]
store = raftkv.Store([node], timeout=120)
try:
    print(charge(store, account, int(amount), id=uuid.UUID(id) if is_uuid else id, ttl=int(ttl), prefix=prefix))
except raftkv.RaftkvError as error:
    if error.reason != 'ID_REUSED': raise
    print(error, file=sys.stderr)
    sys.exit(${ID_REUSED_EXIT_CODE})`;

const failureOf = (code: number, stderr: string) =>
  Object.assign(new Error(stderr), code === ID_REUSED_EXIT_CODE && { reason: 'ID_REUSED' });

export const CHARGERS = {
  node: ({ newClient }, { account, amount, id, ttlSeconds = 60, prefix }, store = newClient({ keyPrefix: prefix })) =>
    charge(store, account, amount, { id, ttlSeconds }).catch(nullIfOutOfBounds),
  async python({ run, port }, { account, amount, id, ttlSeconds = 60, prefix = '', isUuid }) {
    const request = [account, `${amount}`, `${id}`, `${ttlSeconds}`, prefix, isUuid ? 'yes' : ''];
    const args = ['-Bc', PYTHON_PROGRAM, `127.0.0.1:${port}`, ...request];
    const { code, stdout, stderr } = await run('python3', args, { PYTHONPATH: join(ROOT, 'examples') });
    if (code !== 0) throw failureOf(code, stderr);
    return stdout === 'None\n' ? null : BigInt(stdout);
  },
  async shell({ run }, { account, amount, id, ttlSeconds = 60, prefix }) {
    const args = [account, `${amount}`, `${id}`, `${ttlSeconds}`];
    const { code, stdout, stderr } = await run(join(ROOT, 'examples/charge.sh'), args, { KEY_PREFIX: prefix });
    if (code > 1) throw failureOf(code, stderr);
    return code === 1 ? null : BigInt(stdout);
  },
} satisfies Record<string, Charger>;
