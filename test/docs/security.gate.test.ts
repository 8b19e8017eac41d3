/** Follows docs/guides/security.md, "Set up TLS and passwords", on free ports instead of the default ones. */
import { execFile, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';
import { markedBlocks } from '../hosts/story.ts';

const ROOT = resolve(import.meta.dirname, '../..');
const hasTools = ['bash', 'openssl'].every((program) => spawnSync(program, ['--version']).error === undefined);
if (!hasTools) console.warn('skipped: no bash or openssl on this machine');

function createProject(): string {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  mkdirSync(join(folder, 'node_modules'));
  symlinkSync(ROOT, join(folder, 'node_modules/raftkv'));
  const command = `#!/bin/sh\nexec "${process.execPath}" "${join(ROOT, 'bin/raftkv.js')}" "$@"\n`;
  writeFileSync(join(folder, 'raftkv'), command, { mode: 0o755 });
  return folder;
}

it.skipIf(!hasTools)('the security guide requires a password of applications, but not of admin.key', async () => {
  const [create = '', setting, start, copy, program = ''] = markedBlocks(
    'secured',
    'security',
    'Set up TLS and passwords',
  );
  const folder = createProject();
  const options = { cwd: folder, env: { ...process.env, PATH: `${folder}:${process.env['PATH']}` } };
  const run = async (script: string) => (await promisify(execFile)('bash', ['-ec', script], options)).stdout;
  await run(create);

  const { ports, release } = await reservePorts(9);
  onTestFinished(release);
  const nodes = [1, 2, 3].map((id) => {
    const [clientPort, peerPort, adminPort] = ports.slice(3 * (id - 1));
    return { id, host: '127.0.0.1', clientPort, peerPort, adminPort };
  });
  const file = join(folder, 'cluster.json');
  const config = JSON.parse(readFileSync(file, 'utf8').replace('{', `{${setting}`));
  writeFileSync(file, JSON.stringify({ ...config, nodes, optionalHttpPorts: undefined }));
  writeFileSync(
    join(folder, 'main.mjs'),
    program.replace(/1121([123])/g, (_, id) => `${nodes[id - 1]?.clientPort}`),
  );

  const output = await run(`trap 'kill $! && wait' EXIT
    ${start}
    ${copy}
    echo "application: $("${process.execPath}" main.mjs)"
    echo ops:wrong > wrong.txt
    RAFTKV_AUTH_FILE=wrong.txt raftkv cli get greeting 2>&1 || true
    RAFTKV_AUTH_FILE=wrong.txt raftkv snapshot save all.snapshot`);
  expect(output).toContain('application: hello\n');
  expect(output).toContain('(ACCESS_REFUSED)');
  expect(output).toContain('Saved 1 item');
});
