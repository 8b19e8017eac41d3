import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { Op } from '../../../src/kv/operations/operations.ts';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { arithmetic, packet, responsesOf, storage } from '../../support/binary-packets.ts';
import { connectPatiently, newClient, serveStore } from '../../support/client-port.ts';
import { ask } from '../../support/http-client.ts';
import { converse, turn } from '../../support/text-client.ts';
import { loginsOf, permissionsOf, textLogin } from '../../support/users.ts';
import { commandOf } from '../../support/write-command.ts';

const USERS = { anonymous: { write: [''] }, shop: { write: ['s:'] } };
/** The size of an item with a key of three bytes and a value of one. */
const ITEM_BYTES = 204;
const messageOf = (bytes: number, prefix = 'b:') => `quota exceeded: prefix "${prefix}" is limited to ${bytes} bytes`;
const exceeded = (bytes: number, prefix?: string) => `SERVER_ERROR ${messageOf(bytes, prefix)}\r\n`;
const set = (key: string, value = '1') => `set ${key} 0 0 ${value.length}\r\n${value}\r\n`;
const repeat = (count: number, request: (i: number) => string) =>
  Array.from({ length: count }, (_, i) => request(i)).join('');
const until = (condition: () => boolean) => vi.waitUntil(condition, { timeout: 60_000, interval: 1 });

async function serve(quotas: Record<string, number>) {
  const warn = vi.fn();
  const credentials = createCredentials(loginsOf(USERS), permissionsOf(USERS, true, quotas));
  const http = { host: '127.0.0.1', port: 0, ownHost: 'localhost', origins: [] };
  const served = await serveStore({}, undefined, { credentials, http, logger: { ...silentLogger, warn } });
  return {
    ...served,
    warn,
    send: (requests: string) => converse(served.port, requests),
    reload: (changed: Record<string, number>, enforce = true) =>
      credentials.replace(loginsOf(USERS), permissionsOf(USERS, enforce, changed)),
  };
}

/** Stores `b:1`, and then lowers its quota to 100 bytes. */
async function serveOverQuota() {
  const served = await serve({});
  await served.send(set('b:1', '99'));
  served.reload({ 'b:': 100 });
  return served;
}

describe('a prefix that is over its quota', () => {
  it.each([
    set('b:2'),
    set('b:1', '100'),
    'add b:2 0 0 0\r\n\r\n',
    'replace b:1 0 0 3\r\n100\r\n',
    'cas b:1 0 0 3 1\r\n100\r\n',
    'append b:1 0 0 1\r\n1\r\n',
    'prepend b:1 0 0 1\r\n1\r\n',
    'cas b:1 0 0 3 1 keepttl\r\nabc\r\n',
    'ms b:2 1 ME\r\n1\r\n',
    'ms b:1 3 C1\r\n100\r\n',
    'ms b:1 1 MA q\r\n1\r\n',
    `ms ${btoa('b: 2')} 1 b\r\n1\r\n`,
    'ma b:2 N0\r\n',
    'mg b:2 N30\r\n',
    'mg b:2 N30 T30\r\n',
  ])('rejects %j, and changes nothing', async (request) => {
    const { send, replica, server } = await serveOverQuota();
    expect(await send(`${request}mg b:1 v\r\n`)).toBe(`${exceeded(100)}VA 2\r\n99\r\n`);
    expect([replica.machine.items, server.quotas[0]?.rejectedWrites, server.counters.store_no_memory]).toEqual([
      1, 1, 0,
    ]);
  });

  it.each([
    [set('b:1', '11'), 'STORED'],
    [set('b', 'outside'), 'STORED'],
    ['delete b:1\r\n', 'DELETED'],
    ['touch b:1 10\r\n', 'TOUCHED'],
    ['incr b:1 1\r\n', '100'],
    ['ma b:1 N0\r\n', 'HD'],
    ['mg b:1 N30\r\n', 'HD'],
    ['mg b:2 T30\r\n', 'EN'],
    [`begin\r\ncheck b:1 1\r\ndelete b:1\r\n${set('b:2')}commit\r\n`, 'COMMITTED 2'],
    [`begin\r\ncas b:1 0 -1 0 1\r\n\r\n${set('b:2')}commit\r\n`, 'COMMITTED 2'],
    ['cas b:1 0 0 3 1 keepttl\r\n100\r\n', 'STORED'],
    ['begin\r\ncas b:1 0 0 3 1 keepttl\r\n100\r\ncommit\r\n', 'STORED'],
  ])('accepts %j', async (request, reply) => {
    const { send } = await serveOverQuota();
    expect((await send(request)).split('\r\n')).toContain(reply);
  });

  it.each(['', 'check b:1 1\r\ncheck b:3 0\r\n'])(
    'rejects a whole transaction with the conditions %j, and ends it',
    async (checks) => {
      const { send } = await serveOverQuota();
      expect(await send(`begin\r\n${checks}${set('s:1')}${set('b:2')}commit\r\nmg s:1\r\n`)).toBe(
        `OK\r\n${exceeded(100)}EN\r\n`,
      );
    },
  );

  it('rejects binary and HTTP writes', async () => {
    const { send, server } = await serveOverQuota();
    const append = packet(Opcode.append, { key: 'b:1', value: '1', cas: 1n });
    const binary = await send(
      storage(Opcode.setQ, 'b:2', '1') + append + arithmetic(Opcode.increment, 'b:2', 1n, 0n, 0),
    );
    expect(responsesOf(binary)).toMatchObject(Array(3).fill({ status: 0x82, value: messageOf(100) }));
    const body = JSON.stringify({ operations: [{ op: 'set', key: 'b:2', value: '1' }] });
    for (const route of ['PUT /items/b%3A2', 'POST /transactions']) {
      const response = await ask(server.httpPort ?? 0, route, { body });
      expect([response.status, JSON.parse(response.body)]).toMatchObject([
        507,
        { code: 'QUOTA_EXCEEDED', error: messageOf(100) },
      ]);
    }
  });

  it('is only logged and counted if the file is not enforced, and is free again without its quota', async () => {
    const { send, reload, warn, server } = await serveOverQuota();
    reload({ 'b:': 100 }, false);
    expect(await send(set('b:2') + set('b:3'))).toBe('STORED\r\nSTORED\r\n');
    expect(server.quotas).toMatchObject([{ rejectedWrites: 0, unenforcedWrites: 2 }]);
    expect(warn.mock.calls).toMatchObject([
      [{ user: 'anonymous' }, 'quota not enforced: prefix "b:" is limited to 100 bytes'],
    ]);
    reload({});
    expect(await send(set('b:4'))).toBe('STORED\r\n');
  });
});

describe('a write that exceeds a quota, and whose condition is false', () => {
  const STALE = 999;
  const ADD = 'add b:1 0 0 3\r\n100\r\n';
  const transaction = (command: string) => `begin\r\n${set('b:3')}${command}commit\r\n`;
  const FALSE_CONDITIONS = [
    [ADD, 'NOT_STORED'],
    ['replace b:2 0 0 3\r\n100\r\n', 'NOT_STORED'],
    [`cas b:1 0 0 3 ${STALE}\r\n100\r\n`, 'EXISTS'],
    [`cas b:1 0 0 3 ${STALE} keepttl\r\nabc\r\n`, 'EXISTS'],
    ['cas b:2 0 0 3 1\r\n100\r\n', 'NOT_FOUND'],
    ['ms b:1 3 ME\r\n100\r\n', 'NS'],
    [`ms ${btoa('b:1')} 3 b ME k Oa\r\n100\r\n`, 'NS'],
    [`ms b:1 3 C${STALE} q\r\n100\r\n`, 'EX'],
    [`ms b:1 3 C${STALE} c k\r\n100\r\n`, 'EX'],
    ['ms b:2 3 MR\r\n100\r\n', 'NS'],
    ['ms b:2 3 C1\r\n100\r\n', 'NF'],
    [transaction(`cas b:1 0 0 1 ${STALE}\r\n1\r\n`), 'NOT_COMMITTED 2 EXISTS'],
    [transaction(`check b:1 ${STALE}\r\n`), 'NOT_COMMITTED 2 EXISTS'],
    [transaction('check b:1 0\r\n'), 'NOT_COMMITTED 2 EXISTS'],
    [transaction('check b:2 1\r\n'), 'NOT_COMMITTED 2 NOT_FOUND'],
  ];

  it.each(FALSE_CONDITIONS)('gets the same reply as without a quota: %j', async (request, reply) => {
    const { send, reload, replica, server } = await serveOverQuota();
    const limited = await send(request);
    expect(limited).toContain(reply);
    expect([replica.machine.items, replica.get('b:1')?.value, server.quotas[0]?.rejectedWrites]).toEqual([1, '99', 0]);
    reload({});
    expect(limited).toBe(await send(request));
  });

  it.each([ADD, 'replace b:2 0 0 1\r\n1\r\n'])('fails a transaction at its position: %j', async (command) => {
    const { send, replica } = await serveOverQuota();
    expect(await send(transaction(command))).toBe('OK\r\nNOT_COMMITTED 2 NOT_STORED\r\n');
    expect([replica.machine.items, replica.get('b:1')?.value]).toEqual([1, '99']);
  });

  it('gets its usual status in the binary protocol', async () => {
    const { send, reload } = await serveOverQuota();
    const requests = [
      storage(Opcode.add, 'b:1', '100'),
      storage(Opcode.replace, 'b:2', '100'),
      storage(Opcode.setQ, 'b:1', '100', { cas: BigInt(STALE) }),
      storage(Opcode.set, 'b:2', '100', { cas: 1n }),
    ].join('');
    const limited = responsesOf(await send(requests));
    expect(limited.map(({ status }) => status)).toEqual([2, 1, 2, 1]);
    reload({});
    expect(limited).toEqual(responsesOf(await send(requests)));
  });

  it('gets its usual response over HTTP', async () => {
    const { server, reload } = await serveOverQuota();
    const operations = [{ op: 'cas', key: 'b:1', value: '100', cas: `${STALE}` }];
    const sendAll = async () => {
      const port = server.httpPort ?? 0;
      const responses = await Promise.all([
        ask(port, 'PUT /items/b%3A1', { body: '100', headers: { 'if-none-match': '*' } }),
        ask(port, 'PUT /items/b%3A1', { body: '100', headers: { 'if-match': `"${STALE}"` } }),
        ask(port, 'PUT /items/b%3A2', { body: '100', headers: { 'if-match': '"1"' } }),
        ask(port, 'PUT /items/b%3A2', { body: '100', headers: { 'if-match': '*' } }),
        ask(port, 'POST /transactions', { body: JSON.stringify({ operations }) }),
      ]);
      return responses.map(({ status, body }) => ({ status, ...JSON.parse(body) }));
    };
    const limited = await sendAll();
    expect(limited.map(({ code }) => code)).toEqual([...Array(4).fill('CONDITION_FAILED'), 'NOT_COMMITTED']);
    reload({});
    expect(limited).toEqual(await sendAll());
  });

  it.each([
    [`1 ${ADD}`, 'NOT_STORED'],
    ['1 ms b:1 3 ME\r\n100\r\n', 'NS'],
    [`1 cas b:1 0 0 3 ${STALE}\r\n100\r\n`, 'EXISTS'],
    ['1 replace b:2 0 0 3\r\n100\r\n', 'NOT_STORED'],
    [`begin\r\ncas b:1 0 0 3 ${STALE}\r\n100\r\n1 commit\r\n`, 'OK\r\nNOT_COMMITTED 1 EXISTS'],
  ])(
    'uses its sequence number in a session, and still fails if it is resent after a delete: %j',
    async (request, reply) => {
      const { send, replica } = await serveOverQuota();
      const first = await send(`session\r\n${request}2 delete b:1\r\n`);
      const [, id] = /^OK (\S+) 0\r\n/.exec(first) ?? [];
      expect(first).toBe(`OK ${id} 0\r\n${reply}\r\nDELETED\r\n`);
      const resent = await send(`session ${id} 1\r\n${request}`);
      expect(resent).toBe(`OK ${id} 2\r\n${reply}\r\n`);
      expect(replica.machine.items).toBe(0);
    },
  );

  it.each([
    [ADD, 'NOT_STORED\r\n'],
    ['ms b:1 3 ME\r\n100\r\n', 'NS\r\n'],
    [transaction(ADD), 'OK\r\nNOT_COMMITTED 2 NOT_STORED\r\n'],
    [transaction('check b:1 0\r\n'), 'OK\r\nNOT_COMMITTED 2 NOT_FOUND\r\n'],
  ])('stores nothing even if another connection deletes the item first: %j', async (request, reply) => {
    const { send, replica } = await serveOverQuota();
    const propose = replica.propose.bind(replica);
    vi.spyOn(replica, 'propose').mockImplementation((command, completion) => {
      // The quota check has read the item by now: its own proposal is an `mg`.
      if (command.op !== Op.metaGet)
        propose(commandOf(Op.delete, 'b:1', ''), { onWriteResult() {}, onWriteFailed() {} });
      propose(command, completion);
    });
    const actual = await send(request);
    expect(replica.machine.items).toBe(0);
    expect(actual).toBe(reply);
  });
});

describe('a quota', () => {
  it('can be filled to the byte, and applies together with the quotas around it', async () => {
    const { send } = await serve({ b: 3 * ITEM_BYTES, 'b:': ITEM_BYTES, 'b/': 9999 });
    expect(await send(['b:1', 'b:2', 'b/1', 'b/2', 'b/3'].map((key) => set(key)).join(''))).toBe(
      `STORED\r\n${exceeded(ITEM_BYTES)}STORED\r\nSTORED\r\n${exceeded(3 * ITEM_BYTES, 'b')}`,
    );
  });

  const LARGE = 'x'.repeat(500);
  it.each<[string, (i: number) => string]>([
    ['new items', (i) => set(`b:new${i}`)],
    ['appends', () => `append b:0 0 0 500\r\n${LARGE}\r\n`],
    ['reads that create items', (i) => `mg b:new${i} N0\r\n`],
    ['adds after deletes', (i) => `delete b:${i % 10}\r\nadd b:${i % 10} 0 0 500\r\n${LARGE}\r\n`],
    ['moves of the same item', (i) => `begin\r\ndelete b:big\r\n${set(`b:new${i}`)}commit\r\n`],
  ])('is not exceeded by pipelined %s', async (_name, request) => {
    const { send, replica } = await serve({ 'b:': 5000 });
    await send(set('b:big', LARGE) + repeat(10, (i) => set(`b:${i}`)));
    expect(await send(repeat(50, request))).toContain(exceeded(5000));
    expect(replica.machine.storeBytes).toBeLessThanOrEqual(5000);
  });

  it('is not exceeded by many connections that fill it together', async () => {
    const { send, replica } = await serve({ 'b:': 5000 });
    await Promise.all(Array.from({ length: 30 }, (_, client) => send(repeat(10, (i) => set(`b:${client}:${i}`)))));
    expect(replica.machine.storeBytes).toBeLessThanOrEqual(5000);
    expect(replica.machine.items).toBe(24);
  });

  it('is at most doubled by many connections that have waited for the same free space', async () => {
    const { send, replica } = await serve({ 'b:': 1_000 });
    const fill = (key: string) => set(key, 'x'.repeat(200));
    replica.hold = true;
    const churn = send(`${fill('b:x')}delete b:x\r\n`.repeat(100));
    // Two sets, two deletes and a sync.
    await until(() => replica.pendingWrites === 5);
    const fills = Array.from({ length: 30 }, (_, i) => send(fill(`b:${i}`)));
    await until(() => replica.pendingWrites === 35);
    replica.release();
    await Promise.all([churn, ...fills]);
    expect(replica.machine.storeBytes).toBeLessThanOrEqual(2_000);
  });

  it('rejects no write that fits after the writes before it', async () => {
    const { send } = await serve({ 'b:': ITEM_BYTES });
    const replies = await send(repeat(10, (i) => `${set(`b:${i}`)}${set(`b:${i}`)}delete b:${i}\r\n`));
    expect(replies).toBe('STORED\r\nSTORED\r\nDELETED\r\n'.repeat(10));
  });

  it('rejects no write that fits while other connections keep reserving the free space', async () => {
    const { send, replica } = await serve({ 'b:': 4 * ITEM_BYTES });
    const churn = (key: string) => send(`${set(key)}delete ${key}\r\n`.repeat(200));
    const replies = await Promise.all(['b:1', 'b:2', 'b:3'].map(churn));
    expect(new Set(replies.join('').trim().split('\r\n'))).toEqual(new Set(['STORED', 'DELETED']));
    expect(replica.machine.items).toBe(0);
  });

  it('rejects no write because the node has yet to apply a delete, even right after a rejection', async () => {
    const { port, replica } = await serve({ 'b:': ITEM_BYTES });
    const client = await newClient(port);
    client.send(set('b:1') + set('b:2'));
    await client.reply(`STORED\r\n${exceeded(ITEM_BYTES)}`);
    replica.hold = true;
    replica.propose(commandOf(Op.delete, 'b:1', ''), { onWriteResult() {}, onWriteFailed() {} });
    client.end(set('b:2'));
    await until(() => replica.pendingWrites === 2 || client.received !== '');
    replica.release();
    expect(await client.rest()).toBe('STORED\r\n');
  });

  it('rejects no write based on a sync that started before the write arrived', async () => {
    const { port, send, replica, server } = await serve({ 'b:': ITEM_BYTES });
    await send(set('b:1'));
    const client = await newClient(port);
    replica.hold = true;
    client.send(set('b:2'));
    await until(() => replica.pendingWrites === 1);
    const bytesRead = server.counters.bytes_read;
    client.end(set('b:3'));
    await until(() => server.counters.bytes_read > bytesRead);
    // Another node has acknowledged a delete, which this node applies only with its next proposal.
    vi.spyOn(replica, 'propose').mockImplementationOnce((command, completion) => {
      replica.propose(commandOf(Op.delete, 'b:1', ''), { onWriteResult() {}, onWriteFailed() {} });
      replica.propose(command, completion);
    });
    replica.release();
    expect(await client.rest()).toBe(`${exceeded(ITEM_BYTES)}STORED\r\n`);
  });

  it('keeps the space of a write that has timed out, until the node is back', async () => {
    const { send, replica } = await serve({ 'b:': ITEM_BYTES });
    replica.hold = true;
    for (const reply of [/outcome unknown/, /no quorum\r\n/, /no quorum\r\n/]) {
      const sending = send(set('b:1'));
      await until(() => replica.pendingWrites === 1);
      replica.fail('timeout');
      expect(await sending).toMatch(reply);
    }
    replica.release();
    expect(await send(set('b:2'))).toBe('STORED\r\n');
  });

  it('limits new writes while a large store is still being counted', async () => {
    const { send, replica, reload, server } = await serve({});
    for (let i = 0; i < 9000; i++)
      replica.propose(commandOf(Op.set, `s:${i}`, ''), { onWriteResult() {}, onWriteFailed() {} });
    await turn();
    let resumeCounting = () => {};
    const slice = new Promise<void>((resolve) => {
      resumeCounting = resolve;
    });
    vi.spyOn(replica.scheduler, 'waitForSlice').mockReturnValue(slice);
    reload({ 'b:': 5000 });
    const proposals: string[] = [];
    replica.proposals = proposals;
    const sending = send(repeat(100, (i) => set(`b:${i}`)));
    await Promise.race([sending, until(() => proposals.length > 40)]);
    expect(server.quotas[0]?.isCounted).toBe(false);
    resumeCounting();
    expect(await sending).toBe('STORED\r\n'.repeat(24) + exceeded(5000).repeat(76));
  });

  it('appears in `stats quotas` only for users who may read its prefix', async () => {
    const { send } = await serve({ '': 9999, 'b:': 1, 's:': 500 });
    await send(set('s:1'));
    expect(await send(`${textLogin('shop')}stats quotas\r\n`)).toBe(
      'STORED\r\nSTAT s%3A:bytes 204\r\nSTAT s%3A:limit_maxbytes 500\r\nSTAT s%3A:enforced yes\r\nEND\r\n',
    );
  });
});

describe('a session at its quota', () => {
  it('gets the original result for a resent write, on any connection', async () => {
    const { send, replica } = await serve({ 'b:': ITEM_BYTES + 1 });
    const append = (number: number) => `${number} append b:1 0 0 1\r\n2\r\n`;
    const first = await send(`${set('b:1')}session\r\n${append(1)}${append(1)}`);
    const [, id] = /OK (\S+) 0\r\nSTORED\r\nSTORED\r\n$/.exec(first) ?? [];
    expect(await send(`session ${id} 1\r\n${append(1)}${append(2)}${append(2)}`)).toBe(
      `OK ${id} 1\r\nSTORED\r\n${exceeded(ITEM_BYTES + 1).repeat(2)}`,
    );
    expect(replica.get('b:1')?.value).toBe('12');
  });

  it('does not wait for the log again for each rejected write in a pipeline', async () => {
    const { send, replica } = await serveOverQuota();
    replica.proposals = [];
    await send(`session\r\n${repeat(50, (i) => `${2 * i + 1} ${set('b:2')}${2 * i + 2} incr b:1 1\r\n`)}`);
    expect(replica.proposals.filter((proposal) => proposal.startsWith('metaGet')).length).toBeLessThan(5);
  });

  it('is resumed by the client library once for many rejected writes, and keeps the others in order', async () => {
    const { port, replica } = await serveOverQuota();
    const store = connectPatiently({ nodes: [`127.0.0.1:${port}`], timeoutMs: 60_000 });
    onTestFinished(() => store.close());
    replica.proposals = [];
    const pairs = Array.from({ length: 50 }, () => Promise.allSettled([store.set('b:2', '1'), store.incr('b:1')]));
    expect(await Promise.all(pairs)).toMatchObject(
      pairs.map((_, i) => [{ status: 'rejected' }, { value: BigInt(100 + i) }]),
    );
    expect(replica.proposals.filter((proposal) => proposal === 'resumeSession').length).toBeLessThan(10);
  });

  it('reports QUOTA_EXCEEDED in the client library, and applies each write in between once', async () => {
    const { port } = await serveOverQuota();
    const store = connectPatiently({ nodes: [`127.0.0.1:${port}`], timeoutMs: 60_000 });
    onTestFinished(() => store.close());
    const writes = [
      () => store.set('b:2', '1'),
      () => store.incr('b:3'),
      () => store.update('b:4', () => '1'),
      () => store.transact(async (transaction) => transaction.set('b:5', '1')),
    ];
    const error = { code: 'QUOTA_EXCEEDED', message: expect.stringContaining(messageOf(100)) };
    await Promise.all(
      [...writes, ...writes].flatMap((write) => [expect(write()).rejects.toMatchObject(error), store.incr('b:1')]),
    );
    expect(await store.get('b:1')).toBe('107');
  });
});
