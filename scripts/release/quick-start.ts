/**
 * Installs a package in an empty project, and runs the quick start of its README there:
 *
 *   npx tsx scripts/release/quick-start.ts TARBALL
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { reservePorts } from '../../src/library/ports.ts';
import { installTarball } from '../../test/support/install-tarball.ts';
import { ENVIRONMENT, run } from './commands.ts';

const PORT = /\b1\d21\d\b/g;
/** Expires only if the package hangs. */
const DURATION_MS_MAX = 300_000;

const [tarball] = process.argv.slice(2);
if (tarball === undefined) throw new Error('name the tarball');
const project = mkdtempSync(join(tmpdir(), 'raftkv-quick-start-'));
process.on('exit', () => rmSync(project, { recursive: true, force: true }));
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => process.exit(1));
const installed = await installTarball(project, resolve(tarball));

// The maintainer may have a cluster on the usual ports, so the configuration and the README get free ones.
const usualPorts: string[] = readFileSync(join(installed, 'cluster.json'), 'utf8').match(PORT) ?? [];
const { ports, release } = await reservePorts(usualPorts.length);
const withFreePorts = (file: string) =>
  readFileSync(join(installed, file), 'utf8').replace(PORT, (port) => `${ports[usualPorts.indexOf(port)]}`);
const readme = withFreePorts('README.md');
const find = (pattern: RegExp, page = readme) => page.match(pattern) ?? assert.fail(`the quick start lacks ${pattern}`);
const block = (language: string, page = readme) =>
  find(new RegExp(`(?<=\`{3}${language} played\\n).*?(?=\`{3})`, 's'), page)[0];
writeFileSync(join(project, 'cluster.json'), withFreePorts('cluster.json'));
writeFileSync(join(project, 'hello.mjs'), block('js'));

const signal = AbortSignal.timeout(DURATION_MS_MAX);
const within = {
  cwd: project,
  env: { ...ENVIRONMENT, PATH: `${project}/node_modules/.bin:${process.env['PATH']}` },
  signal,
};
const cluster = spawn('raftkv', ['spawn'], { ...within, stdio: ['ignore', 'ignore', 'inherit'] });
const exited = once(cluster, 'exit');
process.prependListener('exit', () => cluster.kill());
try {
  await run(['raftkv', 'status', '--wait'], within);
  const telnet = connect({ host: '127.0.0.1', port: Number(find(/telnet \S+ (\d+)/)[1]), signal });
  for (const [, line] of block('memcached').matchAll(/^> (.*)/gm)) telnet.write(`${line}\r\n`);
  assert.equal((await text(telnet)).replaceAll('\r', ''), block('memcached').replace(/^> .*\n/gm, ''));
  const commands = block('console', withFreePorts('docs/guides/local-cluster.md'));
  await run(['sh', '-ec', commands.replace(/^\$ /gm, '')], within);
  await run(['node', 'hello.mjs'], within);
  for (const url of find(/http:\/\/127[^>]+/g)) {
    const response = await fetch(url, { headers: { accept: 'text/html' }, signal });
    assert.match(await response.text(), /<script/, `${url} is not a page`);
  }
} finally {
  cluster.kill();
  await exited;
  release();
}
