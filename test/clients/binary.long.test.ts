import { execFile, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { createCredentials } from '../../src/server/access/credentials.ts';
import { serveStore } from '../support/client-port.ts';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { FakeReplica } from '../support/fake-replica.ts';

/** Tests third-party programs that use the binary protocol, with their default settings. */

const isInstalled = (command: string, ...args: string[]) => spawnSync(command, args).status === 0;
const hasTools = isInstalled('memccat', '--version');
const hasPhp = isInstalled('php', '-r', "exit((int) !extension_loaded('memcached'));");
/** Debian's packages belong to Debian's Python, which need not be the first on the path. */
const PYTHON = '/usr/bin/python3';
const hasPylibmc = isInstalled(PYTHON, '-c', 'import pylibmc');
const hasZabbix = isInstalled('zabbix_agent2', '--version');
if (!hasTools) console.warn("skipped: no memccat on this machine (Debian's libmemcached-tools)");
if (!hasPhp) console.warn("skipped: no PHP with memcached on this machine (Debian's php-cli and php-memcached)");
if (!hasPylibmc) console.warn("skipped: no pylibmc on this machine (Debian's python3-pylibmc)");
if (!hasZabbix) console.warn("skipped: no Zabbix agent 2 on this machine (Debian's zabbix-agent2)");

interface Outcome {
  readonly code: number | string;
  readonly output: string;
}

function run(command: string, args: readonly string[]): Promise<Outcome> {
  return new Promise((resolve) => {
    execFile(command, args, (error, stdout, stderr) => {
      resolve({ code: error === null ? 0 : (error.code ?? 'killed'), output: stdout + stderr });
    });
  });
}

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  if (hasTools || hasPhp || hasPylibmc || hasZabbix) cluster = await startCluster({ inProcess: true });
});
afterAll(() => cluster?.stop());

const addressOf = (id: number) => `${cluster.node(id).host}:${cluster.node(id).clientPort}`;

describe.skipIf(!hasTools)("libmemcached's tools with --binary", () => {
  it.each([1, 2, 3])('store, show, touch and remove a file through node %i', async (id) => {
    const ask = (tool: string, ...args: string[]) => run(tool, ['--binary', `--servers=${addressOf(id)}`, ...args]);
    const file = join(cluster.folder, `file${id}`);
    writeFileSync(file, 'its content');
    expect(await ask('memccp', file)).toMatchObject({ code: 0 });
    expect(await ask('memccat', `file${id}`)).toEqual({ code: 0, output: 'its content\n' });
    expect(await ask('memcexist', `file${id}`)).toMatchObject({ code: 0 });
    expect(await ask('memctouch', '--expire=1000', `file${id}`)).toMatchObject({ code: 0 });
    expect((await ask('memcstat')).output).toContain('curr_items: 1\n');
    expect(await ask('memcrm', `file${id}`)).toMatchObject({ code: 0 });
    expect((await ask('memcexist', `file${id}`)).code).not.toBe(0);
  });

  it('log in with SASL', async ({ skip }) => {
    const credentials = createCredentials([{ user: 'ada', password: 'lovelace' }]);
    const { port, server } = await serveStore({}, new FakeReplica(), { credentials });
    const ask = (password: string) =>
      run('memccat', ['--binary', `--servers=127.0.0.1:${port}`, '--username=ada', `--password=${password}`, 'a']);
    const { output } = await ask('lovelace');
    if (server.counters.auth_cmds === 0) return skip(`no SASL on this machine: ${output}`);
    expect(server.counters).toMatchObject({ auth_cmds: 1, auth_errors: 0, get_misses: 1 });
    await ask('wrong');
    expect(server.counters).toMatchObject({ auth_errors: 1, get_misses: 1 });
  });
});

/** Prints the result of each call. */
const PYTHON_CALLS = `
import pylibmc, sys
client = pylibmc.Client([sys.argv[1]], binary=True, behaviors={'cas': True})
print(client.set_multi({'text': 'x' * 900000, 'count': 41}), client.incr('count'), len(client.get('text')))
value, unique = client.gets('text')
print(client.cas('text', 'new', unique), client.cas('text', 'late', unique))
print(client.get_multi(['text', 'count', 'none']), client.touch('count', 100), client.delete('text'), client.get('text'))
`;

describe.skipIf(!hasPylibmc)('pylibmc with binary=True', () => {
  it('gets the results of memcached through a node', async () => {
    expect(await run(PYTHON, ['-c', PYTHON_CALLS, addressOf(2)])).toEqual({
      code: 0,
      output: "[] 42 900000\nTrue False\n{'text': 'new', 'count': 42} True True None\n",
    });
  });
});

describe.skipIf(!hasZabbix)('Zabbix agent 2', () => {
  it('finds the node alive, and reads its statistics', async () => {
    const ask = (item: string) => run('zabbix_agent2', ['-t', item]);
    expect((await ask(`memcached.ping[tcp://${addressOf(3)}]`)).output).toMatch(/\[s\|1\]\n$/);
    expect((await ask(`memcached.stats[tcp://${addressOf(3)}]`)).output).toContain('"version":"1.6.45"');
  });
});

const COUNTS = 50;
/**
 * Increments a counter in a shared session. Starting the session fails if other processes hold it for longer than PHP
 * waits, and PHP then forgets the session id.
 */
const COUNTING = `
  for ($counted = 0; $counted < ${COUNTS}; ) {
    session_id('shared');
    if (!@session_start()) continue;
    $_SESSION['count'] = ($_SESSION['count'] ?? 0) + 1;
    if (session_write_close()) $counted++;
  }
  do session_id('shared'); while (!@session_start());
  echo $_SESSION['count'];
`;

describe.skipIf(!hasPhp)("PHP's sessions in memcached", () => {
  it('are locked: two processes on two nodes count to exactly 100', async () => {
    const count = (id: number) => {
      const settings = { 'session.save_handler': 'memcached', 'session.save_path': addressOf(id) };
      const flags = Object.entries({ ...settings, 'session.use_cookies': '0', 'session.cache_limiter': '' });
      return run('php', [...flags.flatMap(([name, value]) => ['-d', `${name}=${value}`]), '-r', COUNTING]);
    };
    const outcomes = await Promise.all([count(1), count(2)]);
    expect(outcomes.map(({ code }) => code)).toEqual([0, 0]);
    expect(Math.max(...outcomes.map(({ output }) => Number(output)))).toBe(2 * COUNTS);
  });
});
