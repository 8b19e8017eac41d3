import { execFile, spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { afterEach, describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/main.ts';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';
import { converse } from '../support/text-client.ts';
import { basicAuth, textLogin } from '../support/users.ts';

/**
 * Follows docs/guides/permissions.md on a three-node cluster. A fence that is marked `permissions.json` replaces that
 * file, `added` adds to it, `cluster.json` adds settings and restarts the nodes, and `tested` runs the commands and
 * compares their output.
 */

const root = resolve(import.meta.dirname, '../..');
const guide = readFileSync(join(root, 'docs/guides/permissions.md'), 'utf8');
const hasTools = ['openssl', 'curl'].every((program) => spawnSync(program, ['--version']).error === undefined);
if (!hasTools) console.warn('skipped: no openssl or curl on this machine');

let cluster: Cluster;
showLogOfFailure(() => cluster);
afterEach(() => cluster?.stop());

const fileIn = (name: string) => join(cluster.folder, name);
const countLines = (text: string) => cluster.lines().filter((line) => line.includes(text)).length;
const logins = () => new Map(readFileSync(fileIn('users.txt'), 'utf8').trim().split('\n').map(splitLogin));
const splitLogin = (line: string) => line.split(':') as [user: string, password: string];

interface Permissions {
  readonly users: Readonly<Record<string, object>>;
  readonly enforce?: boolean;
}

const readPermissions = (): Permissions => JSON.parse(readFileSync(fileIn('permissions.json'), 'utf8'));

/** The edits of the permissions file that the guide describes in words, by the words that ask for them. */
const EDITS: Readonly<Record<string, (file: Permissions) => Permissions>> = {
  'by changing its entry to `{}`': (file) => ({ ...file, users: { ...file.users, anonymous: {} } }),
  'Fix the permissions': (file) => ({
    ...file,
    users: { ...file.users, shop: { ...file.users['shop'], read: ['config:'] } },
  }),
  'Remove the user `anonymous` and the `enforce` setting': ({ users: { anonymous: _, ...users } }) => ({ users }),
};

/** @param onCode called at each JavaScript example, which shows how an application gets its password */
async function followSection(heading: string, onCode = async () => {}, hasFiles = false): Promise<void> {
  const section = guide.split(/^## /m).find((text) => text.startsWith(heading)) ?? '';
  const fences = [...section.matchAll(/([\s\S]*?)^```(.+)\n([\s\S]*?)^```$/gm)];
  expect(fences.length).toBeGreaterThan(0);
  let isEnabled = hasFiles;
  const edit = (change: (file: Permissions) => Permissions) =>
    writePermissions(JSON.stringify(change(readPermissions())), isEnabled);
  for (const [, prose = '', kind, text = ''] of fences) {
    for (const [words, change] of Object.entries(EDITS)) if (prose.includes(words)) await edit(change);
    if (kind === 'js') await onCode();
    else if (kind === 'console tested') await runCommands(text);
    else if (kind === 'json permissions.json') await writePermissions(text, isEnabled);
    else if (kind === 'json added') await edit((file) => ({ ...file, ...JSON.parse(`{${text}}`) }));
    else if (kind === 'json cluster.json') await restartWith(JSON.parse(text));
    else throw new Error(`the test cannot follow a block of ${kind}`);
    isEnabled ||= kind === 'json cluster.json';
  }
}

async function writePermissions(text: string, isEnabled: boolean): Promise<void> {
  const reloads = countLines('reloaded permissionsFile') + (isEnabled ? cluster.nodes.length : 0);
  writeFileSync(fileIn('permissions.json'), text);
  await until('the reloads', async () => countLines('reloaded permissionsFile') >= reloads || undefined);
}

async function restartWith(settings: object): Promise<void> {
  for (const name of readdirSync(cluster.folder).filter((file) => /^cluster.*\.json$/.test(file))) {
    writeFileSync(fileIn(name), JSON.stringify({ ...JSON.parse(readFileSync(fileIn(name), 'utf8')), ...settings }));
  }
  for (const { id } of cluster.nodes) {
    await cluster.kill(id, 'SIGTERM');
    await cluster.start(id);
    const { code, stdout } = await cluster.command('status', '--wait', '45');
    expect(code, stdout).toBe(0);
    expect(stdout.includes('Warning: the permissions differ'), stdout).toBe(id < cluster.nodes.length);
  }
  // Until every node has the files, one differs from the majority, which fails `--strict`.
  await until('a healthy cluster', async () => (await cluster.command('status', '--strict')).code === 0 || undefined);
}

async function runCommands(text: string): Promise<void> {
  for (const part of text.split(/^\$ /m).slice(1)) {
    const [command = '', ...shown] = part.replace('13211', `${cluster.node(1).adminPort}`).split('\n');
    // On a busy machine, the nodes in this process can take longer to respond than a single `status` waits.
    const patient = command.replace(/^raftkv status$/, '$& --wait');
    const script = `raftkv() { "${process.execPath}" "${join(root, 'bin/raftkv.js')}" "$@"; }\n${patient}`;
    const { error, output } = await new Promise<{ error: Error | null; output: string }>((done) => {
      const options = { cwd: cluster.folder, env: { ...process.env, no_proxy: '127.0.0.1' } };
      execFile('bash', ['-c', script], options, (error, stdout, stderr) => done({ error, output: stdout + stderr }));
    });
    if (shown.join('') === '') expect(error, `${command}\n${output}`).toBeNull();
    else expect(output, command).toBe(shown.join('\n'));
  }
}

/** An application that increments a counter and reads the configuration until it is stopped. */
function startApplication(login: { user?: string; password?: string }) {
  const store = connect({ nodes: cluster.addresses, timeoutMs: 60_000, ...login });
  onTestFinished(() => store.close());
  const errors: unknown[] = [];
  let isRunning = true;
  let increments = 0;
  const workers = Array.from({ length: 4 }, async () => {
    while (isRunning && errors.length === 0) {
      try {
        await Promise.all([store.incr('shop:visits'), store.get('config:currency')]);
        increments++;
      } catch (error) {
        errors.push(error);
      }
    }
  });
  return async () => {
    isRunning = false;
    await Promise.all(workers);
    await store.close();
    return { errors, increments };
  };
}

describe.skipIf(!hasTools)('docs/guides/permissions.md', () => {
  it('sets up users whose access ends at their prefixes and quotas', async () => {
    cluster = await startCluster({ inProcess: true, httpOrigins: [] });
    await followSection('Set up users and permissions', async () => {
      const password = logins().get('shop') ?? '';
      const store = connect({ nodes: cluster.addresses, user: 'shop', password, keyPrefix: 'shop:' });
      onTestFinished(() => store.close());
      expect(await store.get('orders:1')).toBe('paid');
    });
    const { httpPort = 0, adminPort } = cluster.node(2);
    const statusOf = async (port: number, what: string, user: string) =>
      (await ask(port, what, { headers: basicAuth(user, logins().get(user)) })).status;
    expect(await statusOf(httpPort, 'GET /items/shop:orders:1', 'contractor')).toBe(200);
    expect(await statusOf(httpPort, 'DELETE /items/shop:orders:1', 'contractor')).toBe(403);
    expect(await statusOf(adminPort, 'GET /metrics', 'prometheus')).toBe(200);
    expect(await statusOf(adminPort, 'GET /snapshot', 'prometheus')).toBe(403);
    await followSection('Storage quotas', undefined, true);
  });

  it('secures an open cluster under load, with no failed request and no stored or logged password', async () => {
    cluster = await startCluster({ inProcess: true });
    await untilHighestLevel(cluster);
    let stop = startApplication({});
    const results: Awaited<ReturnType<typeof stop>>[] = [];
    await followSection('Add passwords and permissions without downtime', async () => {
      const stopOld = stop;
      const password = logins().get('shop') ?? '';
      stop = startApplication({ user: 'shop', password });
      results.push(await stopOld());
      // This is how memcached clients and the client libraries before 0.3.0 log in.
      const requests = `${textLogin('shop', password)}get login\r\n`;
      expect(await converse(cluster.node(1).clientPort, requests)).toBe('STORED\r\nEND\r\n');
    });
    results.push(await stop());

    expect(results).toEqual([0, 1].map(() => ({ errors: [], increments: expect.toSatisfy((count) => count > 0) })));
    const increments = results.reduce((sum, result) => sum + result.increments, 0);
    expect((await cluster.command('cli', 'get', 'shop:visits')).stdout.trim()).toBe(`${increments}`);
    expect((await cluster.command('cli', 'keys')).stdout.trim()).toBe('shop:visits');
    expect(await converse(cluster.node(1).clientPort, 'get shop:visits\r\n')).toBe('CLIENT_ERROR unauthenticated\r\n');
    expect(countLines('permission not enforced: user shop lacks read permission for key')).toBeGreaterThan(0);
    expect(countLines('permission denied')).toBe(0);
    expect(Object.keys(readPermissions())).toEqual(['users']);

    await Promise.all(cluster.nodes.map(({ id }) => cluster.kill(id, 'SIGTERM')));
    const entries = readdirSync(fileIn('data'), { recursive: true, withFileTypes: true });
    const files = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name));
    const filesWith = (text: string) => files.filter((file) => readFileSync(file).includes(text));
    expect(filesWith('shop:visits')).not.toEqual([]);
    for (const password of logins().values()) expect([filesWith(password), countLines(password)]).toEqual([[], 0]);
  });
});
