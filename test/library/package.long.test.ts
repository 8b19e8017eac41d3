import { execFile } from 'node:child_process';
import {
  copyFileSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { closedPort } from '../support/closed-port.ts';
import { installPackages } from '../support/install-packages.ts';
import { EXPECTED, programUsing } from './every-export.ts';

/** Installs the packed package in a separate project and checks its files, types and behavior there. */

const run = promisify(execFile);
const root = resolve(import.meta.dirname, '../..');
const COMPILER = [
  'node_modules/typescript/bin/tsc',
  '--ignoreConfig',
  '--strict',
  '--target',
  'es2022',
  '--types',
  'node',
];

const OLDEST_TYPESCRIPT_PROJECT = [
  ...['typescript@5.0.2', '@types/node@20.16.11', '@types/express-session@1.19.0'],
  ...['express-rate-limit@8.7.6', 'keyv@5.6.0', 'unstorage@1.17.6'],
];

const COMMONJS_PROGRAM = `
import { connect, startCluster } from 'raftkv';
async function main(): Promise<void> {
  const cluster = await startCluster({ nodes: 1 });
  const store = connect({ nodes: cluster.addresses });
  await store.set('greeting', 'hello');
  const greeting: string | null = await store.get('greeting');
  console.log(greeting, typeof require);
  store.close();
  await cluster.close();
}
void main();
`;

const FRAMEWORKS_PROGRAM = `
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Keyv } from 'keyv';
import { startCluster } from 'raftkv';
import { keyvStore } from 'raftkv/keyv';
import { rateLimitStore } from 'raftkv/rate-limit';
import { sessionStore } from 'raftkv/session';
import raftkvDriver from 'raftkv/unstorage';
import { createStorage } from 'unstorage';
async function main(): Promise<void> {
  const cluster = await startCluster({ nodes: 1 });
  const store = cluster.connect();
  const users = new Keyv<string>({ store: keyvStore(store), namespace: 'users' });
  const storage = createStorage<string>({ driver: raftkvDriver({ base: 'unstorage', client: store }) });
  const sessions = session({ store: sessionStore(store), secret: 'a', resave: false, saveUninitialized: false });
  const limit = rateLimit({ limit: 5, store: rateLimitStore(store, { prefix: 'limit:' }) });
  await users.set('1', 'Ada');
  await storage.setItem('home', 'Hello');
  const [user, page]: [string | undefined, string | null] = [await users.get('1'), await storage.getItem('home')];
  console.log(user, page, typeof sessions, typeof limit, typeof require);
  await cluster.close();
}
void main();
`;

let project: string;
beforeAll(async () => {
  project = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  const installed = join(project, 'node_modules');
  mkdirSync(join(installed, 'raftkv'), { recursive: true });
  // Link this repository's dependencies, so that no registry is needed.
  for (const name of readdirSync(join(root, 'node_modules')))
    if (!name.startsWith('.')) symlinkSync(join(root, 'node_modules', name), join(installed, name));
  const { stdout } = await run('npm', ['pack', '--ignore-scripts', '--silent', '--pack-destination', project], {
    cwd: root,
  });
  const archive = stdout.trim();
  await run('tar', ['-xzf', archive, '-C', join(installed, 'raftkv'), '--strip-components=1'], { cwd: project });
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }');
});
afterAll(() => rmSync(project, { recursive: true, force: true }));

it('compiles and passes the strict TypeScript tests of a dependent project', async () => {
  copyFileSync(join(import.meta.dirname, 'outside.spec.ts'), join(project, 'outside.spec.ts'));
  await run(process.execPath, [...COMPILER, '--noEmit', '--skipLibCheck', '--module', 'nodenext', 'outside.spec.ts'], {
    cwd: project,
  });
  const { stdout } = await run(process.execPath, ['node_modules/vitest/vitest.mjs', 'run'], { cwd: project });
  console.log(/startCluster took \d+ ms/.exec(stdout)?.[0]);
  expect(stdout).toMatch(/2 passed/);
});

it('is rebuilt only when the source changes, so that running nodes keep their files', async () => {
  const build = () => run(process.execPath, ['scripts/build.js'], { cwd: root });
  await build();
  const { ino } = statSync(join(root, 'dist/main.js'));
  await build();
  expect(statSync(join(root, 'dist/main.js')).ino).toBe(ino);
});

it('has no source maps, and still names functions in stack traces with --enable-source-maps', async () => {
  const files = readdirSync(join(project, 'node_modules/raftkv'), { recursive: true, encoding: 'utf8' });
  expect(files.filter((file) => file.endsWith('.map'))).toEqual([]);
  const program = "try { require('raftkv').connect('nonsense') } catch (error) { console.log(error.stack) }";
  const { stdout } = await run(process.execPath, ['--enable-source-maps', '--eval', program], { cwd: project });
  expect(stdout).toMatch(/at parseUrl \(.*dist/);
});

it('can be required by a CommonJS program in TypeScript', async () => {
  const folder = join(project, 'commonjs');
  mkdirSync(folder);
  writeFileSync(join(folder, 'package.json'), '{ "type": "commonjs" }');
  writeFileSync(join(folder, 'main.ts'), COMMONJS_PROGRAM);
  await run(process.execPath, [...COMPILER, '--module', 'nodenext', 'commonjs/main.ts'], { cwd: project });
  const { stdout } = await run(process.execPath, ['commonjs/main.js'], { cwd: project });
  expect(stdout).toBe('hello function\n');
});

it.each(['module', 'commonjs'])('has a typed store for each framework, as a %s', async (type) => {
  const folder = `frameworks-${type}`;
  mkdirSync(join(project, folder));
  writeFileSync(join(project, folder, 'package.json'), JSON.stringify({ type }));
  writeFileSync(join(project, folder, 'main.ts'), FRAMEWORKS_PROGRAM);
  // unstorage's types refer to packages that it does not install.
  const options = ['--skipLibCheck', '--module', 'nodenext'];
  await run(process.execPath, [...COMPILER, ...options, `${folder}/main.ts`], { cwd: project });
  const { stdout } = await run(process.execPath, [`${folder}/main.js`], { cwd: project });
  expect(stdout).toBe(`Ada Hello function function ${type === 'commonjs' ? 'function' : 'undefined'}\n`);
});

/** Writes `files` into a new folder of the project. */
function addFolder(name: string, files: Record<string, string>): string {
  const folder = join(project, name);
  mkdirSync(folder);
  for (const [file, text] of Object.entries(files)) writeFileSync(join(folder, file), text);
  return folder;
}

const PRINT = 'useEveryExport().then((result) => console.log(JSON.stringify(result)));';

it.each([
  { loader: 'require', file: 'main.cjs', flags: [] },
  { loader: 'require', file: 'main.cjs', flags: ['--no-experimental-require-module'] },
  { loader: 'mixed', file: 'main.mjs', flags: [] },
] as const)('works in Node.js with $loader loading and the flags $flags', async ({ loader, file, flags }) => {
  const prelude =
    loader === 'mixed' ? "const require = process.getBuiltinModule('module').createRequire(import.meta.url);" : '';
  const cwd = addFolder(`node-${loader}-${flags.length}`, { [file]: prelude + programUsing(loader) + PRINT });
  const { stdout, stderr } = await run(process.execPath, [...flags, file], { cwd });
  expect({ result: JSON.parse(stdout), stderr }).toEqual({ result: EXPECTED, stderr: '' });
});

it.each([
  { loader: 'import', format: 'cjs' },
  { loader: 'require', format: 'cjs' },
  { loader: 'mixed', format: 'cjs' },
  { loader: 'import', format: 'esm' },
] as const)('works in an esbuild $format bundle of a program with $loader loading', async ({ loader, format }) => {
  const cwd = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const install = (name: string) => symlinkSync(join(project, 'node_modules', name), join(cwd, 'node_modules', name));
  mkdirSync(join(cwd, 'node_modules'));
  // express-session itself cannot run from an ES module bundle, because it requires built-in modules.
  const external = format === 'esm' ? ['express-session'] : [];
  external.forEach(install);
  const outfile = join(cwd, format === 'esm' ? 'bundle.mjs' : 'bundle.cjs');
  const stdin = { contents: programUsing(loader) + PRINT, resolveDir: project };
  const { warnings } = await build({ stdin, outfile, bundle: true, platform: 'node', format, external });
  expect(warnings).toEqual([]);
  // NODE_PATH could lead to the package.
  const { NODE_PATH: _, ...env } = process.env;
  const runBundle = async () => JSON.parse((await run(process.execPath, [outfile], { cwd, env })).stdout);

  expect(await runBundle()).toEqual({
    ...EXPECTED,
    cluster: expect.stringMatching(/^FILE_MISSING .*--external:raftkv/),
  });
  install('raftkv');
  expect(await runBundle()).toEqual(EXPECTED);
});

it.for(['29.7.0', '30.5.2'])('works under Jest %s with its default configuration', async (version, { skip }) => {
  const test = `it('works', async () => expect(await useEveryExport()).toEqual(${JSON.stringify(EXPECTED)}), 120000);`;
  const cwd = addFolder(`jest-${version}`, { 'main.test.js': programUsing('require') + test });
  skip(!(await installPackages(cwd, [`jest@${version}`])), 'npm cannot install Jest here');
  const argv = ['node_modules/jest/bin/jest.js', '--cacheDirectory', join(cwd, 'cache')];
  const { stderr } = await run(process.execPath, argv, { cwd });
  expect(stderr).toMatch(/Tests: .*1 passed/);
});

it("creates and closes a client and its adapters in Jest's jsdom environment", async ({ skip }) => {
  const cwd = addFolder('jsdom', {
    'main.test.js': `it('loads', async () => {
      const client = require('raftkv').connect('raftkv://127.0.0.1:${closedPort()}');
      require('raftkv/keyv').keyvStore(client);
      require('raftkv/rate-limit').rateLimitStore(client, { prefix: 'limit:' });
      require('raftkv/session').sessionStore(client);
      require('raftkv/unstorage').default({ base: 'unstorage', client });
      await client.close();
    }, 120000);`,
  });
  skip(!(await installPackages(cwd, ['jest@30.5.2', 'jest-environment-jsdom@30.5.2'])), 'npm cannot install Jest here');
  const argv = ['node_modules/jest/bin/jest.js', '--env', 'jsdom', '--cacheDirectory', join(cwd, 'cache')];
  const { stderr } = await run(process.execPath, argv, { cwd });
  expect(stderr).toMatch(/Tests: .*1 passed/);
});

it('has types that TypeScript 5.0 accepts, with every kind of module resolution', async ({ skip }) => {
  // Outside the project, so that the declarations cannot find the newer `@types/node` of this repository.
  const cwd = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  skip(!(await installPackages(cwd, OLDEST_TYPESCRIPT_PROJECT)), 'npm cannot install TypeScript 5.0 here');
  cpSync(join(project, 'node_modules/raftkv'), join(cwd, 'node_modules/raftkv'), { recursive: true });
  for (const [file, module, resolution] of [
    ['main.mts', 'node16', 'node16'],
    ['main.cts', 'node16', 'node16'],
    ['main.ts', 'esnext', 'bundler'],
    ['main.ts', 'commonjs', 'node'],
  ] as const) {
    writeFileSync(join(cwd, file), FRAMEWORKS_PROGRAM);
    const options = ['--noEmit', '--esModuleInterop', '--module', module, '--moduleResolution', resolution];
    const argv = [...COMPILER.filter((word) => word !== '--ignoreConfig'), ...options, file];
    const { stdout, stderr } = await run(process.execPath, argv, { cwd }).catch((error) => error);
    // `--skipLibCheck` would skip raftkv's declarations too, so only the errors in other packages are ignored.
    const errors = stdout.split('\n').filter((line: string) => /^(?!node_modules\/(?!raftkv))\S/.test(line));
    expect({ errors, stderr }, `${file}, ${resolution}`).toEqual({ errors: [], stderr: '' });
    // A syntax error in any file would keep the compiler from checking types.
    expect(stdout).not.toMatch(/error TS1[01]\d\d:/);
  }
});
