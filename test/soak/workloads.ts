import { setTimeout as sleep } from 'node:timers/promises';
import type { Outcome } from './calls.ts';
import {
  checkCount,
  checkLinearizable,
  checkLockHolds,
  checkWrite,
  type HistoryLine,
  type LockHold,
  type Request,
} from './checks.ts';
import { type ItemClient, SMALL_QUOTA } from './deployment.ts';
import { eventually } from './patience.ts';
import type { Soak } from './soak.ts';

/**
 * Each workload runs in rounds. A round uses its own keys, checks them once its last call has returned, and deletes
 * them, so neither the store nor the checks grow. The next round starts on time, even if a frozen client holds up the
 * previous one.
 */

type Status = Outcome<unknown>['status'];

interface Round {
  readonly number: number;
  /** Runs `step` for all clients concurrently, once per `periodMs` on average, until the round ends. */
  repeat<Client>(clients: readonly Client[], periodMs: number, step: (client: Client) => Promise<void>): Promise<void>;
}

type Workload = (round: Round) => Promise<void>;

const ROUND_MS = 10_000;
/** Bounds the memory while the cluster is unavailable. */
const OPEN_ROUNDS_MAX = 12;
/** How long written keys are kept before they are checked, so that they live through a fault. */
const LEDGER_AGE_MS = 40_000;
const LEDGER_VALUE_BYTES = 600;
/** Fills a log segment every few minutes, so that each third of a long run sees disk use rise and fall. */
const DOCUMENT_BYTES = 20_000;
const SESSION_MS = 120_000;
const ACCOUNTS = Array.from({ length: 8 }, (_, i) => `app:bank:account:${i}`);

export async function runWorkloads(soak: Soak): Promise<void> {
  const workloads = Object.entries({ registers, ledger, documents, bank, rateLimits, sessions, locks, jobs, guards });
  await Promise.all(workloads.map(([name, create]) => runRounds(soak, name, create(soak))));
  await collectCounts(soak);
}

async function collectCounts({ deployment, journal }: Soak): Promise<void> {
  for (const client of deployment.plainClients) {
    const outcome = await client.call('takeCounts');
    if (outcome.status === 'ok') for (const [what, by] of outcome.result) journal.count(what, by);
  }
}

async function runRounds(soak: Soak, name: string, workload: Workload): Promise<void> {
  const open = new Set<Promise<void>>();
  for (let number = 1; !soak.signal.aborted; number++) {
    let isOver = false;
    const repeat: Round['repeat'] = async (clients, periodMs, step) => {
      const loops = clients.map(async (client) => {
        while (!isOver) {
          await Promise.all([step(client), sleep(soak.random.between(0, 2 * periodMs))]);
        }
      });
      await Promise.all(loops);
    };
    const round = soak.attempt(`round ${number} of ${name}`, () => workload({ number, repeat }));
    open.add(round);
    void round.then(() => open.delete(round));
    await soak.pause(ROUND_MS);
    isOver = true;
    if (open.size >= OPEN_ROUNDS_MAX) await Promise.race(open);
  }
  await Promise.all(open);
}

/** All kinds of clients work on the same two registers and one counter. This is the exported history. */
function registers(soak: Soak): Workload {
  const { random, journal, deployment } = soak;
  const microseconds = () => Math.round(journal.seconds() * 1e6);
  let values = 0;
  return async ({ number, repeat }) => {
    const prefix = `shared:items:${number}:`;
    const [counter, keys] = [`${prefix}counter`, [`${prefix}a`, `${prefix}b`]];
    const history: HistoryLine[] = [];
    const lastRead = new Map<string, { value: string; version: string }>();

    async function send(client: ItemClient, request: Request, version = ''): Promise<boolean> {
      const { op, key, value = '' } = request;
      const call = microseconds();
      const outcome = await soak.observe(client.call(op, key, value, version));
      const line = { client: client.name, ...request, call, return: microseconds(), status: outcome.status };
      if (outcome.status !== 'ok') history.push(line);
      else if (typeof outcome.result !== 'object' || outcome.result === null)
        history.push({ ...line, result: outcome.result });
      else {
        history.push({ ...line, result: outcome.result.value });
        lastRead.set(key, outcome.result);
      }
      return outcome.status === 'ok';
    }
    const insist = (request: Request) =>
      eventually(`${request.op} ${request.key}`, () => send(random.pick(deployment.itemClients), request));

    await insist({ op: 'add', key: counter, value: '0' });
    await repeat([...deployment.itemClients, ...deployment.plainClients], 120, async (client) => {
      const op = random.pick([
        'get',
        'get',
        'get',
        'get',
        'set',
        'set',
        'add',
        'cas',
        'delete',
        'incr',
        'incr',
      ] as const);
      const key = op === 'incr' ? counter : random.pick(op === 'get' ? [counter, ...keys, ...keys] : keys);
      const read = lastRead.get(key);
      const value = `v${++values}`;
      if (op === 'set' || op === 'add') await send(client, { op, key, value });
      else if (op !== 'cas') await send(client, { op, key });
      else if (read !== undefined) await send(client, { op, key, value, expected: read.value }, read.version);
    });
    for (const key of [...keys, counter]) await insist({ op: 'get', key });

    journal.append(
      'history.jsonl',
      history.map((line) => JSON.stringify(line)),
    );
    const increments = history.filter(({ op }) => op === 'incr').map(({ status }) => status);
    soak.report(checkCount(counter, increments, Number(history.at(-1)?.result)));
    for (const key of [...keys, counter]) {
      const lines = history.filter((line) => line.key === key);
      const verdict = checkLinearizable(lines);
      if (verdict === 'undecided') journal.note(`the checker gave up on ${key}`);
      else soak.report(verdict);
      journal.count(
        `operations ${verdict === 'undecided' ? 'left undecided' : 'checked for linearizability'}`,
        lines.length,
      );
    }
    await soak.remove(prefix);
  };
}

/** Every key is written once, and must still be there much later. */
function ledger(soak: Soak): Workload {
  return async ({ number, repeat }) => {
    const prefix = `shared:ledger:${number}:`;
    const valueOfKey = (key: string) => key.padEnd(LEDGER_VALUE_BYTES, '.');
    const statuses = new Map<string, Status>();
    let keys = 0;
    await repeat(soak.deployment.itemClients, 300, async (client) => {
      const key = `${prefix}${client.name}:${++keys}`;
      statuses.set(key, (await soak.observe(client.call('set', key, valueOfKey(key)))).status);
    });
    await soak.pause(LEDGER_AGE_MS);
    const stored = await soak.read(prefix);
    for (const [key, status] of statuses) soak.report(checkWrite(key, status, valueOfKey(key), stored.get(key)));
    soak.journal.count('writes read back', statuses.size);
    await soak.remove(prefix);
  };
}

/** Each application writes a large value, has any application read it back, and deletes it. */
function documents(soak: Soak): Workload {
  const { applications } = soak.deployment;
  let versions = 0;
  return async ({ number, repeat }) => {
    const prefix = `app:documents:${number}:`;
    await repeat(applications, 1000, async (application) => {
      const [key, value] = [`${prefix}${++versions}`, `version ${versions}`.padEnd(DOCUMENT_BYTES, '.')];
      const { status } = await soak.observe(application.call('set', key, value));
      const read = await soak.observe(soak.random.pick(applications).call('get', key));
      if (read.status === 'ok') soak.report(checkWrite(key, status, value, read.result?.value));
      await soak.observe(application.call('delete', key));
    });
    await soak.remove(prefix);
  };
}

async function checkTally(soak: Soak, key: string, statuses: readonly Status[]): Promise<void> {
  soak.report(checkCount(key, statuses, Number((await soak.read(key)).get(key) ?? 0)));
  await soak.remove(key);
}

/** Transactions move money between accounts. Every snapshot and every mirror must be balanced and up to date. */
function bank(soak: Soak): Workload {
  const { random, journal, deployment } = soak;
  const sequenceKey = 'app:bank:transfers';
  let acknowledged = 0;
  return async ({ number, repeat }) => {
    const tallyKey = `app:transfers:${number}:count`;
    const statuses: Status[] = [];
    const transfers = repeat(deployment.applications, 600, async (application) => {
      const from = random.pick(ACCOUNTS);
      const to = random.pick(ACCOUNTS.filter((account) => account !== from));
      const outcome = await soak.observe(application.call('transfer', from, to, 1 + random.below(100), tallyKey));
      statuses.push(outcome.status);
      if (outcome.status === 'ok') acknowledged = Math.max(acknowledged, outcome.result);
    });
    const audits = repeat(deployment.applications, 400, async (application) => {
      const [least, isMirror] = [acknowledged, random.chance(0.5)];
      const outcome = await soak.observe(
        isMirror ? application.call('readMirror') : application.call('readMany', [sequenceKey, ...ACCOUNTS]),
      );
      if (outcome.status !== 'ok') return;
      const { result } = outcome;
      const seen = `${isMirror ? 'the mirror' : 'getMany'} of ${application.name} has ${JSON.stringify(result)}`;
      const total = ACCOUNTS.reduce((sum, account) => sum + Number(result[account] ?? 0), 0);
      if (total !== 0) journal.anomaly('broken transaction', `${seen}, which adds up to ${total} instead of 0`);
      if (Number(result[sequenceKey] ?? 0) < least) journal.anomaly('stale read', `${seen} after transfer ${least}`);
      journal.count(isMirror ? 'mirrors audited' : 'snapshots audited');
    });
    await Promise.all([transfers, audits]);
    await checkTally(soak, tallyKey, statuses);
    journal.count('transfers counted', statuses.length);
  };
}

/** One visitor's hits are counted exactly. The others never return, and their counters expire. */
function rateLimits(soak: Soak): Workload {
  let strangers = 0;
  return async ({ number, repeat }) => {
    const visitor = `visitor-${number}-a`;
    const statuses: Status[] = [];
    await repeat(soak.deployment.applications, 600, async (application) => {
      statuses.push((await soak.observe(application.call('hit', 'long', visitor))).status);
      const first = await soak.observe(application.call('hit', 'short', `stranger-${++strangers}`));
      if (first.status === 'ok' && first.result !== 1)
        soak.journal.anomaly('duplicate write', `the first hit of a visitor was counted as ${first.result}`);
    });
    await checkTally(soak, `app:limit:${visitor}`, statuses);
    soak.journal.count('rate limit hits counted', statuses.length);
  };
}

/** Each request of a user goes to another application, which must see the previous request's change or logout. */
function sessions(soak: Soak): Workload {
  const { random, journal } = soak;
  const anyApplication = () => random.pick(soak.deployment.applications);
  let users = 0;

  async function visit(id: string): Promise<void> {
    const startMs = Date.now();
    if ((await soak.observe(anyApplication().call('logIn', id, SESSION_MS))).status !== 'ok') return;
    const view = async (expected: number | null, next: number | null) => {
      await sleep(random.between(0, 500));
      const outcome = await soak.observe(anyApplication().call('viewPage', id, next));
      const mayHaveExpired = Date.now() - startMs > SESSION_MS / 2;
      if (outcome.status !== 'ok' || mayHaveExpired) return false;
      journal.count('session reads checked');
      if (outcome.result === expected) return true;
      journal.anomaly('wrong value', `session ${id} is at step ${outcome.result} instead of ${expected}`);
      return false;
    };
    let step = 0;
    for (let page = 0; page < 8; page++) {
      const next = random.chance(0.25) ? step + 1 : null;
      if (!(await view(step, next))) return;
      step = next ?? step;
    }
    // The other sessions expire.
    if (random.chance(0.5) && (await soak.observe(anyApplication().call('logOut', id))).status === 'ok')
      await view(null, null);
  }
  return ({ repeat }) => repeat([1, 2, 3], 200, () => visit(`user-${++users}`));
}

/** All clients compete for one lock, those without the library with an `add` that waits. */
function locks(soak: Soak): Workload {
  /** Includes the previous rounds' last holds, because rounds overlap. */
  const recent: LockHold[] = [];
  const holdsKept = 200;
  return ({ repeat }) =>
    repeat(soak.deployment.itemClients, 400, async (client) => {
      const outcome = await soak.observe(client.call('holdLock', 'shared:lock'), { isTimed: false });
      if (outcome.status !== 'ok' || outcome.result === null) return;
      if (recent.push(outcome.result) > holdsKept) recent.shift();
      const finding = checkLockHolds(recent);
      soak.report(finding);
      if (finding !== null) recent.length = 0;
      soak.journal.count(outcome.result.wasLost ? 'locks reported lost' : 'lock holds checked');
      if (soak.deployment.plainClients.includes(client)) soak.journal.count(`locks taken over ${client.name}`);
    });
}

/** Each job increments its own counter, which must reach 1 and stay there. */
function jobs(soak: Soak): Workload {
  return async ({ number, repeat }) => {
    const prefix = `app:done:${number}:`;
    const statuses = new Map<string, Status>();
    let keys = 0;
    await repeat(soak.deployment.applications, 1200, async (application) => {
      const job = { key: `${prefix}${++keys}`, failsOnce: soak.random.chance(0.1) };
      statuses.set(job.key, (await soak.observe(application.call('enqueue', job))).status);
    });
    await eventually('the jobs to leave the queue', async () => {
      return ![...(await soak.read('jobs:')).values()].some((job) => job.includes(prefix));
    });
    const done = await soak.read(prefix);
    for (const [key, status] of statuses) soak.report(checkCount(key, [status], Number(done.get(key) ?? 0)));
    soak.journal.count('jobs counted', statuses.size);
    await soak.remove(prefix);
  };
}

/** Permissions and quotas must hold through restarts and reloads. */
function guards(soak: Soak): Workload {
  const refusals = [
    { key: 'catalog:forbidden', value: 'x', code: 'ACCESS_REFUSED' },
    { key: `${SMALL_QUOTA.prefix}large`, value: 'x'.repeat(2 * SMALL_QUOTA.bytesMax), code: 'QUOTA_EXCEEDED' },
  ];
  return ({ repeat }) =>
    repeat(refusals, 1000, async ({ key, value, code }) => {
      const outcome = await soak.random.pick(soak.deployment.applications).call('set', key, value);
      if (outcome.status === 'ok') soak.journal.anomaly('limit not enforced', `${key} was stored instead of ${code}`);
      else if (outcome.code === code) soak.journal.count('forbidden writes rejected');
      else await soak.observe(Promise.resolve(outcome), { isTimed: false });
    });
}
