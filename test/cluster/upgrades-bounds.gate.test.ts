import { expect, it, onTestFinished } from 'vitest';
import type { RaftkvClient } from '../../src/client/api.ts';
import { connect } from '../../src/client/main.ts';
import { ask } from '../support/http-client.ts';
import { releaseOf } from '../support/releases.ts';
import { converse } from '../support/text-client.ts';
import { ALL, cleanUpAfterEachTest, cluster, startAll, untilLevel, upgrade } from './upgrades.ts';

/** A bound is never ignored: it is refused until the cluster has its level, and holds on every node from then on. */

const OLD = releaseOf('2.0.0');
const STEP = 'raftkv upgrade finish';
/** Longer than a busy machine takes to restart a node. */
const CALL_MS_MAX = 60_000;

cleanUpAfterEachTest();

/** Returns a client that talks to only this node. */
function clientOf(id: number): RaftkvClient {
  const client = connect({
    nodes: [`127.0.0.1:${cluster.node(id).clientPort}`],
    discovery: false,
    timeoutMs: CALL_MS_MAX,
  });
  onTestFinished(() => client.close());
  return client;
}

const takeByText = (id: number, key: string) => converse(cluster.node(id).clientPort, `sumdown ${key} 1 0 0\r\n`);

const orderByText = (id: number, key: string) =>
  converse(cluster.node(id).clientPort, `begin\r\nset order 0 0 1\r\nx\r\nsumdown ${key} 1 0 0\r\ncommit\r\n`);

function orderByHttp(id: number, key: string, requestId?: string) {
  const operations = [
    { op: 'set', key: 'order', value: 'x' },
    { op: 'sumdown', key, min: 0 },
  ];
  const query = requestId === undefined ? '' : `?requestId=${requestId}`;
  return ask(cluster.node(id).httpPort ?? 0, `POST /transactions${query}`, { body: JSON.stringify({ operations }) });
}

function orderByLibrary(client: RaftkvClient, key: string, options = { readsFirst: false }): Promise<void> {
  return client.transact(async ({ get, set, sum }) => {
    if (options.readsFirst) await get('order');
    set('order', 'x');
    sum(key, -1, { min: 0 });
  });
}

/** The calls after a refused one are not awaited in between, and must still take effect once, in order. */
async function expectLibraryRefused(client: RaftkvClient): Promise<void> {
  await Promise.all([client.set('stock', '5'), client.set('calls', '0')]);
  const refusal = (call: Promise<unknown>) =>
    call.catch(({ code, message, remedy }) => ({ code, text: `${message} ${remedy}` }));
  const outcomes = await Promise.all([
    refusal(client.incr('stock', -1, { min: 0 })),
    client.incr('calls'),
    client.update('calls', (text) => `${Number(text) + 1}`),
    refusal(orderByLibrary(client, 'stock')),
    client.incr('calls'),
    refusal(orderByLibrary(client, 'stock', { readsFirst: true })),
    refusal(client.incr('stock', 1, { max: 9 })),
    client.incr('calls'),
  ]);
  const refused = { code: 'REQUEST_REFUSED', text: expect.stringContaining(STEP) };
  expect(outcomes).toEqual([refused, 1n, '2', refused, 3n, refused, refused, 4n]);
}

/** A node of 2.0.0 does not know the step, and reports a syntax error. */
async function expectOldNodeRefuses(id: number): Promise<void> {
  expect(await takeByText(id, 'stock')).toMatch(/^CLIENT_ERROR /);
  expect(await orderByText(id, 'stock')).toContain('CLIENT_ERROR ');
  for (const requestId of [undefined, `old-${id}`])
    expect(await orderByHttp(id, 'stock', requestId)).toMatchObject({
      status: 400,
      body: expect.stringContaining('min'),
    });
}

async function expectNewNodeRefuses(id: number): Promise<void> {
  expect(await takeByText(id, 'stock')).toContain(STEP);
  expect(await orderByText(id, 'stock')).toContain(STEP);
  for (const requestId of [undefined, `early-${id}`])
    expect(await orderByHttp(id, 'stock', requestId)).toMatchObject({
      status: 501,
      body: expect.stringContaining(STEP),
    });
}

async function expectNothingSold(client: RaftkvClient): Promise<void> {
  expect(await client.getMany(['stock', 'order'])).toEqual(new Map([['stock', '5']]));
}

/** Sends all requests at once, without waiting for the node to learn the level. A missing counter counts as 0. */
async function expectBoundsHold(id: number, client: RaftkvClient): Promise<void> {
  const reasonOf = (call: Promise<unknown>) => call.catch(({ reason }) => reason);
  const stopped = { status: 409, body: expect.stringContaining('outOfBounds') };
  const outcomes = await Promise.all([
    takeByText(id, 'none'),
    orderByText(id, 'none'),
    orderByHttp(id, 'none'),
    orderByHttp(id, 'none', `late-${id}`),
    reasonOf(orderByLibrary(client, 'none')),
    client.incr(`seats-${id}`, 2, { max: 2 }),
    reasonOf(client.incr(`seats-${id}`, 1, { max: 2 })),
  ]);
  const notCommitted = expect.stringContaining('NOT_COMMITTED 2 OUT_OF_BOUNDS');
  expect(outcomes).toMatchObject([
    'OUT_OF_BOUNDS\r\n',
    notCommitted,
    stopped,
    stopped,
    'OUT_OF_BOUNDS',
    2n,
    'OUT_OF_BOUNDS',
  ]);
}

it('bounds are refused and counters are padded until the upgrade from 2.0.0 is finished', async () => {
  await startAll(OLD.version);
  await untilLevel(OLD.level);
  const [one, two, three] = [clientOf(1), clientOf(2), clientOf(3)];
  await expectLibraryRefused(one);
  await expectOldNodeRefuses(1);
  await expectNothingSold(one);

  await upgrade('this', [1]);
  await expectNewNodeRefuses(1);
  await expectOldNodeRefuses(2);
  await expectNothingSold(one);
  for (const client of [one, two]) {
    await expectLibraryRefused(client);
    await expectNothingSold(client);
  }

  await upgrade('this', [2, 3]);
  for (const [i, client] of [one, two, three].entries()) {
    await expectLibraryRefused(client);
    await expectNewNodeRefuses(i + 1);
    await expectNothingSold(client);
  }
  await Promise.all([one.incr('tickets', 100), one.incr('tickets', -99)]);
  expect(await one.get('tickets')).toBe('1  ');

  expect(await cluster.command('upgrade', 'finish')).toMatchObject({ code: 0 });
  await Promise.all([one, two, three].map((client, i) => expectBoundsHold(i + 1, client)));
  // A request ID keeps its first answer, so a delayed copy of a refused order does not sell anything.
  expect(await orderByHttp(2, 'stock', 'early-1')).toMatchObject({ status: 501 });
  await expectNothingSold(one);
  expect(await two.incr('tickets', -1, { min: 0 })).toBe(0n);
  expect(await three.get('tickets')).toBe('0');
  expect(await cluster.command('check')).toMatchObject({ code: 0 });
});

it('bounds hold on every node of a new cluster as soon as it serves', async () => {
  await startAll('this');
  await Promise.all(ALL.map((id) => expectBoundsHold(id, clientOf(id))));
});
