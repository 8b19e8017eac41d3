import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, startCluster, until } from '../../../support/cluster.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { converse } from '../../../support/text-client.ts';

describe('raftkv export of the past', () => {
  let cluster: Cluster;
  beforeAll(async () => {
    cluster = await startCluster({ nodes: 1, inProcess: true });
  });
  afterAll(() => cluster.stop());

  const send = (requests: string) => converse(cluster.node(1).clientPort, requests);
  const waitPast = (timeMs: number) => until('a later time', async () => Date.now() > timeMs + 1 || undefined);
  const exportAt = (timeMs: number, prefix: string) =>
    cluster.command('export', '--at', new Date(timeMs).toISOString(), '--prefix', prefix);

  it('has the items of that moment, without later writes and deletions', async () => {
    await send('set a:1 3 0 3\r\nold\r\nset a:2 0 0 1\r\nx\r\nset other 0 0 1\r\nx\r\n');
    const { stdout } = await cluster.command('export', '--prefix', 'a:');
    const timeMs = Date.now();
    await waitPast(timeMs);
    await send('set a:1 0 0 3\r\nnew\r\ndelete a:2\r\nset a:3 0 0 1\r\nx\r\n');
    expect(stdout).toBe('{"key":"a:1","value":"old","flags":3}\n{"key":"a:2","value":"x"}\n');
    expect(await exportAt(timeMs, 'a:')).toMatchObject({ code: 0, stdout });
    expect((await cluster.command('export', '--at', 'latest')).stdout).toBe((await cluster.command('export')).stdout);
  });

  it('omits an item from the moment at which it expires', { tags: 'long' }, async () => {
    const reply = await send('set b:1 0 1 1\r\nx\r\nlist b: e\r\n');
    // On a very slow machine, the item has expired before the listing.
    const expiresAtMs = Number(/ e(\d+)/.exec(reply)?.[1] ?? Date.now());
    await waitPast(expiresAtMs);
    expect(await exportAt(expiresAtMs, 'b:')).toMatchObject({ code: 0, stdout: '' });
    if (reply.includes('kb:1')) expect((await exportAt(expiresAtMs - 1, 'b:')).stdout).toContain('"b:1"');
  });

  it.each([
    [['--at', '2001-01-01'], 1, 'HISTORY_UNAVAILABLE'],
    [['--at', '2200-01-01'], 1, 'outside the restorable range'],
    [['--at', 'yesterday'], 2, 'ISO 8601'],
    [['--at', '1m', '--backup', 'file'], 2, 'cannot be used with'],
    [['--archive', 'directory'], 2, '--archive needs --at'],
  ])('rejects %j', async (flags, code, text) => {
    expect(await cluster.command('export', ...flags)).toEqual({
      code,
      stdout: '',
      stderr: expect.stringContaining(text),
    });
  });

  it('reads a backup without a configuration, and warns of a pending flush', async () => {
    await send('set c:1 5 4102444800 1\r\nx\r\nflush_all 100000\r\n');
    const file = join(cluster.folder, 'backup');
    await cluster.command('snapshot', 'save', file);
    const { stderr } = await runCommandInProcess(['export', '--backup', file, '--config', 'other.json']);
    expect(stderr).toContain('--config cannot be used with --backup');
    expect(await runCommandInProcess(['export', '--backup', file, '--prefix', 'c:*'])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('not a wildcard'),
    });
    expect(await runCommandInProcess(['export', '--backup', file, '--prefix', 'c:'])).toEqual({
      code: 0,
      stdout: '{"key":"c:1","value":"x","flags":5,"expiresAt":"2100-01-01T00:00:00Z"}\n',
      stderr: expect.stringMatching(/flush_all is pending[\s\S]*Exported 1 item from a backup of cluster test as of/),
    });
  });
});
