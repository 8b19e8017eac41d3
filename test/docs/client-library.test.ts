import { execFile } from 'node:child_process';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';

/** The built client library, in its example, which imports the package by its name, and in `raftkv cli`. */

const run = promisify(execFile);
const root = resolve(import.meta.dirname, '../..');
const EXAMPLE = 'examples/client.js';

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, inProcess: true });
});
afterAll(() => cluster?.stop());

it('examples/client.js prints what it says, and ends', async () => {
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

it('raftkv cli runs the lines of its input, and goes on after a mistake', async () => {
  const shell = run(process.execPath, ['bin/raftkv.js', 'cli', '--config', cluster.file], { cwd: root });
  shell.child.stdin?.end('set line "first one"\nget line\nbogus\n\nincr lines 5\n');
  const result = await shell.catch((error) => error);
  expect(result).toMatchObject({
    code: 1,
    stdout: 'stored\nfirst one\n5\n',
    stderr: expect.stringContaining('"bogus"'),
  });
});

it('examples/client.js agrees with the types of the package', async () => {
  const options = ['--ignoreConfig', '--noEmit', '--checkJs', '--strict', '--target', 'es2023', '--module', 'nodenext'];
  await run(resolve(root, 'node_modules/.bin/tsc'), [...options, '--types', 'node', EXAMPLE], { cwd: root });
});
