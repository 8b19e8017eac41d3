import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import { describeFileError, explainFileError } from '../../src/base/file-errors.ts';
import { platformHas } from '../support/platform.ts';
import { systemError } from '../support/system-error.ts';

const directory = fs.mkdtempSync(join(tmpdir(), 'raftkv-file-errors-'));
const at = (name: string) => join(directory, name);
beforeEach(() => {
  fs.writeFileSync(at('file'), 'x');
  fs.mkdirSync(at('full/inner'), { recursive: true });
});
afterEach(() => {
  for (const name of fs.readdirSync(directory)) fs.rmSync(at(name), { recursive: true });
});
afterAll(() => fs.rmdirSync(directory));

function errorOf(operation: () => unknown): unknown {
  try {
    operation();
  } catch (error) {
    return error;
  }
  throw new Error('the operation succeeded');
}

function expectExplanation(operation: () => unknown, code: string, message: string): void {
  const cause = errorOf(operation);
  const explained = explainFileError(cause);
  expect(explained).toMatchObject({ code, message, remedy: expect.stringMatching(/\.$/) });
  expect(explained?.cause).toBe(cause);
}

/** A user id that does not own this test's files. */
const OTHER_USER = 54_321;
const asUser = (user: number) => vi.spyOn(process as { getuid(): number }, 'getuid').mockReturnValue(user);

describe('a file system error', () => {
  it.each(['EEXIST', 'EISDIR', 'ENOTDIR', 'ENOTEMPTY'])('%s does not blame the parent of a vanished file', (code) => {
    expect(explainFileError(systemError(code, 'open', at('gone')))).toMatchObject({
      code: 'FILE_SYSTEM_FAILED',
      message: `open of ${at('gone')} failed with ${code}`,
    });
  });

  it.each<[what: string, operation: () => unknown, code: string, message: () => string]>([
    [
      'a file as the parent of a directory',
      () => fs.mkdirSync(at('file/a/b'), { recursive: true }),
      'FILE_IN_THE_WAY',
      () => `${at('file')} is a file, not a directory`,
    ],
    [
      'a file in place of a directory',
      () => fs.mkdirSync(at('file'), { recursive: true }),
      'FILE_IN_THE_WAY',
      () => `${at('file')} is a file, not a directory`,
    ],
    [
      'a file that is read as a directory',
      () => fs.readdirSync(at('file')),
      'FILE_IN_THE_WAY',
      () => `${at('file')} is a file, not a directory`,
    ],
    [
      'a file that exists',
      () => fs.openSync(at('file'), 'wx'),
      'FILE_IN_THE_WAY',
      () => `${at('file')} already exists`,
    ],
    [
      'a directory in place of a file',
      () => fs.openSync(at('full'), 'w'),
      'FILE_IN_THE_WAY',
      () => `${at('full')} is a directory, not a file`,
    ],
    [
      'a directory that is removed as a file',
      () => fs.rmSync(at('full')),
      'FILE_IN_THE_WAY',
      () => `${at('full')} is a directory, not a file`,
    ],
    [
      'a directory that is not empty',
      () => fs.rmdirSync(at('full')),
      'FILE_IN_THE_WAY',
      () => `${at('full')} is not empty`,
    ],
    ['a missing file', () => fs.openSync(at('none'), 'r'), 'FILE_MISSING', () => `${at('none')} does not exist`],
    [
      'the missing directory of a new file',
      () => fs.openSync(at('none/b/c'), 'w'),
      'FILE_MISSING',
      () => `the directory ${at('none')} does not exist`,
    ],
  ])('names %s', (_, operation, code, message) => expectExplanation(operation, code, message()));

  it.runIf(platformHas('unprivileged symlinks'))('names a dangling symbolic link', () => {
    fs.symlinkSync(at('nowhere'), at('dangling'));
    const message = `${at('dangling')} is a link to a path that does not exist`;
    expectExplanation(() => fs.mkdirSync(at('dangling/a'), { recursive: true }), 'FILE_MISSING', message);
  });

  it.each<[code: string, syscall: string, path: string | undefined, explained: string, message: RegExp]>([
    [
      'EROFS',
      'open',
      '/data/meta',
      'FILE_SYSTEM_READ_ONLY',
      /^\/data\/meta cannot be changed: its file system is read-only$/,
    ],
    ['EMFILE', 'open', undefined, 'TOO_MANY_OPEN_FILES', /this process .*EMFILE/],
    ['ENFILE', 'open', '/data/meta', 'TOO_MANY_OPEN_FILES', /system-wide .*ENFILE/],
    ['ENOSPC', 'write', undefined, 'DISK_FULL', /^the disk of \/data\/node-1 is full$/],
    [
      'EFBIG',
      'write',
      undefined,
      'FILE_SYSTEM_FAILED',
      /^\/data\/node-1 would exceed the file size limit of this process/,
    ],
    ['EIO', 'read', undefined, 'FILE_SYSTEM_FAILED', /^read of \/data\/node-1 failed with EIO$/],
    ['EBUSY', 'rename', '/data/node-1', 'FILE_SYSTEM_FAILED', /rename of .* failed with EBUSY/],
    ['EXDEV', 'rename', '/data/node-1', 'FILE_SYSTEM_FAILED', /rename of .* failed with EXDEV/],
    ['ENOTSUP', 'fsync', '/data/node-1', 'FILE_SYSTEM_FAILED', /fsync of .* failed with ENOTSUP/],
    ['ELOOP', 'open', '/data/node-1', 'FILE_SYSTEM_FAILED', /open of .* failed with ELOOP/],
  ])('%s from %s has a code, a message and a remedy', (code, syscall, path, explained, message) => {
    expect(explainFileError(systemError(code, syscall, path), '/data/node-1')).toMatchObject({
      code: explained,
      message: expect.stringMatching(message),
      remedy: expect.stringMatching(/./),
    });
  });

  describe.runIf(platformHas('user ids'))('about access', () => {
    it('names the directory that denies access, its owner and the user of this process', () => {
      asUser(OTHER_USER);
      const { uid } = fs.statSync(directory);
      fs.chmodSync(at('full'), 0o750);
      const explained = explainFileError(systemError('EACCES', 'mkdir', at('full/a/b')));
      expect(explained).toMatchObject({
        code: 'FILE_ACCESS_DENIED',
        message: `${at('full/a/b')} cannot be accessed (EACCES); ${at('full')} belongs to user ${uid} and has mode 750; this process runs as user ${OTHER_USER}`,
        remedy: `Run raftkv as user ${uid} (with sudo), or give user ${OTHER_USER} access to ${at('full')}, or choose another path.`,
      });
    });

    it('suggests changing the owner of a data directory, but never of a parent directory', () => {
      asUser(OTHER_USER);
      const remedyFor = (path: string, dataDirectory: string) =>
        explainFileError(systemError('EACCES', 'open', path), dataDirectory)?.remedy;
      expect(remedyFor(at('full/inner/meta'), at('full'))).toContain(`chown -R ${OTHER_USER} ${at('full')}`);
      const missing = at('data/node-1');
      expect(remedyFor(missing, missing)).toContain(`mkdir -p ${missing} && chown -R ${OTHER_USER} ${missing}`);
      // A copied command must not affect a different directory.
      const spaced = at('data old/node-1');
      expect(remedyFor(spaced, spaced)).toContain(`chown -R ${OTHER_USER} '${spaced}'`);
      expect(remedyFor('/raftkv-data/node-1', '/raftkv-data/node-1')).not.toMatch(/chown -R \d+ \/($|[ .])/);
    });

    it('does not suggest changing the owner if the files belong to the user of this process', () => {
      asUser(fs.statSync(directory).uid);
      expect(explainFileError(systemError('EPERM', 'open', at('file')))?.remedy).toMatch(/lsattr/);
    });
  });

  it('on an open file names the directory, also if closing the file failed too', () => {
    const readOnly = fs.openSync(at('file'), 'r');
    const single = errorOf(() => fs.writeSync(readOnly, 'x'));
    fs.closeSync(readOnly);
    // What `writeFile` throws on an rclone mount.
    const double = Object.assign(new AggregateError([], 'EPERM: operation not permitted, write'), { code: 'EPERM' });
    const socket = Object.assign(new Error('write EPERM'), { code: 'EPERM', syscall: 'write' });
    expect([single, double, socket].map((error) => explainFileError(error, '/archive'))).toMatchObject([
      { code: 'FILE_SYSTEM_FAILED', message: 'write of /archive failed with EBADF' },
      { message: 'write of /archive failed with EPERM', remedy: expect.stringContaining('object store') },
      null,
    ]);
  });

  it('is distinguished from all other errors', () => {
    const others = [
      new Error('a bug'),
      new RaftkvError('WAL_DAMAGED', 'damaged'),
      systemError('ECONNREFUSED', 'connect'),
      systemError('EACCES', 'listen'),
      'text',
    ];
    expect(others.map((error) => explainFileError(error))).toEqual(others.map(() => null));
  });
});

it('calls a file "it", and leaves alone the words that contain its name', () => {
  const error = errorOf(() => fs.readFileSync('ex'));
  expect(describeFileError(error, 'ex')).toBe('it does not exist');
});
