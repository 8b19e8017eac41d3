import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { connect, hold } from '../../../../src/library/main.ts';
import { until } from '../../../support/cluster.ts';
import { passwordOf } from '../../../support/users.ts';
import { startClusterWithUsers } from './cluster-with-users.ts';

/** Runs the real client, so that a new form of its renewals cannot go unnoticed by `undo`. */

const KEYS = Array.from({ length: 200 }, (_, i) => `workers:${i}`);

it('reverts a bad write, and leaves alone the ephemeral keys whose renewals share requests', async () => {
  const { cluster } = await startClusterWithUsers();
  const store = connect({ nodes: cluster.addresses, user: 'shop', password: passwordOf('shop') });
  onTestFinished(() => store.close().then(() => cluster.stop()));
  await store.set('theme', 'good');
  const holds = await Promise.all(KEYS.map((key) => hold(store, key, 'up', { ttlSeconds: 20 })));
  await sleep(5);
  const selection = ['--user', 'shop', '--since', new Date().toISOString()];
  await sleep(5);
  await store.set('theme', 'bad');
  await until('a shared renewal', async () => {
    const { stdout } = await cluster.command('changes', ...selection, '--prefix', 'workers:', '--json');
    const ids = stdout.match(/"change":"[^"]+"/g) ?? [];
    return new Set(ids).size < ids.length || undefined;
  });

  const { code, stdout } = await cluster.command('undo', ...selection, '--apply', '--json');
  expect({ code, keys: JSON.parse(stdout).keys }).toMatchObject({ code: 0, keys: [{ key: 'theme' }] });
  expect(await store.get('theme')).toBe('good');
  await Promise.all(holds.map((held) => held.release()));
  expect(await store.getMany(KEYS)).toEqual(new Map());
});
