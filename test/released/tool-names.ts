import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { onTestFinished } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';
import type { SlowLogBody } from '../../src/server/admin/diagnostics.ts';
import { createCluster, until } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { converse } from '../support/text-client.ts';
import { namesInJson } from './json-names.ts';
import type { Facts, Names } from './names.ts';
import { namesInMetrics, Session } from './session.ts';
import { Shell } from './shell-names.ts';

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');
const USERS = {
  ops: { write: [''], flush: true, admin: 'full' },
  shop: { write: ['shop:'], read: ['config:'], connectionsMax: 100 },
};
const QUOTAS = { 'shop:drafts:': { bytesMax: 1 } };
const PASSWORD = 'secret';
/** Longer than the shortest stall that a node reports. */
const STALL_MS = 400;

/**
 * Returns what operators see of permissions, archives, undo, exports, diagnostics and shell scripts, on one node with
 * logins. Must be called inside a test, which stops the processes when it ends.
 */
export async function namesOfTools(): Promise<Names> {
  const block = await reservePorts(1);
  onTestFinished(() => block.release());
  const [metricsPort = 0] = block.ports;
  const session = await startSession(metricsPort);
  await usePermissions(session);
  await useQuotas(session);
  await useArchive(session, metricsPort);
  await useUndo(session);
  await useExports(session);
  await sampleTraffic(session);
  await useSlowLog(session);
  const shell = new Shell(session, 'shop', PASSWORD);
  await useDetailedExitCodes(shell);
  await runUnderLock(session, shell);
  await runOnChanges(shell);
  await showAuthors(session);
  await Promise.all([shell.run('cli get shop:a', ' and no node'), shell.run('lock shop:lock -- true', ' and no node')]);
  return session.names;
}

async function startSession(metricsPort: number): Promise<Session> {
  const archive = { dir: 'archive', metricsPort, metricsListenHost: '127.0.0.1' };
  const settings = { authFile: 'users.txt', permissionsFile: 'permissions.json', archive };
  const cluster = await createCluster({ nodes: 1, settings });
  onTestFinished(() => cluster.stop());
  writeFileSync(join(cluster.folder, settings.authFile), `ops:${PASSWORD}\nshop:${PASSWORD}\n`, { mode: 0o600 });
  writeFileSync(join(cluster.folder, settings.permissionsFile), JSON.stringify({ users: USERS, quotas: QUOTAS }));
  await cluster.start(1);
  await cluster.serving(1);
  const session = new Session(cluster, { authorization: `Basic ${btoa(`ops:${PASSWORD}`)}` });
  await until('the level to rise', async () => (await send(session, 'ops', 'begin')) === 'OK' || undefined);
  return session;
}

/** Logs in on a new connection, and returns the replies to the requests. */
async function send({ cluster }: Session, user: keyof typeof USERS, ...requests: string[]): Promise<string> {
  const login = `${user} ${PASSWORD}`;
  const lines = [`set login 0 0 ${login.length}`, login, ...requests, ''];
  return (await converse(cluster.node(1).clientPort, lines.join('\r\n'))).replace(/^STORED\r\n/, '').trimEnd();
}

async function usePermissions(session: Session): Promise<void> {
  await session.run('permissions check --json');
  await session.run('permissions check shop --json');
  await session.run('permissions check shop config:a --json');
  await session.exitCode('permissions check nobody');
  const replies: Record<string, string[]> = {};
  for (const request of ['get config:a', 'get other', 'delete config:a', 'delete shop:a', 'list *', 'flush_all']) {
    // The text after the colon is an explanation for people.
    replies[request] = (await send(session, 'shop', request)).split(':', 1);
  }
  session.names['text protocol with permissionsFile'] = replies;
  await session.get('/status', 1, ' with permissionsFile', (name) => name.startsWith('access'));
}

async function useQuotas(session: Session): Promise<void> {
  const reply = await send(session, 'shop', 'set shop:drafts:1 0 0 1\r\n1');
  session.names['text protocol with quotas'] = { set: reply.split(':', 1) };
  await session.exitCode('cli set shop:drafts:1 1');
  const metrics = Object.entries(namesInMetrics(await (await session.fetch('/metrics', 1)).text()));
  session.names['GET /metrics with quotas'] = Object.fromEntries(
    metrics.filter(([name]) => /^raftkv_(quota|user)_/.test(name)),
  );
}

async function useArchive(session: Session, metricsPort: number): Promise<void> {
  const { cluster } = session;
  const args = [BIN, 'archive', 'run', '--config', cluster.operatorFile];
  const archiver = spawn(process.execPath, args, { stdio: 'ignore' });
  const exit = once(archiver, 'exit');
  onTestFinished(async () => {
    archiver.kill('SIGKILL');
    await exit;
  });
  await send(session, 'ops', 'set shop:flushed 0 0 1\r\n1', 'flush_all');
  await send(session, 'ops', 'set shop:a 1 86400 1\r\n1', 'set shop:b 0 0 1\r\n1', 'ms /w== 1 b\r\n\xff');
  await send(session, 'shop', 'incr shop:a 1', 'delete shop:b', 'set shop:c 0 0 1\r\n1', 'set shop:d 0 0 1\r\n1');
  // A conflict for the undo of the writes of `shop`.
  await send(session, 'ops', 'set shop:d 0 0 1\r\n2');
  await until('the archive', async () => (await cluster.command('archive', 'status')).code === 0 || undefined);
  await session.run('archive status --json');
  await session.run('archive status --quick --json');
  await session.run('archive verify --json');
  await session.run('archive verify --offline --json');
  await session.run('snapshot save --at latest <backup>', { '<backup>': join(cluster.folder, 'backup') });
  const metrics = await fetch(`http://127.0.0.1:${metricsPort}/metrics`);
  session.names['GET /metrics of the archiver'] = namesInMetrics(await metrics.text());
  await session.get('/log?from=1', 1);
  await session.get('/log?from=nonsense', 1);
  await session.get('/snapshot/stored', 1, ' without a snapshot');
  const line = await until('the audit line', async () => cluster.lines().find((each) => /"audit":"flush/.test(each)));
  session.names['a flush in the log'] = namesInJson(JSON.parse(line));
}

async function useUndo(session: Session): Promise<void> {
  await session.run('changes --json');
  await session.run('changes --values --json');
  await session.run('undo --user shop --json');
  await session.run('undo --prefix shop: --user shop --split-transactions --json');
  await session.run('undo --user shop --apply --json');
  await session.exitCode('undo --user shop --prefix shop:d --apply');
  await session.exitCode('undo');
  await session.exitCode('export --at 2001-01-01T00:00:00Z');
}

async function useExports(session: Session): Promise<void> {
  const paths = { '<export>': join(session.cluster.folder, 'items.jsonl'), '<other>': session.cluster.operatorFile };
  await session.run('export');
  await session.run('export <export>', paths);
  await session.run('export <other>', paths);
  await send(session, 'ops', 'delete shop:b', 'incr shop:a 1');
  await session.run('import <export> --dry-run --json', paths);
  await session.run('import <export> --overwrite --json', paths);
  await session.run('import <other>', paths);
  await session.run('usage --json');
  await session.run('cli --json delete shop:d --prefix --yes');
}

/** On a busy machine, a sample may see no request at all, and is then repeated. */
async function sampleTraffic(session: Session): Promise<void> {
  const client = await session.cluster.connect(1);
  await client.set('login', `shop ${PASSWORD}`);
  const hasUser = (facts: Facts = {}) => Object.values(facts).flat().includes('says shop');
  const untilSeen = (subject: string, sample: () => Promise<void>) =>
    until(`traffic in ${subject}`, () => sample().then(() => hasUser(session.names[subject]) || undefined));
  const commands = ['usage --seconds 1 --json', 'slowlog --clients --json'];
  let isSampling = true;
  const writeMeanwhile = async () => {
    while (isSampling) await client.set('shop:hot', '1');
  };
  const sampleAll = async () => {
    await untilSeen('GET /clients', () => session.get('/clients', 1));
    for (const command of commands) await untilSeen(`raftkv ${command}`, () => session.run(command));
  };
  await Promise.all([writeMeanwhile(), sampleAll().finally(() => (isSampling = false))]);
}

/** Stalls the node during a write. Other requests may have been slow too, so only that write is recorded. */
async function useSlowLog(session: Session): Promise<void> {
  const { cluster } = session;
  const client = await cluster.connect(1);
  await client.set('login', `shop ${PASSWORD}`);
  const withStalledWrite = (body: SlowLogBody) => ({
    ...body,
    requests: body.requests.filter(({ key, cause }) => key === 'shop:slow' && cause === 'stall'),
  });
  const body = await until('a slow request', async () => {
    cluster.pause(1);
    await Promise.all([client.set('shop:slow', '1'), setTimeout(STALL_MS).then(() => cluster.resume(1))]);
    const found = withStalledWrite((await (await session.fetch('/slowlog', 1)).json()) as SlowLogBody);
    return found.requests.length > 0 && found.stalls.length > 0 ? found : undefined;
  });
  session.names['GET /slowlog'] = namesInJson(body);
  const { code, stdout } = await cluster.command('slowlog', '--json');
  session.names['raftkv slowlog --json'] = {
    'exit code': [`${code}`],
    ...namesInJson(withStalledWrite(JSON.parse(stdout))),
  };
}

async function useDetailedExitCodes(shell: Shell): Promise<void> {
  for (const command of ['get shop:a', 'get shop:none', 'get forbidden', 'nonsense']) await shell.run(`cli ${command}`);
  await shell.run('cli --json get forbidden');
}

async function runUnderLock(session: Session, shell: Shell): Promise<void> {
  for (const program of ['true', 'false', '/nothing', '/']) await shell.run(`lock shop:lock -- ${program}`);
  await shell.run('lock forbidden -- true');
  await shell.run('lock shop:lock');
  const holder = await shell.start('lock --ttl 3600 shop:lock', 'RAFTKV_LOCK_');
  await shell.run('lock --wait 0 shop:lock -- true', ' and a held lock');
  await shell.run('cli --json locks shop:');
  await send(session, 'ops', 'delete shop:lock');
  session.names['raftkv lock that loses its lock'] = { 'exit code': [await holder.exitCode] };
}

async function runOnChanges(shell: Shell): Promise<void> {
  await (await shell.start('cli follow shop:a', 'RAFTKV_FOLLOW_')).stop();
  await shell.run('cli follow --exact shop:a -- /nothing');
}

/** Stops the node. */
async function showAuthors(session: Session): Promise<void> {
  const { cluster } = session;
  await cluster.kill(1, 'SIGTERM');
  const { stdout } = await runCommandInProcess(['log', 'dump', cluster.directory(1), '--json']);
  const commands: { key?: string }[] = stdout
    .trimEnd()
    .split('\n')
    .flatMap((line) => JSON.parse(line).commands ?? []);
  session.names['a write in raftkv log dump --json'] = namesInJson(commands.find(({ key }) => key === 'shop:slow'));
}
