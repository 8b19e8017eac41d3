import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../support/cluster.ts';

/** Runs the commands in the `tested` fences of docs/guides/export-and-import.md, and compares their output. */

const root = resolve(import.meta.dirname, '../..');
const guide = readFileSync(join(root, 'docs/guides/export-and-import.md'), 'utf8');

function runShell(command: string, cwd: string): Promise<{ error: Error | null; output: string }> {
  const script = `set -o pipefail\nraftkv() { "${process.execPath}" "${join(root, 'bin/raftkv.js')}" "$@"; }\n${command}`;
  return new Promise((done) => {
    execFile('bash', ['-c', script], { cwd }, (error, stdout, stderr) => {
      // Progress lines appear only on a slow machine.
      done({ error, output: stdout + stderr.replace(/^(reading|validating|comparing|writing|replaying)\b.*\n/gm, '') });
    });
  });
}

it('docs/guides/export-and-import.md shows what the commands print', async () => {
  const cluster = await startCluster({ inProcess: true });
  onTestFinished(() => cluster.stop());
  const production = await startCluster({ nodes: 1, inProcess: true, settings: { cluster: 'production' } });
  onTestFinished(() => production.stop());
  for (const item of ['config:currency EUR', 'config:theme dark', 'orders:1 paid'])
    expect(await runShell(`raftkv cli set ${item}`, cluster.folder)).toMatchObject({ error: null });
  const fences = [...guide.matchAll(/^```console tested\n([\s\S]*?)^```$/gm)];
  const steps = fences.flatMap(([, text = '']) => text.split(/^\$ /m).slice(1));
  expect(steps.length).toBeGreaterThan(8);
  for (const step of steps) {
    const [command = '', ...shown] = step.split('\n');
    const line = command.replace('staging.json', cluster.file).replace('production.json', production.file);
    const { error, output } = await runShell(line, cluster.folder);
    if (shown.join('') === '') expect(error, `${command}\n${output}`).toBeNull();
    else expect(output, command).toBe(shown.join('\n').replaceAll('cluster demo', 'cluster test'));
  }
});
