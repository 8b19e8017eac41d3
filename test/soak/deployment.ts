import { randomBytes } from 'node:crypto';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { bundleProgram } from '../support/bundle.ts';
import { type Cluster, createCluster, untilAllVote, untilHighestLevel } from '../support/cluster.ts';
import { installTarball } from '../support/install-tarball.ts';
import { runCommand } from '../support/node-process.ts';
import type { ApplicationHandlers } from './application.ts';
import type { ClientSettings, CommonHandlers, ItemHandlers } from './calls.ts';
import { handOutCertificates, passwordFile, readPassword, readTls, replaceSecret } from './credentials.ts';
import type { Journal } from './journal.ts';
import type { LockHandlers } from './locks.ts';
import { PATIENCE_SECONDS, startWaiting } from './patience.ts';
import { leakFlags, openFaultyRelay, type Plant } from './plants.ts';
import { Program } from './processes.ts';

/**
 * The system under test: the packed and installed package, with TLS, passwords, permissions, quotas and the archiver.
 *
 * ```
 *  app-1, app-2, app-3 ──┐    ┌─ node-1 ─┐
 *  memcached, http ──────┼──▶ ├─ node-2 ─┼─ relay for partitions and delays
 *  archiver, commands ───┘    └─ node-3 ─┘  (node-3 and node-4 replace each other)
 * ```
 */

type Library = typeof import('../../src/library/main.ts');
type User = 'ops' | 'deploy' | 'app' | 'plain';
export type Deployment = Awaited<ReturnType<typeof deploy>>;
export type ItemClient = Program<CommonHandlers & ItemHandlers & LockHandlers>;

export const NEVER_RESTARTED = ['node-1', 'archiver', 'app-1'];
export const SMALL_QUOTA = { prefix: 'app:small:', bytesMax: 1024 };

const ROOT = resolve(import.meta.dirname, '../..');
const MIB = 1024 * 1024;
/** Commands that replay the archive take longer as the run goes on. */
const COMMAND_MS_MAX = 1800_000;
const COMMAND_RETRY_MS = 10_000;

const SETTINGS = {
  permissionsFile: 'permissions.json',
  archive: { dir: 'archive' },
  requestTimeoutMs: 10_000,
  // Lower than the default, so that this light load causes snapshots and compaction about once per minute.
  snapshotLogBytes: 4 * MIB,
};

const PERMISSIONS = {
  users: {
    ops: { write: [''], admin: 'full' },
    deploy: { write: ['catalog:'] },
    app: { write: ['app:', 'shared:', 'jobs:', 'job-locks:'], read: ['catalog:'] },
    plain: { write: ['shared:'] },
  },
  quotas: {
    'app:': { bytesMax: 64 * MIB },
    'shared:': { bytesMax: 64 * MIB },
    'jobs:': { bytesMax: 8 * MIB },
    [SMALL_QUOTA.prefix]: { bytesMax: SMALL_QUOTA.bytesMax },
  },
};

/** Creates a project with the package and the client programs, and returns the package's directory. */
async function install(project: string): Promise<string> {
  mkdirSync(project);
  const installed = await installTarball(project);
  symlinkSync(join(ROOT, 'node_modules/express-session'), join(project, 'node_modules/express-session'));
  for (const name of ['application', 'plain-clients'])
    await bundleProgram(join(import.meta.dirname, `${name}.ts`), join(project, `${name}.js`));
  return installed;
}

/** Manages `authFile`, and the file from which each user's clients read their password. */
function createPasswords(folder: string) {
  const generate = () => randomBytes(16).toString('hex');
  const accepted = new Map<User, string[]>();
  const passwords = {
    generate,
    accept(user: User, ...list: string[]) {
      accepted.set(user, list);
      const lines = [...accepted].flatMap(([name, own]) => own.map((password) => `${name}:${password}\n`));
      replaceSecret(join(folder, 'passwords'), lines.join(''));
    },
    handOut: (user: User, password: string) => replaceSecret(passwordFile(folder, user), password),
  };
  for (const user of ['ops', 'deploy', 'app', 'plain'] as const) {
    const password = generate();
    passwords.accept(user, password);
    passwords.handOut(user, password);
  }
  return passwords;
}

async function createClients(project: string, cluster: Cluster, journal: Journal, plant: Plant | null, seed: number) {
  const { folder } = cluster;
  const nodes = [1, 2, 3, 4].map(cluster.node).map(({ clientPort, httpPort = 0 }) => ({ clientPort, httpPort }));
  const argv = (file: string, settings: Partial<ClientSettings>) => [
    join(project, file),
    JSON.stringify({ folder, nodes, touchAfter: 0, seed, ...settings } satisfies ClientSettings),
  ];
  // Applications are not told about node 4, so they have to discover it.
  const applications = [1, 0, 60].map((touchAfter, i) => {
    const args = argv('application.js', { nodes: nodes.slice(0, 3), touchAfter, holdsEphemeralKeys: i === 0 });
    return new Program<ApplicationHandlers>(`app-${i + 1}`, args, journal);
  });
  const relayedPort = plant === 'forgotten-request-id' ? 'httpPort' : 'clientPort';
  const relayed = await Promise.all(
    nodes.map(async (node) => ({ ...node, [relayedPort]: await openFaultyRelay(plant, folder, node[relayedPort]) })),
  );
  const plainClients = ['memcached', 'http'].map(
    (name): ItemClient => new Program(name, [...argv('plain-clients.js', { nodes: relayed }), name], journal),
  );
  return { applications, plainClients };
}

async function startNodes(cluster: Cluster): Promise<void> {
  try {
    await Promise.all(cluster.nodes.map(({ id }) => cluster.start(id)));
    await untilAllVote(cluster);
    await untilHighestLevel(cluster);
  } catch (error) {
    throw new Error(`the cluster did not start\n${cluster.log()}`, { cause: error });
  }
}

/** Installs and starts everything under `work`. */
export async function deploy(work: string, journal: Journal, plant: Plant | null, seed: number) {
  const project = join(work, 'project');
  const installed = await install(project);
  const bin = join(installed, 'bin/raftkv.js');
  const cluster = await createCluster({
    ...{ spares: 1, secure: true, partitionable: true, httpOrigins: [], settings: SETTINGS },
    program: () => bin,
    nodeFlags: (id) => (plant === 'leak' && id === 1 ? leakFlags(work) : []),
  });
  const { folder, operatorFile } = cluster;
  writeFileSync(join(folder, 'permissions.json'), JSON.stringify(PERMISSIONS));
  const passwords = createPasswords(folder);
  await startNodes(cluster);

  const library = (await import(pathToFileURL(join(installed, 'dist/library.js')).href)) as Library;
  const connectAs = (user: User) =>
    library.connect({
      nodes: cluster.addresses,
      user,
      timeoutMs: PATIENCE_SECONDS * 1000,
      password: () => readPassword(folder, user),
      tls: () => readTls(folder),
    });

  /** Runs the installed `raftkv`, and returns its output. Like an operator, it tries again after a failure. */
  async function raftkv(args: readonly string[], config = operatorFile): Promise<string> {
    let isOverdue: (() => boolean) | undefined;
    for (;;) {
      const { code, stdout, stderr } = await runCommand([...args, '--config', config], [], bin, COMMAND_MS_MAX);
      const summary = `raftkv ${args.join(' ')} exited with ${code}`;
      journal.append('logs/commands.log', [`${new Date().toISOString()} ${summary}`, stdout + stderr]);
      if (code === 0) return stdout;
      isOverdue ??= startWaiting();
      if (isOverdue()) throw new Error(`${summary}: ${stderr}${stdout}`);
      journal.note(`${summary}, and is run again: ${stderr}${stdout}`);
      await sleep(COMMAND_RETRY_MS);
    }
  }

  await raftkv(['certs', '--missing', '--out', join(folder, 'certs')]);
  handOutCertificates(folder);
  const archiver = new Program('archiver', [bin, 'archive', 'run', '--config', operatorFile], journal);
  const { applications, plainClients } = await createClients(project, cluster, journal, plant, seed);
  const itemClients = [...applications, ...plainClients] as ItemClient[];
  for (const program of [archiver, ...itemClients]) program.start();
  return {
    ...{ bin, cluster, passwords, connectAs, raftkv, archiver, applications, plainClients, itemClients },
    archive: join(folder, 'archive'),
    /** The checks read and clean up through this client. */
    operator: connectAs('ops'),
  };
}
