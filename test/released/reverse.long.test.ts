/** During an upgrade, a client may reach a node that cannot list in descending order. It must never ascend instead. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { collect } from '../client/support.ts';
import { builtRelease } from '../support/build-commit.ts';
import { connectPatiently } from '../support/client-port.ts';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';
import { hasPython, runPython } from '../support/python.ts';

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  const program = join(await builtRelease('4.0.0'), 'bin/raftkv.js');
  cluster = await startCluster({ nodes: 1, httpOrigins: [], program: () => program });
});
afterAll(() => cluster?.stop());

it("a node of 4.0.0 refuses the library's reverse, and the error says to upgrade", async () => {
  const store = connectPatiently({ nodes: cluster.addresses });
  onTestFinished(() => store.close());
  for (const key of ['a', 'b']) await store.set(key, '1');
  const options = { reverse: true };
  const error = { code: 'REQUEST_REFUSED', remedy: expect.stringContaining('Upgrade every node') };
  await expect(store.list('', options)).rejects.toMatchObject(error);
  await expect(store.listJson('', options)).rejects.toMatchObject(error);
  await expect(collect(store.entries('', options))).rejects.toMatchObject(error);
  await expect(collect(store.keys('', options))).rejects.toMatchObject(error);
  expect(await collect(store.keys('', { reverse: false }))).toEqual(['a', 'b']);
});

it.each(['/items', '/locks'])('a node of 4.0.0 rejects reverse in %s', async (path) => {
  const response = await ask(cluster.node(1).httpPort ?? 0, `GET ${path}?reverse=true`);
  expect(response).toMatchObject({ status: 400, body: expect.stringContaining('reverse') });
});

it.runIf(hasPython)("a node of 4.0.0 rejects only the Python client's descending listings", async () => {
  const code = `import raftkv
store = raftkv.Store(['127.0.0.1:${cluster.node(1).httpPort}'])
list(store.keys())
try: list(store.keys(reverse=True))
except raftkv.RaftkvError as error: print(error.code)`;
  expect((await runPython(code, cluster.folder)).stdout.trim()).toBe('REQUEST_INVALID');
});
