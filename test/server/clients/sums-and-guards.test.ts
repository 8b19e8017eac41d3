import { createHash } from 'node:crypto';
import { describe, expect, it, vi } from 'vitest';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { Denials } from '../../../src/server/access/denials.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { loginsOf, permissionsOf } from '../../support/users.ts';

const USERS = { anonymous: { write: ['k', 'n', 'quota:'], read: ['public'] } };
const MOVED = 'SERVER_ERROR session moved: nothing was changed';
const OUT_OF_ORDER = 'SERVER_ERROR out of order: nothing was changed';
const QUOTA_EXCEEDED = 'SERVER_ERROR quota exceeded: prefix "quota:" is limited to 100 bytes';
const COMMITTED = expect.stringMatching(/^COMMITTED \d+$/);

const digestOf = (value: string) => createHash('sha256').update(value, 'latin1').digest('hex');
const guard = (value: string, flags = 5) => `guard k ${flags} ${digestOf(value)}`;
const set = (key: string, value: string) => `set ${key} 5 100 ${value.length}\r\n${value}`;

/** A store whose clock stands still, and in which `k` is 10, with the flags 5 and a TTL of 100 seconds. */
async function newStore(options: ConstructorParameters<typeof FakeReplica>[0] = {}) {
  const { clock } = createManualClock();
  const replica = new FakeReplica({ clock, ...options });
  const credentials = createCredentials(loginsOf(USERS), permissionsOf(USERS, true, { 'quota:': 100 }));
  const warn = vi.fn();
  const { port } = await serveStore({}, replica, { credentials, denials: new Denials({ warn }) });
  const client = await newClient(port);
  const send = async (...lines: string[]) => {
    client.send(`${lines.join('\r\n')}\r\nmn\r\n`);
    return (await client.reply('MN\r\n')).split('\r\n').slice(0, -2);
  };
  const transact = async (...lines: string[]) => (await send('begin', ...lines, 'commit')).slice(1);
  await send(set('k', '10'));
  return { replica, send, transact, warn, nowMs: clock.wallMs() };
}

describe('a sum', () => {
  it.each([
    ['sumup n 7 0', '7', Number.POSITIVE_INFINITY],
    ['sumup n 18446744073709551615 60', '18446744073709551615', 60],
    ['sumdown n 7 60', '0', 60],
  ])('creates a missing counter: %s', async (line, value, ttlSeconds) => {
    const { transact, replica, nowMs } = await newStore();
    expect(await transact(line)).toEqual([value, 'COMMITTED 2']);
    expect(replica.get('n')).toMatchObject({ value, flags: 0, cas: 2, expiresAtMs: nowMs + ttlSeconds * 1000 });
  });

  it.each([
    ['sumup k 7 60', '17'],
    ['sumup k 18446744073709551615 0', '9'],
    ['sumdown k 3 -1', '7'],
    ['sumdown k 11 0', '0'],
  ])('keeps the flags and TTL of an existing counter: %s', async (line, value) => {
    const { transact, replica, nowMs } = await newStore();
    expect(await transact(line)).toEqual([value, COMMITTED]);
    expect(replica.get('k')).toMatchObject({ value, flags: 5, expiresAtMs: nowMs + 100_000 });
  });

  it('fails its transaction if the item is not a number', async () => {
    const { send, transact, replica } = await newStore();
    await send(set('k', 'text'));
    expect(await transact('sumup n 1 0', 'sumup k 1 0')).toEqual([
      'NOT_COMMITTED 2 CLIENT_ERROR cannot increment or decrement non-numeric value',
    ]);
    expect(replica.get('n')).toBeUndefined();
  });

  it('needs space only for a counter that it stores', async () => {
    const { transact, replica } = await newStore({ storeBytesMax: 300 });
    expect(await transact('sumup k 1 0', 'sumup n 1 0')).toEqual([
      expect.stringContaining('NOT_COMMITTED 2 SERVER_ERROR out of memory'),
    ]);
    expect(await transact('sumup k 1 0', 'sumup n 1 -1')).toEqual(['11', '1', COMMITTED]);
    expect(replica.machine.items).toBe(1);
  });
});

describe('a guard', () => {
  it.each([
    ['the same value and flags', guard('10'), ['OK', 'STORED', COMMITTED]],
    ['a missing item', 'guard n', ['OK', 'STORED', COMMITTED]],
    ['another value', guard('11'), ['NOT_COMMITTED 1 EXISTS']],
    ['other flags', guard('10', 6), ['NOT_COMMITTED 1 EXISTS']],
    ['an unexpected item', 'guard k', ['NOT_COMMITTED 1 EXISTS']],
    ['an item that is gone', `guard n 0 ${digestOf('')}`, ['NOT_COMMITTED 1 NOT_FOUND']],
  ])('recognizes %s', async (_, line, replies) => {
    const { transact, replica } = await newStore();
    expect(await transact(line, set('k', 'new'))).toEqual(replies);
    expect(replica.get('k')?.value).toBe(replies.length === 1 ? '10' : 'new');
  });

  it.each([1, 100_000])('notices each change to a binary value of %i bytes', async (length) => {
    const { send, transact } = await newStore();
    const [first, second] = ['\xfe'.repeat(length), '\xff'.repeat(length)];
    await send(set('k', first));
    expect(await transact(guard(first), set('k', second))).toContainEqual(COMMITTED);
    expect(await transact(guard(first))).toEqual(['NOT_COMMITTED 1 EXISTS']);
    for (const suffix of ['!', '!!']) {
      await send('append k 0 0 1', '!');
      expect(await transact(guard(second + suffix))).toContainEqual(COMMITTED);
    }
  });

  it('must be the first command', async () => {
    const { transact } = await newStore();
    expect(await transact('delete k', 'guard n')).toEqual([
      'NOT_COMMITTED 2 CLIENT_ERROR this command can not be in a transaction',
    ]);
  });
});

describe('a guarded transaction in a session', () => {
  async function newSession() {
    const store = await newStore();
    const [opened = ''] = await store.send('session');
    return { ...store, opened, resume: (next: number) => store.send(`session ${opened.split(' ')[1]} ${next}`) };
  }

  it('is applied once, although its guard is false for a duplicate', async () => {
    const { send } = await newSession();
    const lines = ['begin', guard('10'), 'sumup k 1 0', '1 commit'];
    expect(await send(...lines, ...lines, '2 incr k 1')).toEqual(['OK', 'COMMITTED 3', 'OK', 'COMMITTED 3', '12']);
  });

  it.each([
    ['its guard', [guard('9')], 'NOT_COMMITTED 1 EXISTS'],
    ['another command', [guard('10'), 'incr n 1'], 'NOT_COMMITTED 2 NOT_FOUND'],
  ])('halts the session and frees its number if %s fails', async (_, lines, reply) => {
    const { send, resume, opened } = await newSession();
    expect(await send('begin', ...lines, '1 commit', '2 delete k')).toEqual(['OK', reply, MOVED]);
    expect(await resume(1)).toEqual([opened]);
    expect(await send('2 delete k', '1 incr k 1')).toEqual([OUT_OF_ORDER, '11']);
  });

  it('does not exempt the next write with its number from quotas', async () => {
    const { send, resume } = await newSession();
    await send('begin', guard('9'), '1 commit');
    expect(await send(`1 ${set('quota:a', 'x')}`)).toEqual([MOVED]);
    await resume(1);
    expect(await send(`1 ${set('quota:a', 'x')}`)).toEqual([QUOTA_EXCEEDED]);
  });

  it.each([
    ['a quota', [set('quota:a', 'x')], [QUOTA_EXCEEDED, OUT_OF_ORDER]],
    ['a conflict at a full quota', ['check k 0', set('quota:a', 'x')], ['NOT_COMMITTED 2 EXISTS', MOVED]],
    ['a permission', ['delete public'], [expect.stringContaining('permission denied'), OUT_OF_ORDER]],
  ])('lets no later write through after it is rejected for %s', async (_, lines, replies) => {
    const { send } = await newSession();
    expect(await send('begin', guard('10'), ...lines, '1 commit', '2 delete k')).toEqual(['OK', ...replies]);
  });
});

describe('sums and guards', () => {
  const LINES = ['sumup n 1 0', 'sumdown n 1 0', 'guard n'];

  it.each(LINES)('need a transaction: %s', async (line) => {
    const { send, transact } = await newStore();
    expect(await send(line)).toEqual(['CLIENT_ERROR begin a transaction first: nothing was changed']);
    expect(await transact(line, 'delete k')).toContain('DELETED');
  });

  it('reject malformed lines', async () => {
    const { transact } = await newStore();
    const [digest, longKey] = [digestOf('10'), 'k'.repeat(251)];
    const sums = ['', 'n 1', 'n -1 0', 'n x 0', `n ${2n ** 64n} 0`, 'n 1 x', 'n 1 0 noreply', `${longKey} 1 0`];
    const digests = ['', digest.slice(1), `${digest}0`, digest.toUpperCase(), `${digest} noreply`];
    const guards = ['', longKey, `k x ${digest}`, ...digests.map((each) => `k 5 ${each}`)];
    for (const line of [...sums.map((each) => `sumup ${each}`), ...guards.map((each) => `guard ${each}`)])
      expect(await transact(line, 'delete k'), line).toEqual(['NOT_COMMITTED 1 CLIENT_ERROR bad command line format']);
  });

  it('need write and read permission respectively, and denials are logged', async () => {
    const { transact, warn } = await newStore();
    expect(await transact('guard public')).toEqual(['OK', COMMITTED]);
    for (const line of ['sumup public 1 0', 'sumdown public 1 0', 'guard secret'])
      expect(await transact(line)).toEqual([expect.stringContaining('NOT_COMMITTED 1 CLIENT_ERROR permission denied')]);
    expect(warn.mock.calls.map(([, , { permission }]) => permission)).toEqual(['write', 'write', 'read']);
  });

  it('show only their changes to watchers and subscribers', async () => {
    const { port } = await serveStore();
    const [writer, watcher, subscriber] = [await newClient(port), await newClient(port), await newClient(port)];
    watcher.send('watch mutations\r\n');
    subscriber.send('follow * v\r\n');
    await Promise.all([watcher.reply('OK\r\n'), subscriber.reply('\r\n')]);
    writer.send('begin\r\nguard a\r\nsumup b 12 0\r\nsumdown c 1 0\r\ncommit\r\n');
    expect((await watcher.reply('size=1\n')).match(/key=.*/g)).toEqual([
      expect.stringMatching(/^key=b status=stored cmd=incr .* size=2$/),
      expect.stringMatching(/^key=c status=stored cmd=decr .* size=1$/),
    ]);
    await expect
      .poll(() => subscriber.received, { timeout: 30_000 })
      .toMatch(/^VA 2 kb c1\r\n12\r\nVA 1 kc c1\r\n0\r\nEN /m);
  });
});
