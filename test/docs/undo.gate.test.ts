import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { startClusterWithUsers } from '../cli/commands/undo/cluster-with-users.ts';

/**
 * Runs the `tested` commands of docs/guides/undo.md on a three-node cluster, after making the mistakes that the guide
 * describes. Change ids and times in the commands are replaced with the real ones.
 */

const guide = readFileSync(resolve(import.meta.dirname, '../../docs/guides/undo.md'), 'utf8');

/** Ignores ids, times, sizes and the order of listed keys, but not counts, keys or values. */
function shapeOf(output: string): string[] {
  return output
    .replace(/^Source: .*\n|^(replaying|restoring|downloading) .*\n/gm, '')
    .replace(/\d{4}-\d\d-\d\dT[\d:.]+|\b\d+\.\d+\b|(entry|session) \d+|--config \S+|\d+ bytes/g, '#')
    .replace(/ +/g, ' ')
    .trim()
    .split('\n')
    .sort();
}

it('docs/guides/undo.md repairs a flush and a bad deployment as shown', async () => {
  vi.stubEnv('TZ', 'UTC');
  const { cluster, connectAs } = await startClusterWithUsers();
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await cluster.stop();
  });
  const [shop, deploy] = [await connectAs('shop'), await connectAs('deploy')];
  const backup = join(cluster.folder, 'before.snapshot');
  const actual = new Map([['before.snapshot', backup]]);
  const mark = async (time: string) => {
    await sleep(5);
    actual.set(time, new Date().toISOString());
    await sleep(5);
  };
  /** Returns the output of the section's last command. */
  const follow = async (heading: string, applyCode = 0) => {
    let shown = '';
    const section = guide.split(/^## /m).find((text) => text.startsWith(heading)) ?? '';
    const examples = [...section.matchAll(/^```console tested\n\$ raftkv (.+)\n([\s\S]*?)^```$/gm)];
    expect(examples.length).toBeGreaterThan(0);
    for (const [, line = '', expected = ''] of examples) {
      const [command = '', pattern = ''] = line.split(' | grep ');
      const { code, stdout, stderr } = await cluster.command(
        ...command.split(' ').map((word) => actual.get(word) ?? word),
      );
      expect(code, `${command}\n${stderr}`).toBe(command.includes('--apply') ? applyCode : 0);
      shown = stdout
        .split('\n')
        .filter((row) => row.includes(pattern))
        .join('\n');
      if (expected !== '') expect(shapeOf(stderr + shown), command).toEqual(shapeOf(expected));
      const [, flushId] = /^(\S+) .* flush_all \(/m.exec(stdout) ?? [];
      if (flushId !== undefined) actual.set('5512.0', flushId);
    }
    return shown;
  };

  const items = { 'config:currency': 'EUR', 'shop:orders:1': 'paid', 'shop:orders:2': 'paid', 'shop:stock:42': '17' };
  for (const [key, value] of Object.entries(items)) await shop.set(key, value);
  await mark('2027-01-02T14:02Z');
  await deploy.request('flush_all\r\n');
  await shop.set('shop:orders:3', 'new');
  await shop.set('shop:stock:42', '0');
  await follow('Undo a flush_all', 1);
  await follow('Resolve a conflict');
  await mark('2027-01-02T14:10Z');
  await deploy.set('config:currency', 'undefined');
  await deploy.set('config:beta', 'true');
  const preview = await follow('Revert a bad deployment');
  const [, printed = ''] = /^ +raftkv (undo .* --apply)$/m.exec(preview) ?? [];
  expect(await cluster.command(...printed.replace(/ --config \S+/, '').split(' '))).toMatchObject({ code: 0 });
  await follow('Back up an earlier moment');

  const found = await shop.gets(...Object.keys(items), 'shop:orders:3', 'config:beta');
  expect(Object.fromEntries(found.map(({ key, value }) => [key, value]))).toEqual({ ...items, 'shop:orders:3': 'new' });
});
