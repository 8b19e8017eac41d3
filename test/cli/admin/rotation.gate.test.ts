import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until } from '../../support/cluster.ts';
import { PASSWORD, USER } from '../../support/secure-cluster.ts';
import { HAS_TERMINAL, startInTerminal, startPiped } from '../../support/terminal.ts';

/**
 * The long-running commands, while their certificates and their password are replaced and the nodes restart. Dropping
 * the old CA makes the first certificates as useless as their expiry would, without depending on a clock.
 */

const BIN = resolve(import.meta.dirname, '../../../bin/raftkv.js');
const NODES = [1, 2, 3];

let cluster: Cluster;
/** The commands' own copy of the files, as on another machine. */
let machine: string;
showLogOfFailure(() => cluster);
beforeEach(async () => {
  cluster = await startCluster({ secure: true, quickElections: true });
  machine = join(cluster.folder, 'machine');
  mkdirSync(machine);
  symlinkSync(BIN, join(machine, 'raftkv'));
  cpSync(cluster.operatorFile, join(machine, 'operator.json'));
  // Commands check that a cluster on their own machine uses this data directory.
  symlinkSync(join(cluster.folder, 'data'), join(machine, 'data'));
  const options = { nodes: cluster.addresses, user: USER };
  writeFileSync(join(machine, 'options.json'), JSON.stringify(options));
  handOut(PASSWORD);
});
afterEach(() => cluster?.stop());

const path = (name: string) => join(machine, name);
const read = (name: string) => (existsSync(path(name)) ? readFileSync(path(name), 'utf8') : '');

function handOut(password: string): void {
  cpSync(join(cluster.folder, 'certs'), path('certs'), { recursive: true });
  writeFileSync(path('passwords'), `${USER}:${password}\n`, { mode: 0o600 });
  writeFileSync(path('password'), `${password}\n`);
  writeFileSync(path('ca.crt'), read('certs/ca.crt'));
  writeFileSync(path('client.pem'), read('certs/client.crt') + read('certs/client.key'));
}

const SOURCES: Record<string, () => NodeJS.ProcessEnv> = {
  'cluster.json': () => ({ RAFTKV_CONFIG: 'operator.json' }),
  'a credentials directory': () => ({ RAFTKV_CREDENTIALS: '.' }),
  'a URL': () => ({
    RAFTKV_URL: `raftkvs://${cluster.addresses.join()}`,
    RAFTKV_AUTH_FILE: 'passwords',
    RAFTKV_TLS_CA: 'certs/ca.crt',
    RAFTKV_TLS_CLIENT_CERT: 'certs/client.crt',
    RAFTKV_TLS_CLIENT_KEY: 'certs/client.key',
  }),
};

function start(source: string, command: string, launch = startPiped) {
  const env = { PATH: [machine, process.env['PATH']].join(delimiter), ...SOURCES[source]?.() };
  const program = launch(['sh', '-c', `exec raftkv ${command}`], { cwd: machine, env });
  onTestFinished(() => program.close());
  return program;
}

async function succeed(...args: string[]): Promise<void> {
  await until(args.join(' '), async () => (await cluster.command(...args)).code === 0 || undefined);
}

async function restartInTurn(): Promise<void> {
  for (const id of NODES) {
    await cluster.kill(id, 'SIGTERM');
    await cluster.start(id);
    await cluster.serving(id);
  }
}

/** Follows docs/guides/security.md. Restarting makes the nodes load each step. */
async function rotate(): Promise<void> {
  const certs = (option: string) => succeed('certs', '--out', join(cluster.folder, 'certs'), option);
  const accept = (...passwords: string[]) =>
    writeFileSync(join(cluster.folder, 'passwords'), passwords.map((each) => `${USER}:${each}\n`).join(''));
  await certs('--new-authority');
  accept(PASSWORD, 'rotated');
  handOut(PASSWORD);
  await restartInTurn();
  await certs('--renew');
  handOut('rotated');
  await certs('--drop-old-authority');
  accept('rotated');
  await restartInTurn();
}

/** Starts the commands that use the client port, and returns a function that checks that they all still work. */
async function startClientCommands(source: string, id: string) {
  const key = `setting-${id}`;
  await succeed('cli', 'set', key, 'before');
  const follower = start(source, `cli follow --exact ${key} -- sh -c 'cat > applied-${id}'`);
  const printer = start(source, `cli follow ${key}`);
  const script = start(source, 'cli');
  const work = `sh -c 'echo held; until [ -e done-${id} ]; do sleep 0.1; done'`;
  const holder = start(source, `lock --ttl 600 lock-${id} -- ${work}`);
  await holder.waitFor(/held/);
  const waiter = start(source, `lock lock-${id} -- echo taken`);
  script.type(`get ${key}\n`);
  await Promise.all([printer.waitFor(/before/), script.waitFor(/before/)]);
  await expect.poll(() => read(`applied-${id}`)).toBe('before');
  await expect
    .poll(async () => (await cluster.command('cli', 'locks', `lock-${id}`, '--json')).stdout)
    .toMatch(/"waiters":1/);
  return async () => {
    await succeed('cli', 'set', key, 'after');
    await expect.poll(() => read(`applied-${id}`), { message: follower.output() }).toBe('after');
    await printer.waitFor(/after/);
    script.type(`keys ${key}\nget ${key}\n`);
    await script.waitFor(new RegExp(`${key}\\nafter`));
    writeFileSync(path(`done-${id}`), '');
    await waiter.waitFor(/taken/);
    expect([await holder.exited(), await waiter.exited()]).toEqual([0, 0]);
  };
}

describe.runIf(process.platform === 'linux')('a command that keeps running', () => {
  it.each(Object.keys(SOURCES))('uses the new certificates and the new password, with %s', async (source) => {
    const check = await startClientCommands(source, 'a');
    await rotate();
    await check();
  });

  it.runIf(HAS_TERMINAL)('uses them on the admin port too', async () => {
    const top = start('cluster.json', 'top', startInTerminal);
    start('cluster.json', 'archive run --archive archive');
    await top.waitFor(/leader/);
    await rotate();
    await succeed('cli', 'set', 'archived', '1');
    const changes = () => cluster.command('changes', '--archive', path('archive'), '--offline');
    await expect.poll(async () => (await changes()).stdout).toContain('set archived');
    await until('a screen without an error', async () => {
      const shown = top.output().length;
      await expect.poll(() => top.output().slice(shown)).toContain('leader');
      return !top.output().slice(shown).includes('not responding') || undefined;
    });
  });

  it('says so if `follow` cannot reconnect', async () => {
    await succeed('cli', 'set', 'a', 'before');
    const printer = start('cluster.json', 'cli follow a');
    await printer.waitFor(/before/);
    writeFileSync(join(cluster.folder, 'passwords'), `${USER}:rotated\n`);
    await restartInTurn();
    await printer.waitFor(/reconnecting: .*\(ACCESS_REFUSED\)/);
    handOut('rotated');
    await succeed('cli', 'set', 'a', 'after');
    await printer.waitFor(/after/);
  });

  const FILES = ['passwords', 'password', 'client.pem', 'certs/admin.key', 'certs/client.key', 'certs/ca.crt'];
  it.each([
    ['missing', (file: string) => rmSync(path(file))],
    ['half written', (file: string) => writeFileSync(path(file), read(file).slice(0, read(file).length / 2))],
  ])('keeps its credentials while their files are %s', { tags: 'long' }, async (_, damage) => {
    const checks = [
      await startClientCommands('cluster.json', 'a'),
      await startClientCommands('a credentials directory', 'b'),
    ];
    for (const file of FILES) damage(file);
    await restartInTurn();
    for (const check of checks) await check();
  });
});
