import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import type { RaftkvClient, RaftkvTransaction } from '../../src/client/api.ts';
import { createClient } from '../../src/client/client.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { newStore } from './support.ts';

const times = <Result>(length: number, run: (index: number) => Promise<Result>) =>
  Promise.all(Array.from({ length }, (_, index) => run(index)));

/** A client without backoff, whose turns overrun only when the test advances the time. */
async function setUp() {
  const { port } = await newStore();
  const { clock: manual, advance } = createManualClock();
  const clock: Clock = {
    ...systemClock,
    monotonicMs: manual.monotonicMs,
    after: (ms, callback) => (ms === 0 ? systemClock : manual).after(ms, callback),
  };
  const store = createClient({ nodes: [`127.0.0.1:${port}`], nodeTimeoutMs: Infinity }, clock, () => 0);
  onTestFinished(() => store.close());
  return { store, advance };
}

async function sellTicket(transaction: RaftkvTransaction) {
  const number = await transaction.incr('sold');
  transaction.setJson(`ticket:${number}`, {});
  return Number(number);
}

/** Resolves once a transaction that reads `config` and writes `sold` has its turn, which it never ends. */
function hangInTurn(store: RaftkvClient): Promise<void> {
  let runs = 0;
  return new Promise((resolve) => {
    const hung = store.transact(async ({ get, incr }) => {
      await Promise.all([get('config'), incr('sold')]);
      await (++runs === 1 ? store.set('sold', '0') : new Promise(() => resolve()));
    });
    // Closing the client rejects it.
    hung.catch(() => {});
  });
}

describe('conflicting transactions of one client', () => {
  it('run about twice each', async () => {
    const { store } = await setUp();
    const work = vi.fn(sellTicket);
    expect(new Set(await times(200, () => store.transact(work))).size).toBe(200);
    expect(work.mock.calls.length).toBeLessThanOrEqual(450);
  });

  it('are not overtaken by callers that keep starting new ones', async () => {
    const { store } = await setUp();
    const firstTickets = await times(10, async () => {
      const first = await store.transact(sellTicket);
      for (let i = 0; i < 10; i++) await store.transact(sellTicket);
      return first;
    });
    expect(Math.max(...firstTickets)).toBeLessThanOrEqual(20);
  });

  it('do not delay others with which they share only a key that both read', async () => {
    const { store } = await setUp();
    await hangInTurn(store);
    await times(5, () => store.transact(({ get, incr }) => Promise.all([get('config'), incr('other')])));
    expect(await store.get('other')).toBe('5');
  });

  it('do not make the writer of a key that they only read wait for their whole queue', async () => {
    const { store } = await setUp();
    await store.set('price', '1');
    const prices = await times(40, async () => {
      const [price, ticket] = await store.transact(({ get, incr }) => Promise.all([get('price'), incr('sold')]));
      if (ticket === 5n) await store.transact(({ incr }) => incr('price'));
      return price;
    });
    expect(prices.filter((price) => price === '1').length).toBeLessThanOrEqual(20);
  });

  it('wait for a hung one only until it overruns its turn, or until they are aborted', async () => {
    const { store, advance } = await setUp();
    await hangInTurn(store);
    const stop = new AbortController();
    const aborted = store.transact(sellTicket, { signal: stop.signal });
    const waiting = times(5, () => store.transact(sellTicket));
    for (let i = 0; i < 3; i++) expect(await store.get('sold')).toBe('0');
    stop.abort();
    await expect(aborted).rejects.toBe(stop.signal.reason);
    advance(500);
    expect((await waiting).toSorted()).toEqual([1, 2, 3, 4, 5]);
  });

  it('stop waiting for each other once they no longer write the key', async () => {
    const { store, advance } = await setUp();
    await store.set('stock', '3');
    const arrived: (() => void)[] = [];
    const bought = await times(20, () =>
      store.transact(async (transaction) => {
        const stock = Number(await transaction.get('stock'));
        if (stock > 0) {
          transaction.set('stock', `${stock - 1}`);
          return true;
        }
        // The first to find it sold out takes 100 ms. The others return only if they all run at the same time.
        if (arrived.length === 0) advance(100);
        await new Promise<void>((resolve) => {
          if ([1, 17].includes(arrived.push(resolve))) for (const resume of arrived) resume();
        });
        return false;
      }),
    );
    expect(bought.filter(Boolean)).toHaveLength(3);
  });

  it('rerun only one of a long queue after a quick one has given up', async () => {
    const { store } = await setUp();
    let hasGivenUp = false;
    const work = vi.fn(async (transaction: RaftkvTransaction) => {
      if ((await sellTicket(transaction)) < 10 || hasGivenUp) return;
      hasGivenUp = true;
      throw new Error('gave up');
    });
    await times(200, () => store.transact(work).catch(() => {}));
    expect(await store.get('sold')).toBe('199');
    expect(work.mock.calls.length).toBeLessThanOrEqual(410);
  });

  it('keep their order if one of them gives up, and the others run early', async () => {
    const { store } = await setUp();
    const tickets = await times(12, (i) => {
      let runs = 0;
      const work = async (transaction: RaftkvTransaction) => {
        const number = await sellTicket(transaction);
        if (++runs === 1) return number;
        if (i === 3) throw new Error('gave up');
        // Later ones are faster.
        for (let left = 12 - i; left > 0; left--) await store.get('other');
        return number;
      };
      return store.transact(work).catch(() => null);
    });
    expect(tickets).toEqual([1, 2, 3, null, 4, 5, 6, 7, 8, 9, 10, 11]);
  });

  it('may use the same keys in opposite orders', async () => {
    const { store } = await setUp();
    await times(20, (i) =>
      store.transact(async ({ incr }) => {
        for (const key of i % 2 ? 'ab' : 'ba') await incr(key);
      }),
    );
    expect([await store.get('a'), await store.get('b')]).toEqual(['20', '20']);
  });

  it('all commit while other clients compete', async () => {
    const { newClient } = await newStore();
    const tickets = await times(3, () => {
      const client = newClient();
      return times(20, () => client.transact(sellTicket));
    });
    expect(new Set(tickets.flat()).size).toBe(60);
  });

  it('may be nested', async () => {
    const { store } = await newStore();
    let runs = 0;
    const outer = store.transact(async (transaction) => {
      const number = await sellTicket(transaction);
      if (++runs <= 2) await store.transact(sellTicket);
      return number;
    });
    expect(await outer).toBe(3);
  });

  it('may wait for each other', async () => {
    const { store } = await newStore();
    const arrived: (() => void)[] = [];
    const meet = () =>
      new Promise<void>((resolve) => {
        if (arrived.push(resolve) === 20) for (const resume of arrived) resume();
      });
    await times(20, () => {
      let runs = 0;
      return store.transact(async (transaction) => {
        await sellTicket(transaction);
        if (++runs === 1) await store.incr('sold');
        else if (runs === 2) await meet();
      });
    });
    expect(await store.get('sold')).toBe('40');
  });
});
