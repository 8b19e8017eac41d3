import { execFileSync } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { type PortBlock, reservePorts } from '../../src/library/ports.ts';
import { mountMemory, mountSkipReason, unmountAll } from '../support/mounts.ts';
import { runCommand } from '../support/node-process.ts';

/** A node with the wrong files, user or limits exits with a specific code and a remedy, and without a stack trace. */

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');
const OTHER_USER = 65_534;
const AS_OTHER_USER = ['setpriv', `--reuid=${OTHER_USER}`, '--clear-groups'];

let folder: string;
let ports: PortBlock;
const data = () => join(folder, 'data');
const node = () => join(data(), 'node-1');
const config = () => join(folder, 'cluster.json');

beforeAll(async () => {
  ports = await reservePorts(3);
});
afterAll(() => ports.release());
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-surroundings-'));
  chmodSync(folder, 0o755);
  const [clientPort, peerPort, adminPort] = ports.ports;
  const nodes = [{ id: 1, host: '127.0.0.1', clientPort, peerPort, adminPort }];
  writeFileSync(config(), JSON.stringify({ cluster: 'test', nodes, dataDir: 'data' }));
  mkdirSync(data());
});
afterEach(() => {
  unmountAll();
  rmSync(folder, { recursive: true });
});

/** Why file ownership and file systems cannot be tested here; empty if they can. */
function whyNotAll(): string {
  const obstacle = mountSkipReason();
  if (obstacle !== '') return obstacle;
  try {
    const [program = '', ...args] = [...AS_OTHER_USER, process.execPath, BIN, '--version'];
    execFileSync(program, args, { stdio: 'ignore' });
    return '';
  } catch {
    return 'another user cannot run the program';
  }
}

const obstacle = whyNotAll();
if (obstacle !== '') console.warn(`skipped: other users and file systems (${obstacle})`);

async function failureOfStart(launcher: readonly string[] = []): Promise<string> {
  const args = ['node', '--id', '1', '--config', config()];
  const { code, stdout, stderr } = await runCommand(args, launcher);
  expect(code).toBe(1);
  expect(stdout + stderr).not.toMatch(/UNEXPECTED|unexpected error|"stack"/);
  return stdout + stderr;
}

describe('a node explains why it cannot start', () => {
  it('if a file is where a directory should be', async () => {
    writeFileSync(node(), '');
    expect(await failureOfStart()).toMatch(/"code":"FILE_IN_THE_WAY".*node-1 is a file, not a directory/);
  });

  it.skipIf(process.platform !== 'linux')('if its open file limit is too low', async () => {
    expect(await failureOfStart(['prlimit', '--nofile=32'])).toMatch(/ulimit -n.*TOO_MANY_OPEN_FILES/s);
  });

  it.skipIf(obstacle !== '')('if its files belong to another user, as after a start by root', async () => {
    mkdirSync(join(node(), 'LOCK'), { recursive: true, mode: 0o700 });
    chownSync(node(), OTHER_USER, OTHER_USER);
    const log = await failureOfStart(AS_OTHER_USER);
    expect(log).toMatch(/"code":"FILE_ACCESS_DENIED".*belongs to user 0 .* runs as user 65534/);
    expect(log).toContain(`chown -R ${OTHER_USER} ${node()}`);
  });

  it.skipIf(obstacle !== '')('if the file system is read-only', async () => {
    mountMemory(data(), 'ro');
    expect(await failureOfStart()).toMatch(/"code":"FILE_SYSTEM_READ_ONLY"/);
  });
});
