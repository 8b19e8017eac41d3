import { createStorage } from 'unstorage';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import raftkvDriver from '../../src/adapters/unstorage.ts';
import type { Subscription } from '../../src/client/main.ts';
import type { ClientLimits } from '../../src/server/sharing/limits.ts';
import { connectPatiently, serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { credentialsOf, loginsOf, passwordOf, permissionsOf, type UserTable } from '../support/users.ts';

const RETRY_DELAY_MS = 5000;

const usersWith = (read: readonly string[]): UserTable => ({ ops: { write: [''] }, reader: { read } });
const valuesOf = ({ items }: Subscription) =>
  Object.fromEntries([...items].map(([key, { value }]) => [key, `${value}`]));
const until = (check: () => void) => vi.waitFor(check, 60_000);

/** Two nodes with the same items. The reader starts at the first, and its clock advances only in `retry`. */
async function serve(limits: Partial<ClientLimits> = {}) {
  const users = usersWith(['']);
  const [replica, credentials, time] = [new FakeReplica(), credentialsOf(users), createManualClock()];
  const first = await serveStore(limits, replica, { credentials });
  const second = await serveStore(limits, replica, { credentials });
  const nodes = [first, second].map(({ port }) => `127.0.0.1:${port}`);
  const reader = connectPatiently({ nodes, user: 'reader', password: passwordOf('reader') }, () => 0, time.clock);
  const writer = connectPatiently({ nodes: nodes.slice(1), user: 'ops', password: passwordOf('ops') });
  onTestFinished(async () => void (await Promise.all([reader.close(), writer.close()])));
  const denials: string[] = [];
  reader.on('error', ({ code, message }) => code === 'ACCESS_REFUSED' && denials.push(message));
  return {
    reader,
    writer,
    denials,
    firstNode: first.server,
    grant: (prefixes: readonly string[], isEnforced = true) =>
      credentials.replace(loginsOf(users), permissionsOf(usersWith(prefixes), isEnforced)),
    retry: () => time.advance(RETRY_DELAY_MS),
  };
}

describe('when its grant returns', () => {
  it.each([
    { connection: 'shared', hasFailover: false },
    { connection: 'shared', hasFailover: true },
    { connection: 'own', hasFailover: false },
    { connection: 'own', hasFailover: true },
  ])('a mirror gets the writes and deletes that it has missed: %o', async ({ connection, hasFailover }) => {
    const limits = connection === 'own' ? { connectionSubscriptionsMax: 1 } : {};
    const { reader, writer, denials, firstNode, grant, retry } = await serve(limits);
    // Only a user whose permissions are not enforced is sent to another connection at the limit.
    const grantAll = () => grant([''], connection === 'shared');
    grantAll();
    await Promise.all(['a:changed', 'a:deleted', 'a:same'].map((key) => writer.set(key, 'old')));
    const healthy = await reader.follow('b:');
    const mirror = await reader.follow('a:');
    expect(firstNode.connections).toBe(connection === 'own' ? 2 : 1);
    const loop = mirror[Symbol.asyncIterator]();
    await loop.next();
    const nextChanges = loop.next();

    grant(['b:']);
    await until(() => expect(mirror.status).toBe('denied'));
    await Promise.all([writer.set('a:changed', 'new'), writer.delete('a:deleted'), writer.set('a:added', 'new')]);
    if (hasFailover) {
      await firstNode.stop(() => {}, true);
      await healthy.current();
    }
    await writer.set('b:1', 'new');
    await healthy.current();
    expect(valuesOf(healthy)).toEqual({ 'b:1': 'new' });
    expect(valuesOf(mirror)).toEqual({ 'a:changed': 'old', 'a:deleted': 'old', 'a:same': 'old' });
    await expect(mirror.current()).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });

    grantAll();
    retry();
    expect(new Set((await nextChanges).value?.keys())).toEqual(new Set(['a:added', 'a:changed', 'a:deleted']));
    await mirror.current();
    expect(valuesOf(mirror)).toEqual({ 'a:added': 'new', 'a:changed': 'new', 'a:same': 'old' });
    expect({ status: mirror.status, denials: denials.length }).toEqual({ status: 'connected', denials: 1 });
  });

  it("unstorage's watch reports only what has changed", async () => {
    const { reader, writer, denials, grant, retry } = await serve();
    const watched = createStorage({ driver: raftkvDriver({ base: 'app', client: reader }) });
    const written = createStorage({ driver: raftkvDriver({ base: 'app', client: writer }) });
    onTestFinished(() => watched.dispose());
    await Promise.all([written.setItem('same', 1), written.setItem('deleted', 1)]);
    const changes: string[] = [];
    await watched.watch((event, key) => changes.push(`${event} ${key}`));
    grant([]);
    await until(() => expect(denials).toHaveLength(1));
    await Promise.all([written.setItem('added', 1), written.removeItem('deleted')]);
    grant(['']);
    retry();
    await until(() => expect(changes.sort()).toEqual(['remove deleted', 'update added']));
  });
});

it('closing the client ends a denied mirror and its loop', async () => {
  const { reader, grant } = await serve();
  const mirror = await reader.follow('a:');
  grant([]);
  await until(() => expect(mirror.status).toBe('denied'));
  await reader.close();
  for await (const _ of mirror) expect.unreachable();
  expect(mirror.status).toBe('ended');
});
