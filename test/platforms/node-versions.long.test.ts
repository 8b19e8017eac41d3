import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { serveCluster } from '../cli/served-cluster.ts';
import { installPackages } from '../support/install-packages.ts';
import { installTarball } from '../support/install-tarball.ts';

/** Runs the packed tarball on the versions of Node.js at the edges of `engines`, and on those that systems ship. */

/** Ubuntu 22.04, Debian 12, and the last versions of their majors that lack what raftkv needs. */
const UNSUPPORTED = ['12.22.12', '18.19.1', '20.15.1', '21.7.3', '22.2.0'];
/** The first version of each major that runs raftkv. `engines` leaves out 20.16, which has no `require` of modules. */
const SUPPORTED = ['20.16.0', '22.3.0', '23.0.0', '24.0.0', '25.0.0', '26.0.0'];
const USE_A_CLUSTER = `
  import { startCluster } from 'raftkv';
  const cluster = await startCluster({ nodes: 1 });
  const store = cluster.connect();
  await store.set('a', 'stored');
  console.log(await store.get('a'));
  await cluster.close();`;
const root = resolve(import.meta.dirname, '../..');

let project: string;
let bin: string;
beforeAll(async () => {
  project = mkdtempSync(join(tmpdir(), 'raftkv-node-versions-'));
  bin = join(await installTarball(project), 'bin/raftkv.js');
});
afterAll(() => rmSync(project, { recursive: true }));

/** Installs `version` for the enclosing suite, and returns a function that runs it. */
function useNode(version: string) {
  const name = `node-${process.platform}-${process.arch}`;
  let folder: string;
  let isInstalled = false;
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'raftkv-node-'));
    isInstalled = await installPackages(folder, [`${name}@${version}`]);
  });
  afterAll(() => rmSync(folder, { recursive: true }));
  return (skip: (note: string) => never, args: readonly string[], cwd = project) => {
    if (!isInstalled) skip(`npm could not install ${name}@${version}`);
    const node = join(folder, 'node_modules', name, 'bin/node');
    const env = { PATH: `${dirname(node)}:${process.env['PATH']}` };
    return new Promise<{ code: unknown; stdout: string; stderr: string }>((resolveRun) => {
      execFile(node, args, { cwd, env }, (error, stdout, stderr) => {
        resolveRun({ code: error?.signal ?? error?.code ?? 0, stdout, stderr });
      });
    });
  };
}

describe.each(UNSUPPORTED)('on Node.js %s', (version) => {
  const run = useNode(version);
  const line = `raftkv cannot run on Node.js ${version}. Install Node.js 22.3 or later, or Node.js 20.19 or a later 20.x.`;
  const refusal = { code: 1, stdout: '', stderr: `${line}\n` };
  const isAncient = version.startsWith('12.');

  it.for(['--version', 'spawn', 'node --id 1', 'lock job -- true'])('raftkv %s prints one line', async (args, t) => {
    expect(await run(t.skip, [bin, ...args.split(' ')])).toEqual(refusal);
  });

  it('the build prints that line', async ({ skip }) => {
    expect(await run(skip, ['scripts/build.js'], root)).toEqual(refusal);
  });

  it(`raftkv cli ${isAncient ? 'prints that line' : 'still reads and writes'}`, async ({ skip }) => {
    const { port } = await serveCluster();
    const result = await run(skip, [bin, 'cli', '--url', `raftkv://127.0.0.1:${port}`, 'set', 'a', 'b']);
    expect(result).toEqual(isAncient ? refusal : { code: 0, stdout: 'stored\n', stderr: '' });
  });

  if (isAncient) return;
  it.for(["require('raftkv')", "import('raftkv')"])('%s throws an error with that line', async (code, { skip }) => {
    expect(await run(skip, ['-e', code])).toMatchObject({ code: 1, stderr: expect.stringContaining(`Error: ${line}`) });
  });
});

describe.each(SUPPORTED)('on Node.js %s', (version) => {
  const run = useNode(version);

  it('the command and a cluster work', async ({ skip }) => {
    const { port } = await serveCluster();
    const lock = [bin, 'lock', '--url', `raftkv://127.0.0.1:${port}`, 'job', '--', 'node', '--version'];
    expect(await run(skip, lock)).toEqual({ code: 0, stdout: `v${version}\n`, stderr: '' });
    expect(await run(skip, ['--input-type=module', '-e', USE_A_CLUSTER])).toMatchObject({
      code: 0,
      stdout: 'stored\n',
    });
  });
});
