import { X509Certificate } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { connect, type MemcachedClient } from '../support/memcached-client.ts';
import { throttle } from '../support/slowness.ts';
import { textLogin } from '../support/users.ts';
import { handOutCertificates, readPassword, readTls } from './credentials.ts';
import { NEVER_RESTARTED } from './deployment.ts';
import { undoMistakes } from './mistakes.ts';
import { eventually } from './patience.ts';
import type { Soak } from './soak.ts';

/** Injects one fault at a time, heals it, and waits until every node and every client works again. */

/** Longer than the request timeout, the client's timeout and the locks' TTL, and well within the soak's patience. */
const FAULT_MS_MAX = 20_000;
/** Added to a slow node's fault, because leadership and clients move only if a slowdown lasts. */
const SLOW_EXTRA_MS = 10_000;
/** From another zone to another continent. */
const ROUND_TRIPS_MS = [20, 100, 300];
/** How long clients get to finish a login with the old password. */
const PASSWORD_OVERLAP_MS = 2000;
/** Node 1 is never restarted, and nodes 3 and 4 replace each other. */
const [FIRST_REPLACEABLE, SECOND_REPLACEABLE] = [3, 4];

interface Stage {
  readonly soak: Soak;
  members: readonly number[];
  /** The nodes that must start with `--join`. */
  readonly joined: Set<number>;
  /** The nodes that a fault has stopped. Any other member that is down has crashed. */
  readonly stopped: Set<number>;
  /** Waits for as long as a fault lasts. */
  hold(): Promise<void>;
}

/** Resolves with a description once the fault is over. */
type Fault = (stage: Stage) => Promise<string>;

const FAULTS: Readonly<Record<string, Fault>> = {
  'kill a node': (stage) => stopNodes(stage, 'SIGKILL', 1),
  'restart a node': (stage) => stopNodes(stage, 'SIGTERM', 1),
  'kill a majority': (stage) => stopNodes(stage, 'SIGKILL', 2),
  'freeze a node': freezeNode,
  'partition the network': partition,
  'delay peer links': delayPeerLinks,
  'throttle a node': throttleNode,
  'kill an application': killApplication,
  'freeze an application': freezeApplication,
  'replace a member': replaceMember,
  'renew certificates': renewCertificates,
  'rotate passwords': rotatePasswords,
  'undo a mistake': ({ soak }) => undoMistakes(soak),
};

/** Goes through all faults in a random order, again and again. `pauseMs` is the mean time between two of them. */
export async function runFaults(soak: Soak, pauseMs: number): Promise<void> {
  const { random, journal } = soak;
  const hold = () => soak.pause(random.between(1000, Math.min(FAULT_MS_MAX, 3000 + 2 * pauseMs)));
  const stage: Stage = { soak, members: [1, 2, 3], joined: new Set(), stopped: new Set(), hold };
  const remaining: [string, Fault][] = [];
  for (;;) {
    await soak.attempt('recovery', () => recover(stage));
    await soak.pause(random.between(0.5, 1.5) * pauseMs);
    if (soak.signal.aborted) return soak.attempt('recovery', () => recover(stage));
    if (remaining.length === 0) remaining.push(...Object.entries(FAULTS));
    for (const [kind, fault] of remaining.splice(random.below(remaining.length), 1)) {
      const fromSeconds = Number(journal.seconds().toFixed(3));
      let detail = 'failed';
      await soak.attempt(kind, async () => {
        detail = await fault(stage);
      });
      journal.add({ type: 'fault', kind, detail, fromSeconds });
      journal.print(`${kind}: ${detail} (${(journal.seconds() - fromSeconds).toFixed(1)} s)`);
    }
  }
}

async function recover({ soak, members, joined, stopped }: Stage): Promise<void> {
  const { cluster, itemClients, archiver } = soak.deployment;
  const down = members.filter((id) => !cluster.isRunning(id));
  for (const id of down)
    if (!stopped.has(id)) soak.journal.anomaly('unexpected exit', `node ${id} ended with ${await cluster.ended(id)}`);
  stopped.clear();
  await Promise.all(down.map((id) => cluster.start(id, joined.has(id))));
  for (const program of [archiver, ...itemClients]) if (program.pid === undefined) program.start();
  await onEveryNode(soak, members, 'to accept a write', async (client) => {
    await client.request(textLogin('ops', readPassword(cluster.folder, 'ops')));
    return (await client.set('probe', '')) === 'STORED';
  });
  for (const client of itemClients)
    await eventually(
      `${client.name} to write`,
      async () => (await client.call('set', 'shared:probe', '')).status === 'ok',
    );
}

/** Waits until `holds` is true on a new connection to each of these nodes. */
async function onEveryNode(
  { deployment: { cluster } }: Soak,
  ids: readonly number[],
  what: string,
  holds: (client: MemcachedClient) => Promise<boolean>,
): Promise<void> {
  for (const id of ids) {
    await eventually(`node ${id} ${what}`, async () => {
      const client = await connect(cluster.node(id).clientPort, undefined, readTls(cluster.folder));
      return holds(client).finally(() => client.destroy());
    });
  }
}

/** Prefers the leader, whose failure is the more interesting one. */
async function chooseNode({ soak }: Stage, candidates: readonly number[]) {
  const leader = await eventually('a leader', () => soak.deployment.cluster.leader());
  const id = candidates.includes(leader) && soak.random.chance(0.6) ? leader : soak.random.pick(candidates);
  return { id, name: `node ${id}${id === leader ? ', the leader' : ''}` };
}

async function stopNodes(stage: Stage, signal: NodeJS.Signals, count: 1 | 2): Promise<string> {
  const candidates = stage.members.filter((id) => !NEVER_RESTARTED.includes(`node-${id}`));
  const one = await chooseNode(stage, candidates);
  const ids = count === 1 ? [one.id] : candidates;
  for (const id of ids) stage.stopped.add(id);
  await Promise.all(ids.map((id) => stage.soak.deployment.cluster.kill(id, signal)));
  await stage.hold();
  return count === 1 ? one.name : `nodes ${ids.join(' and ')}`;
}

async function freezeNode(stage: Stage): Promise<string> {
  const { cluster } = stage.soak.deployment;
  const { id, name } = await chooseNode(stage, stage.members);
  cluster.pause(id);
  await stage.hold();
  cluster.resume(id);
  return name;
}

async function partition(stage: Stage): Promise<string> {
  const { cluster } = stage.soak.deployment;
  const { id, name } = await chooseNode(stage, stage.members);
  const client = await connect(cluster.node(id).clientPort, undefined, readTls(cluster.folder));
  await client.request(textLogin('ops', readPassword(cluster.folder, 'ops')));
  cluster.isolate(id);
  let reply = '';
  void client.set('probe', '').then(
    (text) => {
      reply = text;
    },
    () => {},
  );
  await stage.hold();
  if (reply === 'STORED') stage.soak.journal.anomaly('write without a majority', `${name} accepted it in a partition`);
  cluster.reunite();
  client.destroy();
  return name;
}

async function delayPeerLinks(stage: Stage): Promise<string> {
  const { cluster } = stage.soak.deployment;
  const { id, name } = await chooseNode(stage, stage.members);
  const roundTripMs = stage.soak.random.pick(ROUND_TRIPS_MS);
  cluster.delay(id, roundTripMs);
  await stage.soak.pause(SLOW_EXTRA_MS);
  await stage.hold();
  cluster.delay(id, 0);
  return `${name}, with a round trip of ${roundTripMs} ms`;
}

async function throttleNode(stage: Stage): Promise<string> {
  const { id, name } = await chooseNode(stage, stage.members);
  const release = throttle(stage.soak.deployment.cluster, id);
  await stage.soak.pause(SLOW_EXTRA_MS);
  await stage.hold();
  release();
  return name;
}

async function killApplication({ soak, hold }: Stage): Promise<string> {
  const application = soak.random.pick(
    soak.deployment.applications.filter(({ name }) => !NEVER_RESTARTED.includes(name)),
  );
  await application.kill();
  await hold();
  return application.name;
}

async function freezeApplication({ soak, hold }: Stage): Promise<string> {
  const application = soak.random.pick(soak.deployment.applications);
  application.signal('SIGSTOP');
  await hold();
  application.signal('SIGCONT');
  return application.name;
}

async function replaceMember(stage: Stage): Promise<string> {
  const { cluster, raftkv } = stage.soak.deployment;
  const [old, fresh] = stage.members.includes(FIRST_REPLACEABLE)
    ? [FIRST_REPLACEABLE, SECOND_REPLACEABLE]
    : [SECOND_REPLACEABLE, FIRST_REPLACEABLE];
  if (!cluster.isRunning(fresh)) await cluster.start(fresh, true);
  stage.joined.add(fresh);
  await raftkv(['member', 'replace', `${old}`, `${fresh}`]);
  stage.members = stage.members.map((id) => (id === old ? fresh : id));
  await eventually(`the removed node ${old} to exit`, async () => !cluster.isRunning(old));
  rmSync(cluster.directory(old), { recursive: true });
  return `node ${old} with node ${fresh}`;
}

async function renewCertificates({ soak, members }: Stage): Promise<string> {
  const { cluster, raftkv } = soak.deployment;
  const served = async (client: MemcachedClient) => (client.socket as TLSSocket).getPeerCertificate().fingerprint256;
  await raftkv(['certs', '--renew', '--out', join(cluster.folder, 'certs')]);
  handOutCertificates(cluster.folder);
  for (const id of members) {
    const { fingerprint256 } = new X509Certificate(readTls(cluster.folder, `node-${id}`).cert);
    await onEveryNode(soak, [id], 'to reload', async (client) => (await served(client)) === fingerprint256);
  }
  return 'all nodes serve the new ones';
}

async function rotatePasswords({ soak, members }: Stage): Promise<string> {
  const { cluster, passwords } = soak.deployment;
  const users = (['app', 'plain'] as const).map((user) => {
    return { user, old: readPassword(cluster.folder, user), fresh: passwords.generate() };
  });
  const untilLogin = (user: string, password: string, reply: string) =>
    onEveryNode(soak, members, `to answer a login of ${user} with ${reply}`, async (client) => {
      return (await client.request(textLogin(user, password))).startsWith(reply);
    });
  for (const { user, old, fresh } of users) passwords.accept(user, old, fresh);
  for (const { user, fresh } of users) await untilLogin(user, fresh, 'STORED');
  for (const { user, fresh } of users) passwords.handOut(user, fresh);
  await sleep(PASSWORD_OVERLAP_MS);
  soak.revocationSteps++;
  try {
    for (const { user, fresh } of users) passwords.accept(user, fresh);
    for (const { user, old } of users) await untilLogin(user, old, 'CLIENT_ERROR');
  } finally {
    soak.revocationSteps++;
  }
  return 'all nodes reject the old ones';
}
