import { RaftkvError, type TransactionContext } from '../../../../src/client/main.ts';
import type { Application, Outcome } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';

/**
 * All applications buy the same products until they sell out. No stock falls below its `min`, each purchase counts
 * exactly once, and one is refused only if too little is left. call-order.ts checks the calls after a refusal.
 */

const PREFIX = 'sale:';
/** Has no item, and so counts as 0. */
const UNSTOCKED = `${PREFIX}unstocked`;
/** How long each product is on sale. */
const SALE_MS = 1_000;
const PRODUCT_COUNT = 6;

interface Product {
  readonly key: string;
  readonly initial: number;
  readonly min: number;
  readonly purchases: Purchase[];
}

interface Purchase {
  readonly quantity: number;
  /** The key that its transaction writes too; null for `store.incr`. */
  readonly order: string | null;
  /** Stays `unknown` while the call is pending, and if its application is killed. */
  status: Outcome<unknown>['status'] | 'refused';
}

type Take = (transaction: TransactionContext, key: string, quantity: number, min: number) => unknown;

/** The ways to take from a stock in a transaction without reading it. */
const BLIND_TAKES: Readonly<Record<string, Take>> = {
  sum: (tx, key, quantity, min) => tx.sum(key, -quantity, { min }),
  boundOnFirstSum(tx, key, quantity, min) {
    tx.sum(key, -quantity - 2, { min });
    tx.sum(key, 2);
  },
  boundOnLastSum(tx, key, quantity, min) {
    tx.sum(key, 1 - quantity);
    tx.sum(key, -1, { min });
  },
  twoBounds(tx, key, quantity, min) {
    tx.sum(key, 1 - quantity, { min });
    tx.sum(key, -1, { min: 0 });
  },
};

const TAKES: Readonly<Record<string, Take>> = {
  ...BLIND_TAKES,
  incr: (tx, key, quantity, min) => tx.incr(key, -quantity, { min }),
  async readThenSum(tx, key, quantity, min) {
    await tx.get(key);
    tx.sum(key, -quantity, { min });
  },
  sumThenRead(tx, key, quantity, min) {
    tx.sum(key, -quantity, { min });
    return tx.get(key);
  },
};

const totalOf = (purchases: readonly Purchase[]) => purchases.reduce((sum, { quantity }) => sum + quantity, 0);
const mayHaveSold = ({ status }: Purchase) => status === 'done' || status === 'unknown';

export function sales(stage: Stage): Workload {
  const products = Array.from({ length: PRODUCT_COUNT }, (_, i): Product => {
    const min = stage.random.pick([0, 0, 3]);
    return { key: `${PREFIX}stock${i}`, initial: min + 1 + stage.random.below(20), min, purchases: [] };
  });
  const takes = stage.someOf(Object.entries(TAKES));
  let orderCount = 0;

  async function buy(app: Application, product: Product): Promise<void> {
    const { store, random } = app;
    const { key, initial, min, purchases } = product;
    const quantity = 1 + random.below(3);
    const order = random.chance(0.3) ? null : `${PREFIX}order${orderCount++}`;
    const purchase: Purchase = { quantity, order, status: 'unknown' };
    purchases.push(purchase);
    const [name, take] = random.pick(takes);
    const startMs = app.nowMs;
    let runCount = 0;
    const transact = (orderKey: string) =>
      store.transact(async (transaction) => {
        runCount++;
        transaction.set(orderKey, `${quantity}`);
        await take(transaction, key, quantity, min);
      });
    const what = `taking ${quantity} of ${key} with ${order === null ? 'store.incr' : name}`;
    const start = () => (order === null ? store.incr(key, -quantity, { min }) : transact(order));
    const outcome = await app.call(what, () => orRefusal(app, key, start()));
    const isRefused = outcome.status === 'done' && outcome.result === 'refused';
    purchase.status = isRefused ? 'refused' : outcome.status;
    if (name in BLIND_TAKES && app.isCalmSince(startMs))
      app.check('independence', runCount <= 1, () => `${what} ran again without a conflict`);
    if (!isRefused) return;
    stage.count('purchasesRefused');
    const lowest = initial - totalOf(purchases.filter(mayHaveSold));
    app.check('bounds', lowest - quantity < min, () => `${what} was refused, but at least ${lowest - min} are left`);
  }

  /** The function's first run rests on an outdated read, so the bound must not be its answer. */
  async function buyAfterConflict(app: Application): Promise<void> {
    const { store, random } = app;
    const cart = `cart:${app.name}`;
    const [name, take] = random.pick(takes);
    const startMs = app.nowMs;
    let runCount = 0;
    let isOutdated = false;
    const work = async (transaction: TransactionContext) => {
      await transaction.get(cart);
      isOutdated = runCount++ === 0 && (await app.call(`incr ${cart}`, () => store.incr(cart))).status === 'done';
      await take(transaction, UNSTOCKED, 1, 0);
    };
    const what = `taking from ${UNSTOCKED} with ${name}`;
    const outcome = await app.call(what, () => orRefusal(app, UNSTOCKED, store.transact(work)));
    if (outcome.status !== 'done') return;
    app.check('bounds', outcome.result === 'refused', () => `${what} succeeded`);
    // The client judges a counter that it has read, and its refusal stands if a fault keeps it from checking the reads.
    if (name in BLIND_TAKES || app.isCalmSince(startMs))
      app.check('isolation', !isOutdated, () => `${what} was refused although it had a conflict`);
  }

  function checkSale({ key, initial, min, purchases }: Product, stored: ReadonlyMap<string, number>): void {
    const left = stored.get(key) ?? 0;
    const isStored = ({ order }: Purchase) => order !== null && stored.has(order);
    for (const purchase of purchases) {
      const { order, status, quantity } = purchase;
      if (order !== null && status !== 'unknown')
        stage.check(
          'once',
          isStored(purchase) === (status === 'done'),
          () => `${order} is ${status}, but the store disagrees`,
        );
      if (status === 'refused')
        stage.check(
          'bounds',
          left - quantity < min,
          () => `${quantity} of ${key} were refused, but ${left - min} are left`,
        );
    }
    const sold = totalOf(purchases.filter((each) => isStored(each) || each.status === 'done'));
    const inDoubt = totalOf(purchases.filter(({ order, status }) => order === null && status === 'unknown'));
    const describe = () => `${key} went from ${initial} to ${left} with min ${min}: ${sold} sold, ${inDoubt} in doubt`;
    stage.check('bounds', left >= min && sold <= initial - min, describe);
    stage.check('once', sold <= initial - left && initial - left <= sold + inDoubt, describe);
  }

  return {
    setUp: ({ store }) => Promise.all(products.map(({ key, initial }) => store.set(key, `${initial}`))),
    start(app, faults) {
      const { random } = app;
      app.loop(400, async () => {
        const product = products[Math.floor(app.nowMs / SALE_MS) % PRODUCT_COUNT] ?? random.pick(products);
        // A resent purchase must get its first answer, even if it took the last item.
        if (random.chance(0.03))
          faults.aimAt(app, 'forgetConnections', random.between(0, stage.cluster.roundTripMs / 3), 0);
        await Promise.all(Array.from({ length: 1 + random.below(4) }, () => buy(app, product)));
      });
      app.loop(2_000, () => buyAfterConflict(app));
    },
    async finish({ store }) {
      const stored = new Map([...(await store.list(PREFIX))].map(([key, { value }]) => [key, Number(value)]));
      for (const product of products) checkSale(product, stored);
      stage.check('bounds', !stored.has(UNSTOCKED), () => 'a refused sum has created its counter');
    },
  };
}

/** Turns the error of a bound into a result, since it needs no fault as its cause. */
async function orRefusal(app: Application, key: string, call: Promise<unknown>): Promise<'sold' | 'refused'> {
  try {
    await call;
    return 'sold';
  } catch (error) {
    if (!(error instanceof RaftkvError && error.reason === 'OUT_OF_BOUNDS')) throw error;
    const isExact = error.code === 'REQUEST_REFUSED' && error.key === key;
    app.check('true errors', isExact, () => `the bound of ${key} gave ${error.code} for ${error.key}`);
    return 'refused';
  }
}
