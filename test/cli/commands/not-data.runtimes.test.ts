import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, startCluster } from '../../support/cluster.ts';
import { platformHas } from '../../support/platform.ts';

/** Input that is not data is refused with its cause, and changes nothing. */

const BIN = resolve(import.meta.dirname, '../../../bin/raftkv.js');

let cluster: Cluster;
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, inProcess: true });
  await cluster.command('cli', 'set', 'a', 'old');
});
afterAll(() => cluster?.stop());

describe.runIf(platformHas('POSIX shell'))('a directory as standard input', () => {
  it.each(['cli set a -', 'cli set a --file -', 'cli', 'import - --overwrite', 'snapshot inspect -'])(
    'is refused by raftkv %s',
    async (command) => {
      const directory = openSync(cluster.folder, 'r');
      const env = { ...process.env, RAFTKV_CONFIG: cluster.operatorFile };
      const child = spawn(process.execPath, [BIN, ...command.split(' ')], {
        env,
        stdio: [directory, 'ignore', 'pipe'],
      });
      closeSync(directory);
      const [stderr, [code]] = await Promise.all([text(child.stderr as never), once(child, 'exit')]);
      expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining('standard input is a directory') });
      expect((await cluster.command('cli', 'get', 'a')).stdout).toBe('old');
    },
  );
});

describe.each([251, 3000])('a prefix of %i bytes', (bytes) => {
  const prefix = 'k'.repeat(bytes);
  it.each([
    ['as an argument', [prefix]],
    ['in a pattern', ['--match', `${prefix}*`]],
  ])('is refused by `cli keys` %s, with the limit', async (_, args) => {
    expect(await cluster.command('cli', 'keys', ...args)).toMatchObject({
      code: 65,
      stderr: expect.stringMatching(/at most 250 bytes.*\(REQUEST_INVALID\)/s),
    });
  });
});
