import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { parse } from 'yaml';
import { runCommandInProcess } from '../support/command-in-process.ts';

/** Hands the files of `raftkv init --production` to the programs that they are written for. */

const root = resolve(import.meta.dirname, '../..');
const INIT = ['init', '--production', '--hosts', 'a,b,c', '--out'];
const hasPromtool = spawnSync('promtool', ['--version']).status === 0;
if (!hasPromtool) console.warn('skipped: no promtool on this machine');

let folder: string;
const at = (path: string) => join(folder, path);
const run = (program: string, ...args: string[]) => spawnSync(program, args, { cwd: folder, encoding: 'utf8' });
const prometheusConfig = () => parse(readFileSync(at('shop/clients/prometheus/prometheus.yml'), 'utf8'));

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-production-files-'));
  expect(await runCommandInProcess([...INIT, at('shop')])).toMatchObject({ code: 0 });
});
afterEach(() => rmSync(folder, { recursive: true }));

it("an application's credentials compile with strict TypeScript", () => {
  mkdirSync(at('node_modules'));
  symlinkSync(root, at('node_modules/raftkv'));
  symlinkSync(join(root, 'node_modules/@types'), at('node_modules/@types'));
  const program = `import { connect } from 'raftkv';
    import options from './shop/clients/app/options.mjs';
    connect({ ...options, keyPrefix: 'app:' });
    // @ts-expect-error The options must not be of type any.
    options.nonsense;`;
  writeFileSync(at('main.mts'), program);
  const options = '--noEmit --strict --target es2023 --module nodenext --types node main.mts'.split(' ');
  expect(run(join(root, 'node_modules/.bin/tsc'), ...options)).toMatchObject({ status: 0, stdout: '' });
});

it('Prometheus scrapes the archiver at archive.metricsPort', async () => {
  const file = at('shop/cluster.json');
  writeFileSync(file, readFileSync(file, 'utf8').replace('16211', '9100'));
  expect(await runCommandInProcess(['bundle', '--config', file])).toMatchObject({ code: 0, stderr: '' });
  expect(prometheusConfig().scrape_configs[1].static_configs).toEqual([{ targets: ['c:9100'] }]);
});

it.skipIf(!hasPromtool)('Prometheus accepts its configuration, which has a place for an Alertmanager', () => {
  expect(run('promtool', 'check', 'config', 'shop/clients/prometheus/prometheus.yml')).toMatchObject({ status: 0 });
  expect(prometheusConfig().alerting.alertmanagers).toHaveLength(1);
});

it('push.sh rejects a second package', () => {
  writeFileSync(at('a.tgz'), '');
  const pushed = run('shop/push.sh', '--package', 'a.tgz', '--package', 'a.tgz', 'not-a-host');
  expect(pushed).toMatchObject({ status: 2, stderr: expect.stringContaining('one tarball') });
});
