import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import type { Client, Transaction } from '../../src/client/api.ts';
import { createClient } from '../../src/client/client.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { newClient, serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { createManualClock, createSignal } from '../support/manual-clock.ts';
import { limitSessions } from '../support/session-limit.ts';
import { type TextClient, turn } from '../support/text-client.ts';
import { clientOf } from './fake-node.ts';

/** A node backed by `replica`, on a network with fault injection. */
async function newNode(replica: FakeReplica, limits: Parameters<typeof serveStore>[0] = {}) {
  const { port } = await serveStore(limits, replica);
  const signal = createSignal();
  const links = new Set<{ client: Socket; server: Socket; held: Buffer[] }>();
  const seen: string[] = [];
  let session = '';
  let isFrozen = false;
  let freezeAt: string | null = null;
  let lostReplies: RegExp | null = null;
  const relay = createServer({ noDelay: true }, (client) => {
    const link = { client, server: connect(port, '127.0.0.1'), held: [] as Buffer[] };
    links.add(link);
    for (const socket of [client, link.server]) socket.on('error', () => {});
    client.on('data', (chunk) => {
      seen.push(chunk.toString());
      if (freezeAt !== null && chunk.includes(freezeAt)) isFrozen = true;
      if (isFrozen) link.held.push(chunk);
      else link.server.write(chunk);
      signal.changed();
    });
    link.server.on('data', (chunk) => {
      session = /^OK (\S+) \d+\r$/m.exec(chunk.toString())?.[1] ?? session;
      if (!lostReplies?.test(chunk.toString())) client.write(chunk);
      else signal.changed();
    });
    link.server.on('close', () => client.destroy());
  });
  relay.listen(0, '127.0.0.1');
  await once(relay, 'listening');
  onTestFinished(() => {
    for (const { client, server } of links) for (const socket of [client, server]) socket.destroy();
    relay.close();
  });
  return {
    port,
    address: `127.0.0.1:${(relay.address() as AddressInfo).port}`,
    /** The name of the most recently resumed session. */
    session: () => session,
    /** Everything that clients have sent. */
    sent: () => seen.join(''),
    received: (text: string) => signal.until(() => seen.join('').includes(text)),
    /** Stops executing incoming requests. */
    freeze() {
      isFrozen = true;
    },
    /** Freezes when a request that contains `text` arrives. */
    freezeAt(text: string) {
      freezeAt = text;
    },
    /** Executes the requests that arrived while frozen, even if their client is gone. */
    thaw() {
      isFrozen = false;
      for (const { server, held } of links) for (const chunk of held.splice(0)) server.write(chunk);
    },
    /** Keeps executing requests but drops the replies: all of them, or those that match `pattern`. */
    loseReplies(pattern = /^/) {
      lostReplies = pattern;
    },
    findReplies() {
      lostReplies = null;
    },
    hangUp() {
      for (const { client } of links) client.destroy();
    },
    /** Whether a client still has a connection. */
    isInUse: () => [...links].some(({ client }) => !client.destroyed),
  };
}

async function newCluster(clock: Clock = systemClock, replica = new FakeReplica()) {
  const nodes = [await newNode(replica), await newNode(replica)] as const;
  return { replica, nodes, client: clientOf(nodes, clock) };
}

async function ask(client: TextClient, request: string): Promise<string> {
  client.send(request);
  return client.reply('\r\n');
}

async function setTwoKeys(transaction: Transaction): Promise<void> {
  for (const key of ['a', 'b']) transaction.set(key, 'x');
}

describe('writes whose node dies before it has replied', () => {
  it('take effect once, and return the original result', async () => {
    const { replica, nodes, client } = await newCluster();
    await client.set('old', 'x');
    const { unique = '' } = (await client.getItem('old')) ?? {};
    nodes[0].loseReplies();
    const results = Promise.all([
      client.incr('n'),
      client.add('new', 'x'),
      client.cas('old', 'y', unique),
      client.incr('n'),
      client.delete('old'),
    ]);
    while (replica.get('old') !== undefined) await turn();
    nodes[0].hangUp();
    expect(await results).toEqual([1n, true, true, 2n, true]);
    expect(await client.get('n')).toBe('2');
  });

  it('take effect once within transactions, too', async () => {
    const { replica, nodes, client } = await newCluster();
    const count = () =>
      client.transact(async (transaction) => {
        const sum = Number(await transaction.get('n')) + 1;
        for (const key of ['n', 'copy']) transaction.set(key, `${sum}`);
        return sum;
      });
    expect(await count()).toBe(1);
    nodes[0].loseReplies();
    // The reads still succeed, because they fail over to the other node once this one has disconnected.
    const counting = count();
    await nodes[0].received('mg n');
    nodes[0].hangUp();
    expect(await counting).toBe(2);
    nodes[1].loseReplies();
    const writes = client.transact(async (transaction) => {
      for (const key of ['n', 'copy']) transaction.set(key, '7');
    });
    while (replica.get('copy')?.value.toString() !== '7') await turn();
    const other = await newClient(nodes[0].port);
    await ask(other, 'set n 0 0 1\r\n8\r\n');
    nodes[1].hangUp();
    nodes[0].findReplies();
    await writes;
    expect(await client.getMany(['n', 'copy'])).toEqual(
      new Map([
        ['n', '8'],
        ['copy', '7'],
      ]),
    );
  });

  it('keep their order, even if more are in flight than a session caches', { tags: 'long' }, async () => {
    const { nodes, client } = await newCluster();
    await client.set('n', '0');
    nodes[0].freeze();
    const counts = Array.from({ length: 700 }, (_, i) => i + 1);
    const calls = counts.flatMap((i) => [client.incr('n'), client.get('n'), client.set(`key${i}`, `${i}`)]);
    await nodes[0].received('set key1 ');
    nodes[0].hangUp();
    expect(await Promise.all(calls)).toEqual(counts.flatMap((i) => [BigInt(i), `${i}`, undefined]));
  });
});

// After a restore or a recovery, the client gets the same `session ended` reply.
describe.each(['expiry', 'session end'] as const)('a session that ends through %s', (cause) => {
  it.each([
    ['set', (client: Client) => client.set('t', 'A')],
    ['setJson', (client: Client) => client.setJson('t', 'A')],
    ['delete', (client: Client) => client.delete('t')],
    ['touch', (client: Client) => client.touch('t', 100_000)],
    ['deleteAll', (client: Client) => client.deleteAll('t')],
  ])('does not repeat a %s whose reply was lost', async (_, write) => {
    const time = createManualClock();
    const { replica, nodes, client } = await newCluster(systemClock, new FakeReplica({ clock: time.clock }));
    await client.set('t', 'first');
    const state = () => `${replica.get('t')?.cas} ${replica.get('t')?.expiresAtMs}`;
    const before = state();
    nodes[0].loseReplies(/^(STORED|DELETED|TOUCHED|HD)\r\n$/);
    const outcome = write(client).catch((error) => error.code);
    while (state() === before) await turn();
    const other = await newClient(nodes[1].port);
    await ask(other, 'set t 0 0 1\r\nB\r\n');
    if (cause === 'expiry') time.advance(3_600_000);
    else for (const request of [`${nodes[0].session()} 1`, 'end']) await ask(other, `session ${request}\r\n`);
    nodes[0].hangUp();
    expect(await outcome).toBe('OUTCOME_UNKNOWN');
    expect(await client.getItem('t')).toMatchObject({ value: Buffer.from('B'), ttlSeconds: null });
    expect(await client.incr('n')).toBe(1n);
  });
});

describe('a frozen node that resumes with old writes', () => {
  it('undoes nothing', async () => {
    const time = createManualClock();
    const { replica, nodes, client } = await newCluster(time.clock);
    await client.set('a', 'first');
    nodes[0].freeze();
    const frozen = [client.set('a', 'second'), client.delete('b'), client.incr('n')];
    await nodes[0].received('ma n');
    time.advance(3_000);
    await Promise.all(frozen);
    await client.set('a', 'third');
    await client.set('b', 'x');
    nodes[0].thaw();
    const late = await newClient(nodes[0].port);
    expect(await ask(late, 'set late 0 0 1\r\nx\r\n')).toContain('STORED');
    await client.touch('a');
    expect(['a', 'b', 'n'].map((key) => replica.get(key)?.value.toString())).toEqual(['third', 'x', '1']);
  });
});

/** Refuses sessions, as a node does while the disks are full, but accepts writes. */
function replicaWithoutSessions(): FakeReplica {
  const replica = new FakeReplica();
  replica.mayPropose = (op) => op !== Op.beginSession;
  return replica;
}

describe('a client without a session', () => {
  it.each([
    ['set', (client: Client) => client.set('a', 'second')],
    ['delete', (client: Client) => client.delete('a')],
    ['touch', (client: Client) => client.touch('a', 1)],
  ])('does not acknowledge a %s that a frozen node may still apply', async (command, write) => {
    const { nodes, client } = await newCluster(systemClock, replicaWithoutSessions());
    await client.add('a', 'first');
    nodes[0].freezeAt(`${command} a`);
    const outcome = write(client).catch((error) => error.code);
    await nodes[0].received(`${command} a`);
    nodes[0].hangUp();
    expect(await outcome).toBe('OUTCOME_UNKNOWN');
    expect(await client.getItem('a')).toMatchObject({ value: Buffer.from('first'), ttlSeconds: null });
  });

  it('gets one for its first write after the disks were full, which then survives a failover', async () => {
    const { replica, nodes, client } = await newCluster(createManualClock().clock);
    replica.mayPropose = () => false;
    await client.set('a', 'x').catch(() => {});
    replica.mayPropose = () => true;
    nodes[0].freezeAt('ma n');
    const count = client.incr('n');
    await nodes[0].received('ma n');
    nodes[0].hangUp();
    expect(await count).toBe(1n);
  });
});

describe('a session', () => {
  it('that was evicted is replaced without an error', async () => {
    limitSessions(1);
    const { nodes, client } = await newCluster();
    expect(await client.incr('n')).toBe(1n);
    await ask(await newClient(nodes[1].port), 'session\r\n');
    const calls = [client.incr('n'), client.get('n'), client.transact(setTwoKeys), client.incr('n')];
    expect(await Promise.all(calls)).toEqual([2n, '2', undefined, 3n]);
    expect(nodes[0].sent().match(/^session\r$/gm)).toHaveLength(2);
  });

  it('continues after a rejected write', async () => {
    const { client } = await newCluster();
    await client.set('text', 'x');
    const results = await Promise.allSettled([
      client.incr('n'),
      client.set('large', 'x'.repeat(2 * 1024 * 1024)),
      client.incr('n'),
      client.incr('text'),
      client.incr('n'),
    ]);
    const shown = results.map((result) => (result.status === 'fulfilled' ? result.value : result.reason.code));
    expect(shown).toEqual([1n, 'REQUEST_REFUSED', 2n, 'REQUEST_REFUSED', 3n]);
  });

  it('lets no read miss the preceding write, even if an earlier write is rejected', async () => {
    const { client } = await newCluster();
    const refused = client.add('large', 'x'.repeat(2 * 1024 * 1024)).catch((error) => error.code);
    expect(
      await Promise.all([refused, client.set('a', 'x'), client.get('a'), client.incr('n'), client.get('n')]),
    ).toEqual(['REQUEST_REFUSED', undefined, 'x', 1n, '1']);
  });

  it.each([
    ['a refused incr', (client: Client) => client.incr('text')],
    ['a set that is too large', (client: Client) => client.set('large', 'x'.repeat(2 * 1024 * 1024))],
    ['the first transaction', (client: Client) => client.transact(setTwoKeys)],
  ])('lets no read see a later write when it is resumed because of %s', async (_, cause) => {
    const { client } = await newCluster();
    await client.set('text', 'abc');
    const settled = cause(client).catch(() => {});
    const [, read] = await Promise.all([client.set('k', '1'), client.get('k'), client.set('k', '2'), settled]);
    expect([read, await client.get('k')]).toEqual(['1', '2']);
  });

  it('is resumed again after a late resume request of an earlier connection has moved it', async () => {
    const { nodes, client } = await newCluster();
    expect(await client.incr('n')).toBe(1n);
    const earlier = await newClient(nodes[1].port);
    expect(await ask(earlier, `session ${nodes[0].session()} 1\r\n`)).toMatch(/^OK /);
    expect(await Promise.all([client.incr('n'), client.get('n'), client.incr('n')])).toEqual([2n, '2', 3n]);
    expect(nodes[0].sent().match(/^session.*/gm)).toEqual(['session', `session ${nodes[0].session()} 2`]);
  });

  it('keeps the old value of a set that is too large, also after an earlier write is rejected', async () => {
    const { client } = await newCluster();
    await client.set('a', 'old');
    const large = 'x'.repeat(2 * 1024 * 1024);
    const refused = expect.objectContaining({ reason: expect.objectContaining({ code: 'REQUEST_REFUSED' }) });
    expect(await Promise.allSettled([client.add('b', large), client.set('a', large)])).toEqual([refused, refused]);
    expect(await client.get('a')).toBe('old');
  });

  it('that has expired while idle is replaced by a new one', async () => {
    const time = createManualClock();
    const { nodes, client } = await newCluster(systemClock, new FakeReplica({ clock: time.clock }));
    expect(await client.incr('n')).toBe(1n);
    time.advance(3_600_000);
    expect(await Promise.all([client.incr('n'), client.incr('n')])).toEqual([2n, 3n]);
    expect(nodes[0].sent().match(/^session\r$/gm)).toHaveLength(2);
  });

  it('that has expired is replaced by a new one in which all writes keep their order', async () => {
    const time = createManualClock();
    const { client } = await newCluster(systemClock, new FakeReplica({ clock: time.clock }));
    await client.set('a', 'x');
    time.advance(3_600_000);
    await Promise.all(Array.from({ length: 700 }, (_, i) => client.set('a', `${i}`)));
    expect(await client.get('a')).toBe('699');
  });

  it('does not hold up writes for the first transaction on a connection', async () => {
    const { nodes, client } = await newCluster(createManualClock().clock);
    await client.set('a', 'first');
    nodes[0].freeze();
    const transaction = client.transact(async (tx) => [tx.set('b', '1'), tx.set('c', '1')]);
    await nodes[0].received('commit');
    const write = client.set('a', 'second');
    await nodes[0].received('second');
    nodes[0].thaw();
    await Promise.all([transaction, write]);
    expect(await Promise.all(['a', 'b', 'c'].map((key) => client.get(key)))).toEqual(['second', '1', '1']);
  });

  it('starts once the cluster supports sessions', async () => {
    const replica = replicaWithoutSessions();
    const { nodes, client } = await newCluster(createManualClock().clock, replica);
    await client.set('a', 'x');
    replica.mayPropose = () => true;
    const results = Promise.all([client.incr('n'), client.get('n'), client.incr('n')]);
    expect(await results).toEqual([1n, '1', 2n]);
    expect(nodes[0].sent()).toContain('\r\n2 ma n');
  });

  it('resumes when disk space is freed, if a write was in flight', async () => {
    const time = createManualClock();
    const { replica, nodes, client } = await newCluster(time.clock);
    await client.set('a', 'first');
    nodes[0].freeze();
    const frozen = Promise.all([client.set('a', 'second'), client.incr('n')]);
    await nodes[0].received('ma n');
    replica.mayPropose = () => false;
    time.advance(3_000);
    // The client repeats the request only after a refusal.
    await time.advanceUntil(() => /session .*session /s.test(nodes[1].sent()), 5_000);
    replica.mayPropose = () => true;
    expect(await time.settle(frozen, 5_000)).toEqual([undefined, 1n]);
    await client.set('a', 'third');
    nodes[0].thaw();
    const late = await newClient(nodes[0].port);
    expect(await ask(late, 'set late 0 0 1\r\nx\r\n')).toContain('STORED');
    expect([replica.get('a'), replica.get('n')].map((item) => item?.value.toString())).toEqual(['third', '1']);
  });

  it('is requested without losing a result that is pending on an unresponsive node', async () => {
    const time = createManualClock();
    const { nodes, client } = await newCluster(time.clock, replicaWithoutSessions());
    await client.set('a', 'x');
    nodes[0].freezeAt('ma n');
    const count = client.incr('n');
    await nodes[0].received('ma n');
    const other = client.touch('a');
    while (nodes[0].sent().match(/^session\r$/gm)?.length !== 3) await turn();
    time.advance(3_000);
    await nodes[1].received('session');
    nodes[0].thaw();
    expect(await Promise.all([count, other])).toEqual([1n, true]);
  });

  it('is abandoned to a clone of the application that has written in it', async () => {
    const { nodes, client } = await newCluster();
    await client.set('a', 'x');
    const clone = await newClient(nodes[1].port);
    expect(await ask(clone, `session ${nodes[0].session()} 2\r\n`)).toMatch(/ 1\r\n$/);
    expect(await ask(clone, '2 set b 0 0 1\r\nx\r\n')).toBe('STORED\r\n');
    expect(await client.incr('n')).toBe(1n);
    expect(nodes[0].sent().match(/^session\r$/gm)).toHaveLength(2);
  });

  it('never reports that nothing was changed for a write that has to be resent', async () => {
    const time = createManualClock();
    const { replica, nodes, client } = await newCluster(time.clock);
    await client.set('x', 'x');
    const other = await newClient(nodes[1].port);
    await ask(other, `session ${nodes[0].session()} 2\r\n`);
    replica.hold = true;
    const read = client.get('a');
    const late = client.set('a', 'late').catch((error) => error.code);
    time.advance(1_000);
    const newer = client.set('b', 'x');
    while (replica.pendingWrites < 1 || replica.pendingReads < 1) await turn();
    replica.deliverReads();
    await read;
    while (replica.pendingWrites < 2) await turn();
    // Both are rejected because the session has moved, and wait until it is resumed.
    replica.deliverWrites();
    while (replica.pendingWrites < 1) await turn();
    time.advance(14_000);
    expect(await late).toBe('OUTCOME_UNKNOWN');
    replica.release();
    await newer;
  });

  it('is resumed only once if a write times out meanwhile, and that write never replaces a later one', async () => {
    const time = createManualClock();
    const { replica, nodes, client } = await newCluster(time.clock);
    await client.set('x', 'x');
    nodes[0].freeze();
    nodes[1].freezeAt('session');
    const abandoned = client.incr('abandoned').catch((error) => error.code);
    await nodes[0].received('ma abandoned');
    time.advance(14_999);
    const later = client.incr('later');
    await nodes[1].received('session');
    time.advance(1);
    expect(await abandoned).toBe('OUTCOME_UNKNOWN');
    nodes[1].freezeAt('ma later');
    nodes[1].thaw();
    await nodes[1].received('ma later');
    expect(nodes[1].sent()).toContain('2 ma later');
    // The abandoned write has the same number, and arrives first.
    replica.hold = true;
    nodes[0].thaw();
    while (replica.pendingWrites < 1) await turn();
    replica.release();
    nodes[1].thaw();
    expect(await later).toBe(1n);
    expect(['abandoned', 'later'].map((key) => replica.get(key)?.value.toString())).toEqual([undefined, '1']);
    expect(nodes[1].sent().match(/^session/gm)).toHaveLength(1);
  });

  it('ends with its client', async () => {
    const time = createManualClock();
    const { nodes, client } = await newCluster(time.clock);
    await Promise.all([client.set('a', 'x'), client.get('b')]);
    client.close();
    await nodes[0].received('session end');
    while (nodes[0].isInUse()) await turn();
    expect(time.pending()).toBe(0);
    expect(nodes[0].sent().match(/^session\r$/gm)).toHaveLength(1);
  });
});

describe('updates that are pipelined behind guards', () => {
  const append = (suffix: string) => (text: string | null) => `${text}${suffix}`;

  /** The first update runs alone, so the other calls form the pipeline. */
  async function startPipeline(client: Client, suffix = 'b') {
    await client.transact(async ({ set }) => set('k', ''));
    return Promise.all([
      client.update('k', append('a')),
      client.update('k', append(suffix)).catch(({ code }) => code),
      client.getItem('k').then((item) => `${item?.value}`),
      client.update('k', append('c')).catch(({ code }) => code),
    ]);
  }

  it('run once and in order if the response to a failed guard is lost', async () => {
    const { nodes, client } = await newCluster(createManualClock().clock);
    const other = createClient({ nodes: [nodes[1].address] }, systemClock, () => 0);
    onTestFinished(() => other.close());
    nodes[0].freezeAt('guard');
    const results = startPipeline(client);
    await nodes[0].received('guard');
    await other.set('k', 'x');
    nodes[0].loseReplies();
    nodes[0].thaw();
    await other.set('later', '');
    nodes[0].hangUp();
    expect([await results, await other.get('k')]).toEqual([['a', 'xb', 'xb', 'xbc'], 'xbc']);
  });

  it('do not run again if they were applied, and the next node refuses them as too large', async () => {
    const replica = new FakeReplica();
    const nodes = [await newNode(replica), await newNode(replica, { itemBytesMax: 1024 })] as const;
    const client = createClient({ nodes: nodes.map(({ address }) => address) }, createManualClock().clock, () => 0);
    onTestFinished(() => void client.close());
    const large = 'b'.repeat(2000);
    nodes[0].freezeAt('guard');
    const results = startPipeline(client, large);
    await nodes[0].received('guard');
    nodes[0].loseReplies();
    nodes[0].thaw();
    while (replica.get('k')?.value !== `a${large}c`) await turn();
    nodes[0].hangUp();
    expect(await results).toEqual(['a', 'OUTCOME_UNKNOWN', expect.any(String), 'OUTCOME_UNKNOWN']);
  });
});
