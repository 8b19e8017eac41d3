import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { cutAfter, Drive, type Outcome, outcomeOf, type Report, runControl } from './drive.ts';

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');
export const NO_SYNCS = ['--require', join(import.meta.dirname, 'no-syncs.cjs')];
const KILLED_AFTER_KEY = ['--require', join(import.meta.dirname, 'killed-after-key.cjs')];

const COMMANDS = [
  'init --hosts a --tls',
  'certs',
  'certs --new-authority',
  'certs --renew',
  'certs --drop-old-authority',
  'init --production --hosts a,b --out new/shop',
  'bundle --config new/shop/cluster.json --new-password app',
  'bundle --config new/shop/cluster.json --remove-user prometheus',
  'bundle --config new/shop/cluster.json --add c',
  'bundle --config new/shop/cluster.json --remove a',
];

export function raftkv(cwd: string, line: string, nodeFlags: readonly string[] = []): void {
  execFileSync(process.execPath, [...nodeFlags, BIN, ...line.split(' ')], { cwd, stdio: 'pipe' });
}

export async function cutCommands(fileSystem: string): Promise<Report> {
  const drive = new Drive(resolve('operator'), fileSystem);
  const outcomes: Outcome[] = [];
  for (const line of COMMANDS) outcomes.push(await cutAfter(drive, line, () => raftkv(drive.path, line)));
  const rotate = (flags: readonly string[]) => () => raftkv(drive.path, 'certs --new-authority', flags);
  const killed = () => assert.throws(rotate(KILLED_AFTER_KEY), { signal: 'SIGKILL' });
  outcomes.push(await cutAfter(drive, 'certs --new-authority, killed', killed, true), await cutFirstSpawn(fileSystem));
  return { outcomes, control: await runControl(() => cutAfter(drive, 'certs --new-authority', rotate(NO_SYNCS))) };
}

/** Nodes cannot use their data without the generated cluster name, so it must be durable before they have any. */
async function cutFirstSpawn(fileSystem: string): Promise<Outcome> {
  const drive = new Drive(resolve('project'), fileSystem);
  const spawner = spawn(process.execPath, [BIN, 'spawn'], { cwd: drive.path, stdio: 'ignore' });
  const exited = once(spawner, 'exit');
  while (!existsSync(join(drive.path, 'raftkv-data/node-1'))) {
    assert.equal(spawner.exitCode, null);
    await setTimeout(10);
  }
  spawner.kill();
  await exited;
  const [found, expected] = [drive.listAfterCut(), drive.list()];
  const files = ['raftkv-data/cluster.json', 'raftkv-data/.gitignore'];
  const lost = files.filter((name) => !found.has(name) || found.get(name) !== expected.get(name));
  return outcomeOf('the first spawn', 1, files.length, lost);
}
