import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { namesOfCluster } from './cluster-names.ts';
import { HTTP_ORIGIN } from './http-names.ts';
import { lostSinceReleases, recordPath, recordsIn } from './releases.ts';
import { namesOfTools } from './tool-names.ts';

/**
 * Like `names.test.ts`, but for what operators see of a cluster and what applications import from the built package.
 */

const root = resolve(import.meta.dirname, '../..');
const COMPILER = join(root, 'node_modules/.bin/tsc');
const OPTIONS = '--ignoreConfig --noEmit --strict --target es2023 --module nodenext --types node'.split(' ');

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ inProcess: true, httpOrigins: [HTTP_ORIGIN] });
  await untilHighestLevel(cluster);
});
afterAll(() => cluster?.stop());

it('every released name that cluster operators use still exists', async () => {
  const lost = lostSinceReleases('cluster', await namesOfCluster(cluster));
  expect(lost, lost.join('\n')).toEqual([]);
});

it('every released name of permissions, archives, undo, exports, diagnostics and shell scripts still exists', async () => {
  const lost = lostSinceReleases('tools', await namesOfTools());
  expect(lost, lost.join('\n')).toEqual([]);
});

it.each(recordsIn('programs'))('the application %s still compiles', (file) => {
  const program = recordPath(file);
  const { stdout } = spawnSync(COMPILER, [...OPTIONS, program], { cwd: root, encoding: 'utf8' });
  const lines = readFileSync(program, 'utf8').split('\n');
  // The declarations of other packages may have errors of their own: unstorage's import its optional dependencies.
  const errors = stdout.matchAll(/^(?!\S*node_modules\/)\S+\((\d+),\d+\): error TS\d+: (.*)$/gm);
  const sentences = Array.from(
    errors,
    ([, line, why]) => `\`${lines[Number(line) - 1]?.trim()}\` no longer compiles: ${why}`,
  );
  expect(sentences, stdout).toEqual([]);
});
