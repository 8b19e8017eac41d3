import { spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { loadOperatorAccess } from '../../../src/cli/admin/admin-client.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { runCommandInProcess } from '../../support/command-in-process.ts';
import { platformHas } from '../../support/platform.ts';

let folder: string;
const pathOf = (name: string) => join(folder, 'shop', name);
const read = (name: string) => readFileSync(pathOf(name), 'utf8');
const configOf = (host: string) =>
  loadConfig({ file: pathOf(`machines/${host}/etc/cluster.json`), environment: {} }).config;
const init = (out: string, ...args: string[]) =>
  runCommandInProcess(['init', '--production', '--out', join(folder, out), ...args]);
const bundle = (...args: string[]) => runCommandInProcess(['bundle', '--config', pathOf('cluster.json'), ...args]);
const allPaths = () => readdirSync(pathOf('.'), { recursive: true, encoding: 'utf8' }).sort();
const allFiles = () => allPaths().filter((name) => statSync(pathOf(name)).isFile());
const contents = () => allFiles().map((name) => [name, read(name)]);

/** Returns the machines and clients that get this secret. */
function holdersOf(secret: string): string[] {
  const files = allFiles().filter((name) => read(name).includes(secret.trim()));
  return files.flatMap((name) => /^(?:machines|clients)\/([^/]+)/.exec(name)?.[1] ?? []);
}

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-bundle-'));
  expect(await init('shop', '--hosts', 'a,b,c', '--archiver', 'vault')).toMatchObject({ code: 0, stderr: '' });
});
afterEach(() => rmSync(folder, { recursive: true }));

describe.runIf(platformHas('file modes'))('raftkv init --production', () => {
  it('gives each secret only to those who need it', () => {
    const keys = ['ca', 'node-2', 'admin', 'client'].map((name) => holdersOf(read(`certs/${name}.key`)));
    expect(keys).toEqual([[], ['b'], ['vault'], ['app']]);
    expect(
      read('users.txt')
        .match(/(?<=:).+/g)
        ?.map(holdersOf),
    ).toEqual([
      ['a', 'b', 'c', 'vault'],
      ['app', 'a', 'b', 'c'],
      ['prometheus', 'a', 'b', 'c'],
    ]);
    const shared = ['.', ...allPaths()].filter((name) => !name.endsWith('.crt') && statSync(pathOf(name)).mode & 0o077);
    expect(shared).toEqual([]);
  });

  it('lets commands run on every machine, and disables flush_all', async () => {
    for (const host of ['b', 'vault']) expect((await loadOperatorAccess(configOf(host))).login?.user).toBe('ops');
    expect(configOf('b').flushEnabled).toBe(false);
  });

  it('puts the archiver on the last node by default, and says so', async () => {
    expect((await init('three', '--hosts', 'a,b,c')).stdout).toContain('The archive shares c with a node');
    expect(read('../three/machines/c/units')).toBe('raftkv@3\nraftkv-archiver\n');
    expect(readdirSync(pathOf('../three/machines/c/etc/certs')).sort()).toEqual(['ca.crt', 'node-3.crt', 'node-3.key']);
  });

  it('overwrites nothing, and writes nothing for invalid hosts', async () => {
    const before = contents();
    for (const out of ['shop', 'shop/shop'])
      expect((await init(out, '--hosts', 'x,y,z')).stderr).toContain('FILE_IN_THE_WAY');
    expect(contents()).toEqual(before);
    for (const args of [[], ['--hosts', 'a,a,b'], ['--hosts', '../a,b'], ['--hosts', 'a', '--archiver', 'me@b']])
      expect((await init('other', ...args)).code).not.toBe(0);
    expect(readdirSync(folder)).toEqual(['shop']);
  });
});

describe.runIf(platformHas('file modes'))('raftkv bundle', () => {
  it("adds and removes machines, and never reuses a removed node's id", async () => {
    expect((await bundle('--remove', 'c')).stdout).toContain('raftkv member remove');
    expect((await bundle('--add', 'd')).stdout).toContain('d is node 4');
    expect(configOf('a').nodes.map(({ id, host }) => `${id} ${host}`)).toEqual(['1 a', '2 b', '4 d']);
    expect(existsSync(pathOf('machines/c'))).toBe(false);
    expect(read('clients/app/options.mjs')).toContain('d:11211');
  });

  it('gives applications the HTTP addresses of the nodes that have one', async () => {
    const options = () => JSON.parse(read('clients/app/options.json'));
    const config = JSON.parse(read('cluster.json'));
    const withoutHttp = { nodes: ['a:11211', 'b:11211', 'c:11211'], user: 'app', cluster: config.cluster };
    expect(options()).toEqual(withoutHttp);
    for (const node of config.nodes.slice(1)) node.httpPort = 15211;
    writeFileSync(pathOf('cluster.json'), JSON.stringify(config));
    await bundle();
    expect(options()).toEqual({ ...withoutHttp, httpNodes: ['b:15211', 'c:15211'] });
  });

  it("removes the archiver's machine only after the archiver has moved", async () => {
    await bundle('--archiver', 'c');
    expect((await bundle('--archiver', 'c')).stdout).toContain('./push.sh --start c');
    const before = contents();
    expect(await bundle('--remove', 'c')).toMatchObject({ code: 2, stderr: expect.stringContaining('--archiver') });
    expect(contents()).toEqual(before);
    await bundle('--archiver', '192.0.2.1');
    await bundle('--remove', 'c');
    expect(readdirSync(pathOf('machines')).sort()).toEqual(['192.0.2.1', 'a', 'b']);
    expect(configOf('192.0.2.1').archive?.metricsListenHost).toBe('192.0.2.1');
  });

  it.each(['clients', 'clients/app', 'machines/a/etc'])('changes nothing if %s is a symbolic link', async (name) => {
    renameSync(pathOf(name), pathOf('target'));
    writeFileSync(pathOf('target/main.js'), 'mine');
    symlinkSync(pathOf('target'), pathOf(name));
    const before = contents();
    expect((await bundle('--new-password', 'app')).stderr).toContain(`${name} is a symbolic link`);
    expect(contents()).toEqual(before);
  });

  it('warns when it replaces a symbolic link, and names the target, which is unchanged', async () => {
    const before = read('users.txt');
    renameSync(pathOf('users.txt'), pathOf('../vault.txt'));
    symlinkSync('../vault.txt', pathOf('users.txt'));
    const stderr = expect.stringContaining(`${pathOf('../vault.txt')} was not updated`);
    expect(await bundle('--new-password', 'app')).toMatchObject({ code: 0, stderr });
    expect(read('../vault.txt')).toBe(before);
    expect(read('users.txt')).not.toBe(before);
  });

  it('deletes all of an obsolete bundle, but no other files', async () => {
    const mine = ['clients/app/main.js', 'machines/c/notes', 'machines/notes'];
    for (const name of mine) writeFileSync(pathOf(name), 'mine');
    writeFileSync(pathOf('users.txt'), 'ops:secret\n');
    expect((await bundle('--remove', 'c')).stderr).toContain('main.js');
    expect(allFiles().filter((name) => /^(clients|machines\/(c|notes))/.test(name))).toEqual(mine);
  });

  it('requires a new certificate after a host is renamed', async () => {
    writeFileSync(pathOf('cluster.json'), read('cluster.json').replace('"c"', '"d"'));
    expect(await bundle()).toMatchObject({ code: 1, stderr: expect.stringContaining('raftkv certs --renew') });
    await runCommandInProcess(['certs', '--renew', '--config', pathOf('cluster.json'), '--out', pathOf('certs')]);
    expect((await bundle()).code).toBe(0);
  });

  it("drops only the named user's old passwords, and keeps the operator first", async () => {
    const old = read('clients/app/password');
    for (const user of ['app', 'ops']) await bundle('--new-password', user);
    const newest = read('users.txt').trimEnd().split('\n').at(-1);
    await bundle('--drop-old-passwords', 'ops');
    expect(read('machines/vault/etc/users.txt')).toBe(`${newest}\n`);
    expect(holdersOf(old)).toEqual(['a', 'b', 'c']);
    await bundle('--drop-old-passwords', 'app');
    expect(holdersOf(old)).toEqual([]);
  });

  it("removes a user's passwords, permissions and directory, and nothing else", async () => {
    await bundle('--new-password', 'app2');
    writeFileSync(pathOf('users.txt'), `# app:example\n${read('users.txt')}`);
    const [users, permissions] = [read('users.txt'), JSON.parse(read('permissions.json'))];
    permissions.quotas = { app: { bytesMax: 1 } };
    writeFileSync(pathOf('permissions.json'), JSON.stringify(permissions));
    await bundle('--new-password', 'app');
    expect(await bundle('--remove-user', 'app')).toMatchObject({ code: 0, stdout: expect.stringContaining('push.sh') });
    expect(read('users.txt')).toBe(users.replace(/^app:.*\n/m, ''));
    delete permissions.users.app;
    expect(JSON.parse(read('permissions.json'))).toEqual(permissions);
    expect(read('machines/a/etc/permissions.json')).toBe(read('permissions.json'));
    expect(read('machines/a/etc/users.txt')).not.toContain('app:');
    expect(readdirSync(pathOf('clients')).sort()).toEqual(['app2', 'prometheus']);
  });

  const COMMENTED_PERMISSIONS = [
    '// Zoë reviews changes.',
    '{',
    '\t"users": {',
    '\t\t"ops": { "admin": "full" }, // on call',
    '\t\t/* "old": { "write": [""] }, */',
    '\t\t"app": { "write": ["app:"] },',
    '\t},',
    '}',
    '',
  ].join('\r\n');

  it.each([
    ['UTF-8', (text: string) => Buffer.from(text)],
    ['UTF-8 with a byte order mark', (text: string) => Buffer.from(`\uFEFF${text}`)],
    ['UTF-16LE', (text: string) => Buffer.from(`\uFEFF${text}`, 'utf16le')],
    ['UTF-16BE', (text: string) => Buffer.from(`\uFEFF${text}`, 'utf16le').swap16()],
  ])("changes only the removed user's line of a permissions file in %s", async (_, encode) => {
    writeFileSync(pathOf('permissions.json'), encode(COMMENTED_PERMISSIONS));
    expect((await bundle('--remove-user', 'app')).code).toBe(0);
    expect(readFileSync(pathOf('permissions.json'))).toEqual(
      encode(COMMENTED_PERMISSIONS.replace(/.*"app".*\r\n/, '')),
    );
  });

  it('sends the permissions to the machines with their comments', async () => {
    writeFileSync(pathOf('permissions.json'), COMMENTED_PERMISSIONS);
    expect((await bundle()).code).toBe(0);
    expect(read('machines/a/etc/permissions.json')).toBe(COMMENTED_PERMISSIONS);
    expect(read('permissions.json')).toBe(COMMENTED_PERMISSIONS);
  });

  it.each([
    ['a comment', (text: string) => `// shop\n${text}`],
    ['a trailing comma', (text: string) => text.replace(/\s*\}\s*$/, ',}')],
  ])('refuses %s in cluster.json', async (_, edit) => {
    writeFileSync(pathOf('cluster.json'), edit(read('cluster.json')));
    expect(await bundle()).toMatchObject({ code: 1, stderr: expect.stringContaining('is not valid JSON') });
  });

  it('removes a user that has no permissions, or only permissions', async () => {
    const before = contents();
    await bundle('--new-password', 'a/b');
    expect((await bundle('--remove-user', 'a/b')).code).toBe(0);
    expect(contents()).toEqual(before);
    writeFileSync(pathOf('permissions.json'), read('permissions.json').replace('"app"', '"anonymous"'));
    expect((await bundle('--remove-user', 'app')).stdout).toContain('can still connect as anonymous');
    expect((await bundle('--remove-user', 'anonymous')).stdout).not.toContain('can still connect');
    expect(Object.keys(JSON.parse(read('permissions.json')).users)).toEqual(['ops', 'prometheus']);
  });

  it.each([
    ['--remove-user ops', '--new-password ops'],
    ['--remove-user ap', 'did you mean app?'],
    ['--remove app', '--remove-user app'],
  ])('refuses %s, and says what to do', async (request, advice) => {
    const before = contents();
    expect(await bundle(...request.split(' '))).toMatchObject({ code: 2, stderr: expect.stringContaining(advice) });
    expect(contents()).toEqual(before);
  });

  it('keeps the comments of the users file, and sends them to no machine', async () => {
    writeFileSync(pathOf('users.txt'), `#user:password\n${read('users.txt')}# bob:retired`);
    for (const option of ['--new-password', '--drop-old-passwords']) expect((await bundle(option, 'ops')).code).toBe(0);
    expect(read('users.txt')).toMatch(/^#user:password\nops:\w+\napp:\w+\nprometheus:\w+\n# bob:retired\n$/);
    expect(read('machines/a/etc/users.txt')).toMatch(/^ops:\w+\napp:\w+\nprometheus:\w+\n$/);
  });

  it('keeps a user whose name is a path inside the clients directory', async () => {
    for (const user of ['..', 'a/b']) await bundle('--new-password', user);
    expect(readdirSync(pathOf('clients')).sort()).toEqual(['%2E.', 'a%2Fb', 'app', 'prometheus']);
  });

  it('changes nothing if the request is invalid, or needs the missing CA key', async () => {
    rmSync(pathOf('certs/ca.key'));
    const before = contents();
    const requests = ['--add a', '--add d', '--remove d', '--drop-old-passwords no', '--remove a --new-password app'];
    for (const request of [...requests, '--new-password a:b', '--new-password #a', `--new-password ${'x'.repeat(300)}`])
      expect((await bundle(...request.split(' '))).code, request).not.toBe(0);
    expect((await bundle()).code).toBe(0);
    expect(contents()).toEqual(before);
  });

  it('does not distribute a file that would not work on a node', async () => {
    const mistakes = {
      'permissions.json': '{ "users": {} }',
      'certs/node-1.key': read('certs/node-2.key'),
      'cluster.json': read('cluster.json').replace('"/var/lib/raftkv"', '"/data"'),
    };
    for (const [name, mistake] of Object.entries(mistakes)) {
      const original = read(name);
      writeFileSync(pathOf(name), mistake);
      expect(await bundle()).toMatchObject({ code: 1, stderr: expect.stringContaining(name) });
      expect(read(`machines/a/etc/${name}`)).toBe(original);
      writeFileSync(pathOf(name), original);
    }
  });
});

describe.runIf(platformHas('file modes'))('push.sh', () => {
  /** The ssh stub prints `settings` for -G. Otherwise, it runs `fault`, and then its last argument in a local directory. */
  function push(hosts: string, fault = '', settings = 'connecttimeout none') {
    const ssh = `[ "$1" != -G ] || exec echo ${settings}\nfor command; do :; done\n${fault}\ncd ../home && sh -c "$command"`;
    const stubs = { raftkv: '', sudo: '', ssh };
    for (const name of ['bin', 'home']) mkdirSync(join(folder, name));
    for (const [name, script] of Object.entries(stubs))
      writeFileSync(join(folder, 'bin', name), `#!/bin/sh\n${script}\n`, { mode: 0o700 });
    const env = { PATH: `${join(folder, 'bin')}:${process.env['PATH']}` };
    return spawnSync('sh', [pathOf('push.sh'), ...hosts.split(' ')], { env, encoding: 'utf8' });
  }

  it.each([
    ['extraction', 'exec <cluster.json'],
    ['connection', 'case $command in *sudo*) exit 255 ;; esac'],
  ])('leaves no secrets behind after a failed %s', (_, fault) => {
    expect(push('a', fault).stderr).toContain('failed on a');
    expect(readdirSync(join(folder, 'home'))).toEqual([]);
  });

  it.each([
    // With a terminal, the remote shell gets the signal, and ssh returns its exit code.
    ['on the host', `command=$(echo "$command" | sed 's/sudo.*/kill -INT $$/')`],
    ['on this machine', 'case $command in *sudo*) kill -INT $PPID; exit 255 ;; esac'],
  ])('stops after Ctrl-C %s, and leaves no secrets behind', (_, fault) => {
    expect(push('a b', fault)).toMatchObject({ signal: 'SIGINT', stdout: '== a\n' });
    expect(readdirSync(join(folder, 'home'))).toEqual([]);
  });

  it('continues after a dead host', () => {
    expect(push('a b', 'case " $* " in *" a "*) exit 255 ;; esac')).toMatchObject({
      status: 1,
      stdout: '== a\n== b\n',
      stderr: expect.stringContaining('failed on a;'),
    });
  });

  /** Returns the time limits that each connection of a push gets. */
  function limitsWith(settings: string): string[] {
    const fault = `echo "$*" >>../calls; case $command in *sudo*) exit 255 ;; esac`;
    push(`--package ${pathOf('bundle.json')} a`, fault, settings);
    const calls = read('../calls').trimEnd().split('\n');
    return calls.map((call) => call.match(/-o (Server|Connect)\S+/g)?.join(' ') ?? '');
  }

  it('limits the wait for a silent host in every connection', () => {
    expect(limitsWith('connecttimeout none')).toEqual(Array(4).fill('-o ServerAliveInterval=5 -o ConnectTimeout=5'));
  });

  it.each(['connecttimeout 60', 'proxyjump bastion', 'proxycommand tunnel'])(
    'outlasts a slow login, but still gives up on a silent host, if ssh is set to %s',
    (settings) => expect(limitsWith(settings)).toEqual(Array(4).fill('-o ServerAliveInterval=45')),
  );

  it('lists the hosts if one is mistyped', () => {
    mkdirSync(pathOf('machines/notes'));
    expect(push('x').stderr).toContain('(a b c vault)');
  });
});
