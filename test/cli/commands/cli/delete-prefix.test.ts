import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { deletePrefix, type PrefixDeletion } from '../../../../src/cli/commands/cli/delete-prefix.ts';
import { base64Key } from '../../../../src/memcached/encoding.ts';
import { showErrorsInTerminal } from '../../../support/standard-streams.ts';
import { commandFor, serveCluster } from '../../served-cluster.ts';

const setRequest = (key: string) => `ms ${base64Key(key)} 1 b q\r\nx`;

async function serveKeys(keys: readonly string[]) {
  const cluster = await serveCluster();
  await cluster.send(...keys.map(setRequest));
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => stderr.mockRestore());
  const remove = (changes: Partial<PrefixDeletion>) =>
    deletePrefix({
      prefix: 'a:',
      nodes: [{ address: { host: '127.0.0.1', port: cluster.port }, tls: null, login: null }],
      cluster: 'shop',
      configFile: 'cluster.json',
      readClusterTimeMs: async () => undefined,
      confirm: async () => true,
      signal: new AbortController().signal,
      ...changes,
    });
  const remaining = async () => JSON.parse((await cluster.run('cli', 'keys', '--json')).stdout);
  return { ...cluster, remove, remaining, stderr };
}

describe('raftkv cli delete --prefix', () => {
  it('deletes exactly the keys with the prefix, whatever their bytes, over several pages', async () => {
    const keys = Array.from({ length: 2_100 }, (_, i) => `a:${String.fromCharCode(i % 256)}${i}`);
    const { remove, remaining } = await serveKeys(['a', 'a:', ...keys, 'a;']);
    expect((await remove({})).json).toMatchObject({ done: true, matched: 2_101, deleted: 2_101 });
    expect(await remaining()).toEqual(['a', 'a;']);
  });

  it.each([null, async () => false])('shows the count, but deletes nothing without confirmation', async (confirm) => {
    const { remove, remaining, stderr } = await serveKeys(['a:1', 'a:2']);
    expect((await remove({ confirm })).isSuccess).toBe(false);
    expect(stderr.mock.calls.join()).toContain('has 2 items');
    expect(await remaining()).toHaveLength(2);
  });

  it('stops when interrupted', async () => {
    const { remove } = await serveKeys(['a:1']);
    const stop = new AbortController();
    const confirm = async () => {
      stop.abort();
      return true;
    };
    expect((await remove({ confirm, signal: stop.signal })).json).toMatchObject({ done: false, deleted: 0 });
  });

  it('does not report success if a writer has added keys', async () => {
    const { remove, send } = await serveKeys(['a:1']);
    const confirm = () => send(setRequest('a:2')).then(() => true);
    expect((await remove({ confirm })).json).toMatchObject({ done: false, deleted: 1 });
  });

  it.each([
    ['', 'would match every key'],
    ['*', 'not a wildcard'],
  ])('deletes nothing for the prefix "%s"', async (prefix, message) => {
    showErrorsInTerminal();
    const { run, remaining } = await serveKeys(['a:1']);
    expect((await run('cli', 'delete', '--prefix', prefix, '--yes')).stderr).toContain(message);
    expect(await remaining()).toEqual(['a:1']);
  });

  it('reports a missing permission', async () => {
    const { withUsers } = await serveKeys(['a:1']);
    const run = commandFor([await withUsers({ shop: { read: ['b:'] } })], 'shop');
    expect(await run('cli', 'delete', '--prefix', 'a:', '--yes')).toMatchObject({
      code: 65,
      stderr: expect.stringContaining('permission denied'),
    });
  });
});
