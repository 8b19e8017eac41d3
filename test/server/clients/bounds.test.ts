import { describe, expect, it, vi } from 'vitest';
import { SIGNED_BOUND_LEVEL } from '../../../src/base/versions.ts';
import { Op } from '../../../src/kv/operations/operations.ts';
import { RequestCopy } from '../../../src/server/requests/request-copy.ts';
import { newClient } from '../../support/client-port.ts';
import type { FakeReplicaOptions } from '../../support/fake-replica.ts';
import { ask } from '../../support/http-client.ts';
import { credentialsOf } from '../../support/users.ts';
import { ABSENT, PATIENCE, reasonOf, serve, transactionOf } from './request-id-store.ts';

const INT64_MAX = `${2n ** 63n - 1n}`;
const DEBT_OF_30 = `${2n ** 64n - 30n}`;
const UINT64_MAX = `${2n ** 64n - 1n}`;
const COMMITTED = expect.stringMatching(/^COMMITTED \d+$/);
const BAD_LINE = 'CLIENT_ERROR bad command line format';
const USERS = { anonymous: { write: ['n', 'order', 'quota:'], read: ['public'] } };
const TAKE_ONE = { op: 'sumdown', key: 'n', min: 0 };

const set = (key: string, value: string) => `set ${key} 0 0 ${value.length}\r\n${value}`;

/** A store with a text connection and an HTTP port. */
async function newStore(options: Parameters<typeof serve>[0] = {}, replicaOptions: FakeReplicaOptions = {}) {
  const node = await serve(options, replicaOptions);
  const client = await newClient(node.server.port);
  const say = async (...lines: string[]) => {
    client.send(`${lines.join('\r\n')}\r\nmn\r\n`);
    return (await client.reply('MN\r\n')).split('\r\n').slice(0, -2);
  };
  return {
    ...node,
    say,
    transact: async (...lines: string[]) => (await say('begin', ...lines, 'commit')).slice(1),
    post: (...operations: object[]) => node.send('POST /transactions', transactionOf(...operations)),
    items: () => Object.fromEntries([...node.replica.machine.entries()].map(([key, { value }]) => [key, value])),
  };
}

/** The stored value, the command, its amount and bound, and the value afterward. Null stands for a refusal. */
const CASES = [
  ['10', 'sumdown', '10', '0', '0'],
  ['10', 'sumdown', '11', '0', null],
  ['3  ', 'sumdown', '1', '2', '2'],
  ['3', 'sumdown', '2', '2', null],
  ['3', 'sumdown', '0', '5', '3'],
  ['3', 'sumup', '2', '5', '5'],
  ['3', 'sumup', '3', '5', null],
  ['9', 'sumup', '0', '5', '9'],
  [undefined, 'sumdown', '1', '0', null],
  [undefined, 'sumup', '5', '005', '5'],
  [undefined, 'sumup', '6', '5', null],
  ['1', 'sumup', UINT64_MAX, UINT64_MAX, null],
  [INT64_MAX, 'sumup', '1', UINT64_MAX, null],
  ['0', 'sumup', INT64_MAX, UINT64_MAX, INT64_MAX],
  [DEBT_OF_30, 'sumdown', '1', '0', null],
  [DEBT_OF_30, 'sumup', '29', '0', UINT64_MAX],
  [DEBT_OF_30, 'sumup', '35', '5', '5'],
  [DEBT_OF_30, 'sumup', '36', '5', null],
  [UINT64_MAX, 'sumdown', '1', UINT64_MAX, null],
] as const;

describe('a sum with a bound', () => {
  it.each(CASES)('turns %s with %s %s and the bound %s into %s', async (before, op, by, bound, after) => {
    const { say, transact, post, items } = await newStore();
    const reset = () => say('delete order', before === undefined ? 'delete n' : set('n', before));
    const line = `${op} n ${by} 0 ${bound}`;
    const expected = after === null ? { n: before } : { n: after, order: 'x' };

    await reset();
    expect(await say(line)).toEqual([after ?? 'OUT_OF_BOUNDS']);
    expect(items()).toEqual({ n: expected.n });

    await reset();
    const replies = await transact(set('order', 'x'), line);
    expect(replies).toEqual(after === null ? ['NOT_COMMITTED 2 OUT_OF_BOUNDS'] : ['STORED', after, COMMITTED]);
    expect(items()).toEqual(expected);

    await reset();
    const sum = { op, key: 'n', by, [op === 'sumup' ? 'max' : 'min']: bound };
    const { status, body } = await post({ op: 'set', key: 'order', value: 'x' }, sum);
    expect({ status, ...JSON.parse(body) }).toMatchObject(
      after === null
        ? { status: 409, code: 'NOT_COMMITTED', operation: 2, reason: 'outOfBounds' }
        : { status: 200, results: ['stored', after] },
    );
    expect(items()).toEqual(expected);
  });

  it('gives its TTL only to a new counter, and counts an expired one as 0', async () => {
    const { say, replica, pass } = await newStore();
    await say('set order 7 0 1\r\n5');
    expect(await say('sumup n 5 2 9', 'sumdown n 1 60 0', 'sumdown order 1 2 0')).toEqual(['5', '4', '4']);
    expect(replica.get('n')).toMatchObject({ flags: 0 });
    pass(3);
    expect(await say('sumdown n 1 0 0')).toEqual(['OUT_OF_BOUNDS']);
    expect(replica.get('order')).toMatchObject({ value: '4', flags: 7 });
  });

  it('rejects an invalid bound in the text protocol', async () => {
    const { say, transact, items } = await newStore();
    await say(set('n', '5'));
    for (const bound of ['-1', '+1', '1.0', '1e1', 'x', `${2n ** 64n}`, '9'.repeat(21), 'noreply', '0 9', '0 noreply'])
      for (const line of [`sumdown n 1 0 ${bound}`, `sumup n 1 0 ${bound}`]) {
        expect(await say(line), line).toEqual([BAD_LINE]);
        expect(await transact(set('order', 'x'), line), line).toEqual([`NOT_COMMITTED 2 ${BAD_LINE}`]);
      }
    expect(items()).toEqual({ n: '5' });
  });

  it('rejects an invalid or misplaced bound over HTTP', async () => {
    const { say, post, items } = await newStore();
    await say(set('n', '5'));
    const invalid = [-1, 0.5, 2 ** 53, null, true, '', ' 1', '-1', `${2n ** 64n}`, [0], {}];
    const operations = [
      ...invalid.flatMap((bound) => [
        { op: 'sumdown', min: bound },
        { op: 'sumup', max: bound },
      ]),
      { op: 'sumdown', max: -1 },
      { op: 'sumup', min: 'Infinity' },
      { op: 'sumup', min: 2, max: 1 },
      { op: 'decr', min: 0 },
      { op: 'incr', max: 9 },
      // A listed item, whose other metadata is dropped.
      { op: 'decr', min: 0, size: 1 },
    ];
    for (const operation of operations) {
      const { status, body } = await post({ key: 'n', ...operation });
      expect({ status, body }, JSON.stringify(operation)).toEqual({
        status: 400,
        body: expect.stringMatching(/operation 1: .*(min|max)/),
      });
    }
    expect(items()).toEqual({ n: '5' });
  });

  it('rejects an item that is not a number', async () => {
    const { say, post } = await newStore();
    expect(await say(set('n', '-1'), 'sumdown n 1 0 0')).toEqual(['STORED', expect.stringContaining('non-numeric')]);
    expect(reasonOf(await post(TAKE_ONE))).toBe('409 nonNumeric');
  });

  it('yields to a conflict anywhere in its transaction, and otherwise reports the first bound', async () => {
    const { say, transact, post } = await newStore();
    await say(set('order', 'x'));
    expect(await transact('sumdown n 1 0 0', 'check order 0')).toEqual(['NOT_COMMITTED 2 EXISTS']);
    expect(await transact('check order 0', 'sumdown n 1 0 0')).toEqual(['NOT_COMMITTED 1 EXISTS']);
    expect(await transact('sumup a 1 0 1', 'sumdown n 1 0 0', 'sumup b 2 0 1')).toEqual([
      'NOT_COMMITTED 2 OUT_OF_BOUNDS',
    ]);
    expect(reasonOf(await post(TAKE_ONE, { op: 'add', key: 'order', value: 'y' }))).toBe('409 notStored');
  });

  it('gets the same answer when a session resends it, and does not halt the session', async () => {
    const { say, items } = await newStore();
    const [opened = ''] = await say(set('n', '1'), 'session').then((replies) => replies.slice(1));
    const writes = ['1 sumdown n 1 0 0', '2 sumdown n 1 0 0', 'begin', 'sumdown n 1 0 0', '3 commit', '4 incr n 5'];
    const replies = ['0', 'OUT_OF_BOUNDS', 'OK', 'NOT_COMMITTED 1 OUT_OF_BOUNDS', '5'];
    expect(await say(...writes)).toEqual(replies);
    await say(`session ${opened.split(' ')[1]} 1`);
    expect(await say(...writes)).toEqual(replies);
    expect(items()).toEqual({ n: '5' });
  });

  it('replays its refusal for a request ID, even after a restock', async () => {
    const { say, port, items } = await newStore();
    const buy = (id: string) => ask(port, `POST /transactions?requestId=${id}`, transactionOf(TAKE_ONE));
    const first = await buy('a');
    expect(reasonOf(first)).toBe('409 outOfBounds');
    await say(set('n', '5'));
    expect(await buy('a')).toMatchObject({ status: 409, body: first.body, headers: { 'idempotent-replayed': 'true' } });
    for (const _ of [1, 2]) expect((await buy('b')).body).toContain('["4"]');
    expect(items()).toEqual({ n: '4' });
  });

  it('needs write permission', async () => {
    const { say, transact, post, items } = await newStore({ credentials: credentialsOf(USERS) });
    for (const line of ['sumup public 1 0 9', 'sumdown public 1 0 0']) {
      expect(await say(line)).toEqual([expect.stringMatching(/^CLIENT_ERROR permission denied/)]);
      expect(await transact(line)).toEqual([expect.stringMatching(/^NOT_COMMITTED 1 CLIENT_ERROR permission denied/)]);
    }
    expect(await post({ ...TAKE_ONE, key: 'public' })).toMatchObject({ status: 403 });
    expect(await say('sumup n 1 0 9')).toEqual(['1']);
    expect(items()).toEqual({ n: '1' });
  });

  it.each([
    ['alone', (line: string) => [line]],
    ['in a transaction', (line: string) => ['begin', line, 'commit']],
  ])('needs quota for the digits of a new counter, not for those of its bound: %s', async (_, linesOf) => {
    const sample = await newStore();
    await sample.say(set('quota:n', '99'));
    const credentials = credentialsOf(USERS, true, { 'quota:': sample.replica.machine.storeBytes });
    const { say, items } = await newStore({ credentials });
    expect(await say(...linesOf('sumup quota:n 100 0 100'))).toContainEqual(expect.stringContaining('quota exceeded'));
    expect(await say(...linesOf(`sumup quota:n 99 0 ${UINT64_MAX}`))).toContain('99');
    expect(await say(...linesOf('sumup quota:n 1 0 100'))).toContain('100');
    expect(items()).toEqual({ 'quota:n': '100' });
  });

  it('needs no quota for a decrease that creates no counter', async () => {
    const { say, post, items } = await newStore({ credentials: credentialsOf(USERS, true, { 'quota:': 1 }) });
    expect(await post({ op: 'sumdown', key: 'quota:n' })).toMatchObject({ status: 200 });
    expect(await say('sumdown quota:n 1 -1 0')).toEqual(['OUT_OF_BOUNDS']);
    expect(await post({ op: 'sumdown', key: 'quota:n', ttl: 9 })).toMatchObject({ status: 507 });
    expect(items()).toEqual({});
  });

  it("tells a lock's queue that it may create the key, in a transaction or not", async () => {
    const { say, transact, replica } = await newStore();
    vi.spyOn(replica.lockWaiters, 'hasQueues', 'get').mockReturnValue(true);
    const reportAttempt = vi.spyOn(replica.lockWaiters, 'reportAttempt').mockReturnValue();
    await transact('sumup a 1 0 1');
    await say('sumup b 1 0 1');
    expect(reportAttempt.mock.calls).toEqual([['a'], ['b']]);
  });

  it('shows only its changes to watchers and subscribers', async () => {
    const { say, transact, server } = await newStore();
    const [watcher, subscriber] = [await newClient(server.port), await newClient(server.port)];
    watcher.send('watch mutations\r\n');
    subscriber.send('follow * v\r\n');
    await Promise.all([watcher.reply('OK\r\n'), subscriber.reply('\r\n')]);
    await say('sumdown refused 1 0 0', 'sumup n 12 0 99999');
    await transact(set('refused', 'x'), 'sumdown n 13 0 0');
    await transact('sumdown missing 1 -1', 'sumdown n 5 0 000');
    expect((await watcher.reply('size=1\n')).match(/key=.*/g)).toEqual([
      expect.stringMatching(/^key=n status=stored cmd=incr .* size=2$/),
      expect.stringMatching(/^key=n status=stored cmd=decr .* size=1$/),
    ]);
    await expect.poll(() => subscriber.received, PATIENCE).toMatch(/^VA 1 kn c2\r\n7\r\nEN /m);
    expect(subscriber.received).not.toMatch(/refused|missing/);
  });
});

it('a bound reads its counter unsigned below the level that sees debts, so that old logs replay unchanged', async () => {
  const { say, replica } = await newStore({}, { level: SIGNED_BOUND_LEVEL - 1 });
  const sums = [
    set('n', DEBT_OF_30),
    'sumup n 31 0 100',
    'sumdown n 1 0 0',
    set('n', INT64_MAX),
    `sumup n 1 0 ${UINT64_MAX}`,
  ];
  expect(await say(...sums)).toEqual(['STORED', 'OUT_OF_BOUNDS', `${2n ** 64n - 31n}`, 'STORED', `${2n ** 63n}`]);
  replica.machine.raiseLevel(SIGNED_BOUND_LEVEL);
  expect(await say(...sums)).toEqual(['STORED', '1', '0', 'STORED', 'OUT_OF_BOUNDS']);
});

it('a request ID keeps the refusal that a cluster below level 11 has recorded for it', async () => {
  const { say, port, items } = await newStore();
  const buy = () => ask(port, 'POST /transactions?requestId=a', transactionOf(TAKE_ONE));
  await say(set('n', '5'));
  vi.spyOn(RequestCopy.prototype, 'propose').mockImplementationOnce(function (this: RequestCopy, command, completion) {
    const cause = Buffer.from('boundsUnavailable');
    this.propose(command.begin(Op.reject, cause, 0, 0).setStorageFields(0, 0, 0, cause.length), completion);
  });
  expect(await buy()).toMatchObject({ status: 501 });
  expect(await buy()).toMatchObject({ status: 501, headers: { 'idempotent-replayed': 'true' } });
  expect(items()).toEqual({ n: '5' });
});

describe('the counters of conflicts and bounds', () => {
  it.each([
    [['begin', 'check n 0', 'sumdown n 9 0 0', 'commit'], 1, 0],
    [['begin', 'guard n', 'commit'], 1, 0],
    [['begin', 'add n 0 0 1', 'x', 'commit'], 1, 0],
    [['add n 0 0 1', 'x'], 1, 0],
    [['cas n 0 0 1 99', 'x', 'cas missing 0 0 1 99', 'x'], 2, 0],
    [['md n C99', 'md missing C99', 'ms n 1 ME', 'x'], 3, 0],
    [['sumdown n 9 0 0', 'begin', 'sumup n 9 0 9', 'commit'], 0, 2],
    [
      ['get missing', 'delete missing', 'md missing', 'incr missing 1', 'touch missing 1', 'append missing 0 0 1', 'x'],
      0,
      0,
    ],
    [['sumdown n 1 0 0', 'begin', 'delete n', 'delete n', 'commit'], 0, 0],
  ])('count %j as %i and %i', async (lines, conflicts, outOfBounds) => {
    const { say, server } = await newStore();
    await say(set('n', '5'), ...lines);
    expect(server.counters).toMatchObject({ write_conflicts: conflicts, writes_out_of_bounds: outOfBounds });
  });

  it('do not count the retries of a session', async () => {
    const { say, server } = await newStore();
    const writes = ['1 sumdown n 1 0 0', 'begin', 'sumdown n 1 0 0', '2 commit', '3 cas n 0 0 1 99', 'x'];
    await say('session', ...writes, ...writes, 'sumdown n 1 0 0');
    expect(server.counters).toMatchObject({ write_conflicts: 1, writes_out_of_bounds: 3 });
  });

  it('count an HTTP request once per request ID', async () => {
    const { say, send, server } = await newStore();
    await say(set('n', '0'));
    for (const _ of [1, 2]) {
      await send('POST /transactions?requestId=a', transactionOf(TAKE_ONE));
      await send('POST /transactions?requestId=b', transactionOf({ op: 'check', key: 'n', cas: '0' }));
      await send('PUT /items/n?requestId=c', { body: 'x', headers: ABSENT });
      await send('DELETE /items/n?requestId=d', { headers: { 'if-match': '"99"' } });
      await send('DELETE /items/missing?requestId=e');
    }
    expect(server.counters).toMatchObject({ write_conflicts: 3, writes_out_of_bounds: 1 });
  });
});
