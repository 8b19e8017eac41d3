/**
 * Runs the commands of docs/guides/testing-and-embedding.md, "Run a cluster in CI", on reserved ports. Those for the
 * container run without Docker, in the directory that it would mount.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/library/main.ts';
import { reservePorts } from '../../src/library/ports.ts';
import { findIn, PATIENCE_MS } from './recipe-project.ts';
import { blocksOf } from './trials/guide-code.ts';
import { ROOT } from './trials/trial.ts';

const run = promisify(execFile);
const COMMANDS = blocksOf('testing-and-embedding', /^docker run/m).join('');
const PORT = /\b1\d21\d\b/g;

/** Returns a function that gives the replacement of a port. */
async function moveToFreePorts(configFile: string): Promise<(port: string) => string> {
  const config = readFileSync(configFile, 'utf8');
  const usualPorts: string[] = config.match(PORT) ?? [];
  const { ports, release } = await reservePorts(usualPorts.length);
  onTestFinished(release);
  const portFor = (port: string) => `${ports[usualPorts.indexOf(port)]}`;
  writeFileSync(configFile, config.replace(PORT, portFor));
  return portFor;
}

it('the unpacked tarball serves clients without an install, and writes nothing to its read-only volume', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const env = { PATH: process.env['PATH'], HOME: folder, npm_config_update_notifier: 'false' };
  await run('npm', ['pack', '--silent', '--ignore-scripts', '--pack-destination', folder], { cwd: ROOT, env });
  await run('sh', ['-c', findIn(COMMANDS, /^(mkdir .*)$/m)], { cwd: folder, env });
  const cwd = join(folder, findIn(COMMANDS, /--volume "\$PWD\/(\S+):(\S+):ro" --workdir \2 /));
  const portFor = await moveToFreePorts(join(cwd, 'cluster.json'));
  const listVolume = () => readdirSync(cwd, { recursive: true }).sort();
  const unpacked = listVolume();

  const command = findIn(COMMANDS, /node:\S+ (.*)$/m).replace('/var/lib/raftkv', '../data');
  const container = spawn('sh', ['-c', `exec ${command}`], { cwd, env, stdio: 'ignore' });
  const exited = once(container, 'exit');
  onTestFinished(async () => {
    container.kill();
    await exited;
  });
  await run('sh', ['-c', findIn(COMMANDS, /^docker exec raftkv (.*)$/m)], { cwd, env });

  const store = connect({ nodes: [`127.0.0.1:${portFor('11211')}`], timeoutMs: PATIENCE_MS });
  onTestFinished(() => store.close());
  await store.set('color', 'green');
  const response = await fetch(`http://127.0.0.1:${portFor('15213')}/items/color`, {
    headers: { connection: 'close' },
  });
  expect(await response.text()).toBe('green');
  expect(listVolume()).toEqual(unpacked);
});
