import { readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { explainTemporaryError, makeTemporaryDirectory, TemporaryFile } from '../../src/base/temporary-files.ts';
import { TMPDIR_VARIABLE, withSlashes } from '../support/platform.ts';

const namesTmpdir = {
  message: expect.stringContaining(`(${TMPDIR_VARIABLE})`),
  remedy: expect.stringMatching(`^Set ${TMPDIR_VARIABLE}`),
};

it('reads back any bytes at their offsets, also between writes and after it is cleared', () => {
  const file = new TemporaryFile();
  onTestFinished(() => file.close());
  for (const texts of [['a', '\0\xff\n'.repeat(50_000), '', 'é'], ['new']]) {
    for (const text of texts) expect(file.read(file.add(text), text.length)).toBe(text);
    expect(file.read(0, file.byteLength)).toBe(texts.join(''));
    file.clear();
  }
});

it('names TMPDIR if the directory is missing', () => {
  vi.stubEnv(TMPDIR_VARIABLE, join(import.meta.dirname, 'missing'));
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(() => new TemporaryFile()).toThrow(expect.objectContaining(namesTmpdir));
  expect(() => makeTemporaryDirectory('raftkv-')).toThrow(expect.objectContaining(namesTmpdir));
});

it.each(['EROFS', 'ENOSPC', 'EACCES'])('names TMPDIR after %s', (code) => {
  expect(explainTemporaryError(Object.assign(new Error(), { code, path: '/tmp/x' }))).toMatchObject(namesTmpdir);
});

it('is the only module that uses the temporary directory, so that every command explains its errors', () => {
  const source = resolve(import.meta.dirname, '../../src');
  const files = readdirSync(source, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.ts'));
  const users = files.filter((name) => readFileSync(join(source, name), 'utf8').includes('tmpdir()'));
  expect(users.map(withSlashes)).toEqual(['base/temporary-files.ts']);
});
