import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';
import { type Image, replayDockerfile } from './replay.ts';

const root = resolve(import.meta.dirname, '../..');
/** `npm ci` and a build take minutes on a busy machine. */
const BUILD_MS_MAX = 600_000;

let folder: string;
let image: Image;

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-image-'));
  image = await replayDockerfile(join(root, 'deploy/docker/Dockerfile'), root, folder);
  // The image's Node.js may be newer than the one that runs this test.
  if (!process.allowedNodeEnvironmentFlags.has('--disable-sigusr1'))
    image.env['NODE_OPTIONS'] = image.env['NODE_OPTIONS']?.replace('--disable-sigusr1', '') ?? '';
}, BUILD_MS_MAX);
afterAll(() => rmSync(folder, { recursive: true }));

const container = () => ({ cwd: image.workdir, env: { ...image.env, RAFTKV_ID: '1' } });
const exec = (...command: string[]) => spawnSync('env', command, { ...container(), encoding: 'utf8' });

/** Runs the image's default command. Returns a function that stops it as `docker stop` does. */
function startContainer(): () => Promise<unknown> {
  const { ENTRYPOINT, CMD } = image.commands;
  const child = spawn('env', [...ENTRYPOINT, ...CMD], { ...container(), stdio: ['ignore', 'ignore', 'inherit'] });
  const exited = once(child, 'exit');
  const stop = () => {
    child.kill('SIGTERM');
    return exited;
  };
  onTestFinished(async () => void (await stop()));
  expect(exec('raftkv', 'status', '--wait')).toMatchObject({ status: 0 });
  return stop;
}

it('the image runs a node that passes its health check and keeps a key in its volume', async () => {
  const block = await reservePorts(3);
  onTestFinished(() => block.release());
  const [clientPort, peerPort, adminPort] = block.ports;
  const nodes = [{ id: 1, host: '127.0.0.1', clientPort, peerPort, adminPort }];
  mkdirSync(join(image.root, 'etc/raftkv'), { recursive: true });
  writeFileSync(join(image.root, 'etc/raftkv/cluster.json'), JSON.stringify({ cluster: 'image', nodes }));

  const stop = startContainer();
  expect(exec(...image.commands.HEALTHCHECK)).toMatchObject({ status: 0 });
  expect(exec('raftkv', 'cli', 'set', 'greeting', 'hello')).toMatchObject({ status: 0 });
  expect(await stop()).toEqual([0, null]);
  expect(exec(...image.commands.HEALTHCHECK)).toMatchObject({ status: 1, stderr: '' });
  expect(readdirSync(join(image.root, 'var/lib/raftkv'))).toContain('node-1');

  startContainer();
  expect(exec('raftkv', 'cli', 'get', 'greeting').stdout).toBe('hello');
});

it('the image can create a production cluster', () => {
  const init = ['init', '--production', '--hosts', 'a,b,c', '--out', join(folder, 'shop')];
  expect(exec('raftkv', ...init)).toMatchObject({ status: 0 });
  expect(readdirSync(join(folder, 'shop/machines/a'))).toContain('install.sh');
});

it('the image has no build tools', () => {
  expect(readdirSync(join(image.workdir, 'node_modules'))).not.toContain('typescript');
});
