import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';

/** Tests the built library through examples that import the package by name, and through `raftkv cli`. */

const run = promisify(execFile);
const root = resolve(import.meta.dirname, '../..');
const EXAMPLE = 'examples/client.js';

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, inProcess: true });
});
afterAll(() => cluster?.stop());

it('examples/client.js prints the expected output and exits', async () => {
  const { host, clientPort } = cluster.node(1);
  const { stdout } = await run(process.execPath, [EXAMPLE, `${host}:${clientPort}`], { cwd: root });
  expect(stdout.split('\n')).toEqual([
    'hello',
    '11 visits',
    '["tea","milk"]',
    'writing the report',
    'REQUEST_REFUSED',
    '',
  ]);
});

it('the example of an embedded node starts it, closes it and exits', async () => {
  const page = readFileSync(join(root, 'docs/guides/testing-and-embedding.md'), 'utf8');
  const [, example = ''] = /^```js embedded\n([\s\S]*?)^```$/m.exec(page) ?? [];
  const dataDir = mkdtempSync(join(tmpdir(), 'raftkv-embedded-'));
  const block = await reservePorts(3);
  onTestFinished(() => {
    block.release();
    rmSync(dataDir, { recursive: true, force: true });
  });
  const program = example
    .replace(/\b1([123])211\b/g, (_, kind: string) => `${block.ports[Number(kind) - 1]}`)
    .replace("'./embedded-data'", JSON.stringify(dataDir));
  const { stderr } = await run(process.execPath, ['--input-type=module', '--eval', program], { cwd: root });
  expect(stderr).toBe('');
  expect(readdirSync(dataDir)).toEqual(['node-1']);
});

it('a process exits after close, although it holds, leads, waits, follows and watches', async () => {
  // Any timer or connection that survived would keep the process alive for far longer than the test may take.
  const program = `
    import { once } from 'node:events';
    import { connect, hold, lead, lock } from 'raftkv';
    const store = connect('raftkv://${cluster.addresses.join(',')}', { keyPrefix: 'exit:', timeoutMs: 1e9 });
    const options = { ttlSeconds: 1e6 };
    await Promise.all([lock(store, 'lock', options), hold(store, 'hold', 'x', options), store.follow('')]);
    await store.set('busy', 'x');
    const waiting = lock(store, 'busy', options).catch((error) => error.code);
    const watching = store.watch(() => {}, new AbortController().signal);
    await lead(store, 'leader', options, async ({ signal }) => {
      await Promise.all([once(signal, 'abort'), store.close()]);
    });
    console.log(await waiting, await watching);`;
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', program], { cwd: root });
  expect(stdout).toBe('NOT_DONE undefined\n');
});

it('raftkv cli runs the lines of its input, and continues after an error', async () => {
  const shell = run(process.execPath, ['bin/raftkv.js', 'cli', '--config', cluster.file], { cwd: root });
  shell.child.stdin?.end('set line "first one"\nget line\nbogus\n\nincr lines 5\n');
  const result = await shell.catch((error) => error);
  expect(result).toMatchObject({
    code: 2,
    stdout: 'stored\nfirst one\n5\n',
    stderr: expect.stringContaining('"bogus"'),
  });
});

it('examples/client.js agrees with the types of the package', async () => {
  const options = ['--ignoreConfig', '--noEmit', '--checkJs', '--strict', '--target', 'es2023', '--module', 'nodenext'];
  await run(resolve(root, 'node_modules/.bin/tsc'), [...options, '--types', 'node', EXAMPLE], { cwd: root });
});
