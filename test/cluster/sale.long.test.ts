/** Buyers empty the stock of one product while leaders are killed. */
import { expect, it, onTestFinished } from 'vitest';
import { connect, RaftkvError } from '../../src/client/main.ts';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';

const BUYERS = 64;
const CLIENTS = 4;
const KILLS = 3;
const CALL_MS_MAX = 120_000;
const TEST_MS_MAX = 1_200_000;

/** Places one order. Returns null if it was acknowledged, and otherwise the reason for the refusal. */
type Buy = (buyer: number, order: string) => Promise<string | null>;

let current: Cluster | undefined;
showLogOfFailure(() => current);

async function openShop(stock: number) {
  const cluster = await startCluster({ httpOrigins: [], quickElections: true });
  onTestFinished(() => cluster.stop());
  current = cluster;
  await untilHighestLevel(cluster);
  const newClient = () => {
    const client = connect({ nodes: cluster.addresses, timeoutMs: CALL_MS_MAX });
    onTestFinished(() => client.close());
    return client;
  };
  const store = newClient();
  await store.set('stock', `${stock}`);
  /** Compares the store with what the buyers were told. */
  const expectSoldOut = async (acknowledged: ReadonlySet<string>) => {
    const stored = [...(await store.list('order:')).keys()];
    expect({
      left: await store.get('stock'),
      acknowledged: acknowledged.size,
      stored: stored.length,
      unacknowledged: stored.filter((order) => !acknowledged.has(order)),
    }).toEqual({ left: '0', acknowledged: stock, stored: stock, unacknowledged: [] });
  };
  return { cluster, newClient, expectSoldOut };
}

async function killAndRestartLeader(cluster: Cluster): Promise<void> {
  const leader = await cluster.leader();
  await cluster.kill(leader, 'SIGKILL');
  await cluster.start(leader);
  await cluster.serving(leader);
}

/**
 * Lets every buyer order until it is refused. The sale has stages of equal size, and each but the first and the last
 * starts with a kill. The next stage waits for that node's restart, so no machine is fast enough to sell out first.
 */
async function sell(cluster: Cluster, stock: number, buy: Buy) {
  const acknowledged = new Set<string>();
  const killsByStage = new Map<number, Promise<void>>();
  const runBuyer = async (buyer: number) => {
    // An oversold stock must end the test too.
    for (let number = 0; acknowledged.size <= stock; number++) {
      const stage = Math.floor((acknowledged.size / stock) * (KILLS + 2));
      await killsByStage.get(stage - 1);
      if (stage >= 1 && stage <= KILLS && !killsByStage.has(stage))
        killsByStage.set(stage, killAndRestartLeader(cluster));
      const order = `order:${buyer}-${number}`;
      const refusal = await buy(buyer, order);
      if (refusal !== null) return refusal;
      acknowledged.add(order);
    }
    return 'oversold';
  };
  const refusals = await Promise.all(Array.from({ length: BUYERS }, (_, buyer) => runBuyer(buyer)));
  await Promise.all(killsByStage.values());
  return { acknowledged, refusals: [...new Set(refusals)], kills: killsByStage.size };
}

it('the client library sells exactly a stock of 100,000', { timeout: TEST_MS_MAX }, async () => {
  const stock = 100_000;
  const { cluster, newClient, expectSoldOut } = await openShop(stock);
  const clients = Array.from({ length: CLIENTS }, newClient);
  const { acknowledged, ...outcome } = await sell(cluster, stock, async (buyer, order) => {
    try {
      await clients[buyer % CLIENTS]?.transact(async (transaction) => {
        transaction.sum('stock', -1, { min: 0 });
        transaction.set(order, 'paid');
      });
      return null;
    } catch (error) {
      if (error instanceof RaftkvError) return `${error.code} ${error.reason} ${error.key}`;
      throw error;
    }
  });
  expect(outcome).toEqual({ refusals: ['REQUEST_REFUSED OUT_OF_BOUNDS stock'], kills: KILLS });
  await expectSoldOut(acknowledged);
});

it('HTTP with request IDs sells exactly a stock of 2,000', { timeout: TEST_MS_MAX }, async () => {
  const stock = 2_000;
  const { cluster, expectSoldOut } = await openShop(stock);
  const { acknowledged, ...outcome } = await sell(cluster, stock, async (buyer, order) => {
    const operations = [
      { op: 'sumdown', key: 'stock', min: 0 },
      { op: 'add', key: order, value: 'paid' },
    ];
    const request = { body: JSON.stringify({ operations }) };
    let attempt = buyer;
    const sendToNextNode = async () => {
      const { httpPort = 0 } = cluster.node(1 + (attempt++ % cluster.nodes.length));
      const response = await ask(httpPort, `POST /transactions?requestId=${order}`, request).catch(() => undefined);
      return response?.status === 503 || response?.status === 504 ? undefined : response;
    };
    const { status, body } = await until('a final response', sendToNextNode, CALL_MS_MAX);
    return status === 200 ? null : `${status} ${JSON.parse(body).reason}`;
  });
  expect(outcome).toEqual({ refusals: ['409 outOfBounds'], kills: KILLS });
  await expectSoldOut(acknowledged);
});
