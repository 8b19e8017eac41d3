import { execFileSync, type SpawnOptions, spawn, spawnSync } from 'node:child_process';
import { resolve } from 'node:path';

/** The maintainer's checkout. */
export const ROOT = resolve(import.meta.dirname, '../..');

export const git = (...args: string[]) => execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim();

/** Like `git`, but returns an empty string if the command fails. */
export function gitOrEmpty(...args: string[]): string {
  const { status, stdout } = spawnSync('git', args, { cwd: ROOT, encoding: 'utf8' });
  return status === 0 ? stdout.trim() : '';
}

/** Runs a command with its output shown, and throws if it fails. */
export async function run([program = '', ...args]: readonly string[], options: SpawnOptions): Promise<void> {
  options.signal?.throwIfAborted();
  const child = spawn(program, args, { stdio: ['ignore', 'inherit', 'inherit'], ...options });
  child.on('error', ({ message }) => console.error(message));
  // Unlike `once`, this also waits for an aborted command, whose directory the caller may remove next.
  const code = await new Promise((resolve) => child.on('close', resolve));
  if (code !== 0) throw new Error(`\`${program} ${args.join(' ')}\` did not succeed.`);
}

/** Without variables such as `RAFTKV_CONFIG`, which could point a check at the maintainer's own cluster. */
export const ENVIRONMENT = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !name.startsWith('RAFTKV_')),
);
