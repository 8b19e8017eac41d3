import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { devNull, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { type LoginSource, loadLogin, rereading } from '../../../src/cli/admin/credentials.ts';
import { platformHas } from '../../support/platform.ts';

let folder: string;
let file: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-credentials-'));
  file = join(folder, 'users');
  writeFileSync(file, 'ada:first\n');
});
afterEach(() => rmSync(folder, { recursive: true }));

/** Returns the logins that one connection attempt after another sends to a node that accepts only `accepted`. */
function attempts(login: LoginSource, accepted: string): string[] {
  const sent = [login.current()];
  while (sent.at(-1) !== accepted && login.switchFrom(sent.at(-1) ?? '')) sent.push(login.current());
  return sent;
}

it('sends a new password at once, for the same user', async () => {
  const login = await loadLogin(file, { keepsUser: true });
  writeFileSync(file, 'bob:other\nada:second\n');
  expect(attempts(login, 'ada second')).toEqual(['ada second']);
});

it('keeps its login, with a warning, if the file has only other users', async () => {
  const onFailure = vi.fn();
  const login = await loadLogin(file, { keepsUser: true, onFailure });
  writeFileSync(file, 'bob:other\n');
  expect(attempts(login, '')).toEqual(['ada first']);
  expect(onFailure).toHaveBeenCalledOnce();
});

it('follows the first line to another user, if it has no session to keep', async () => {
  const login = await loadLogin(file, { keepsUser: false });
  writeFileSync(file, 'bob:other\nada:first\n');
  expect(login.current()).toBe('bob other');
});

it('rereads a file although an unused path is not a file', () => {
  const current = rereading([file, folder, devNull], () => readFileSync(file, 'utf8'));
  writeFileSync(file, 'changed');
  expect(current()).toBe('changed');
});

it('returns to the old password until the nodes have the new one', async () => {
  const login = await loadLogin(file, { keepsUser: true });
  writeFileSync(file, 'ada:second\n');
  expect(attempts(login, 'ada first')).toEqual(['ada second', 'ada first']);
  expect(attempts(login, 'ada first')).toEqual(['ada first']);
  expect(attempts(login, 'ada second')).toEqual(['ada first', 'ada second']);
});

it("tries the user's other password when a node has dropped the first", async () => {
  writeFileSync(file, 'ada:first\nbob:other\nada:second\n');
  const login = await loadLogin(file, { keepsUser: true });
  expect(attempts(login, 'ada second')).toEqual(['ada first', 'ada second']);
  expect(attempts(login, 'ada second')).toEqual(['ada second']);
});

it('skips a comment before the first login', async () => {
  writeFileSync(file, '#user:password\nada:first\n');
  expect((await loadLogin(file, { keepsUser: true })).current()).toBe('ada first');
});

it('gives up if no password works', async () => {
  const login = await loadLogin(file, { keepsUser: true });
  expect(attempts(login, '')).toEqual(['ada first']);
  writeFileSync(file, 'ada:second\n');
  expect(attempts(login, '')).toEqual(['ada second', 'ada first', 'ada second']);
});

it('warns once about a missing file, and reads it when it is back', async () => {
  const onFailure = vi.fn();
  const login = await loadLogin(file, { keepsUser: true, onFailure });
  rmSync(file);
  expect([login.current(), login.current()]).toEqual(['ada first', 'ada first']);
  expect(onFailure).toHaveBeenCalledOnce();
  writeFileSync(file, 'ada:second\n');
  expect(login.current()).toBe('ada second');
});

it.runIf(platformHas('FIFOs'))('does not open a pipe again, which would block', () => {
  const read = vi.fn();
  const current = rereading([file], read);
  rmSync(file);
  execFileSync('mkfifo', [file]);
  current();
  expect(read).toHaveBeenCalledOnce();
});
