/**
 * Runs the client programs of this folder, in a secure cluster's directory:
 *
 *   PROGRAM USER PASSWORD with-ids|without-ids URL...
 *
 * For each job's key on its input, a program increments `count:USER`, tries to claim the job by adding the key with the
 * value USER, and prints the two statuses. It resends each write until the status is below 500.
 */
import { execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';
import { hasPython } from '../../support/python.ts';
import { passwordOf } from '../../support/users.ts';

export const LANGUAGES = ['curl', 'python', 'go'] as const;
export type Language = (typeof LANGUAGES)[number];
export type Mode = 'with-ids' | 'without-ids';

function has(program: string, ...args: string[]): boolean {
  const isInstalled = spawnSync(program, args).status === 0;
  if (!isInstalled) console.warn(`skipped: no ${program} on this machine`);
  return isInstalled;
}

export const hasLanguages: boolean = [hasPython, has('curl', '--version'), has('go', 'version')].every(Boolean);

/** Compiles the Go program into `folder`, and returns each language's command. */
export async function buildClients(folder: string): Promise<Record<Language, readonly string[]>> {
  const source = (extension: string) => join(import.meta.dirname, `client.${extension}`);
  const binary = join(folder, 'client');
  const env = { ...process.env, HOME: folder, GOCACHE: join(folder, 'go-cache') };
  await promisify(execFile)('go', ['build', '-o', binary, source('go')], { cwd: folder, env });
  return { curl: ['bash', source('sh')], python: ['python3', '-B', source('py')], go: [binary] };
}

/** Starts a program until the end of the test. Returns a function that gives it a job, and returns whether it won. */
export function startClient(
  [program = '', ...args]: readonly string[],
  { user, mode, urls, cwd }: { user: string; mode: Mode; urls: readonly string[]; cwd: string },
): (job: string) => Promise<boolean> {
  // The caller's environment may name an HTTP proxy.
  const env = { PATH: process.env['PATH'] };
  const argv = [...args, user, passwordOf(user), mode, ...urls];
  const child = spawn(program, argv, { cwd, env, detached: true, stdio: ['pipe', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  onTestFinished(async () => {
    // The process group includes the shell's curl.
    if (child.pid !== undefined && child.exitCode === null) process.kill(-child.pid, 'SIGKILL');
    await closed;
  });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return async (job) => {
    child.stdin.write(`${job}\n`);
    const { value = 'nothing' } = await lines.next();
    if (value !== '200 204' && value !== '200 412') throw new Error(`${user} reported ${value} for ${job}`);
    return value === '200 204';
  };
}
