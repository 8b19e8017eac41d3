import { describe, expect, it } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import type { Client } from '../../src/client/api.ts';
import { hold } from '../../src/coordination/main.ts';
import { asReleasedWrapper, newStore } from '../client/support.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { awaitCalls, holdItem } from './support.ts';

const TTL = { ttlSeconds: 100 };
const RENEWAL_MS = 25_000;

/** A hold on a manual clock. */
async function newHold(store: Client, value = 'here') {
  const time = createManualClock();
  const held = await holdItem(store, 'service', value, TTL, time.clock);
  return {
    held,
    time,
    renew: () => awaitCalls(() => time.advance(RENEWAL_MS)),
  };
}

describe('a hold', () => {
  it('is renewed by one write that notifies no subscriber', async () => {
    const { store, writes, advance } = await newStore();
    const { renew } = await newHold(store);
    const mirror = await store.follow('service');
    const item = mirror.items.get('service');
    // The first write of a client and its first transaction also set up its session.
    await advance(0);
    await renew();
    const before = writes();
    for (let i = 0; i < 8; i++) {
      await advance(RENEWAL_MS);
      await renew();
    }
    await mirror.current();
    expect(mirror.items.get('service')).toBe(item);
    expect([writes() - before, (await store.getItem('service'))?.ttlSeconds]).toEqual([8, 100]);
  });

  it.each([
    ['a client', (store: Client) => store],
    ['a wrapper written for 0.2.0', asReleasedWrapper],
  ])('is re-created after it has expired, and deleted on release, through %s', async (_, wrap) => {
    const { store, advance } = await newStore();
    const { held, time, renew } = await newHold(wrap(store));
    await advance(101_000);
    expect(await store.get('service')).toBeNull();
    await renew();
    await renew();
    expect(await store.getItem('service')).toMatchObject({ value: Buffer.from('here'), ttlSeconds: 100 });
    await held.release();
    expect([await store.get('service'), time.pending()]).toEqual([null, 0]);
  });

  it('is re-created right after an outage instead of at the next renewal, even if it is too large to poll', async () => {
    const { store, replica, advance } = await newStore();
    const flaky = { ...store };
    const { time, renew } = await newHold(flaky, 'x'.repeat(5000));
    flaky.cas = () => Promise.reject(new RaftkvError('NOT_DONE', 'no quorum'));
    await renew();
    await advance(101_000);
    const expired = replica.get('service')?.cas;
    flaky.cas = store.cas;
    await time.advanceUntil(() => (replica.get('service')?.cas ?? expired) !== expired, 1000);
    expect((await store.getItem('service'))?.ttlSeconds).toBe(100);
  });

  it.each([0, 2])('survives the release of an older hold with the same value, after %i renewals', async (renewals) => {
    const { store } = await newStore();
    const [older, newer] = [await newHold(store), await newHold(store)];
    for (let i = 0; i < renewals; i++) await older.renew();
    await older.held.release();
    expect([await store.get('service'), older.held.signal.aborted]).toEqual(['here', false]);
    await newer.held.release();
    expect(await store.get('service')).toBeNull();
  });

  it('leaves the renewals to a newer holder, which would otherwise lose its item to a rewrite', async () => {
    const { store, advance } = await newStore();
    const [older, newer] = [await newHold(asReleasedWrapper(store)), await newHold(store)];
    await advance(RENEWAL_MS);
    await older.renew();
    await older.held.release();
    await newer.held.release();
    expect(await store.get('service')).toBeNull();
  });

  it('keeps the item of a newer holder alive without shortening its TTL', async () => {
    const { store, advance } = await newStore();
    const { renew } = await newHold(store);
    await store.set('service', 'here', { ttlSeconds: 150 });
    await renew();
    expect((await store.getItem('service'))?.ttlSeconds).toBe(150);
    await advance(120_000);
    await renew();
    expect((await store.getItem('service'))?.ttlSeconds).toBe(100);
  });

  it('is lost to a holder with a different value', async () => {
    const { store } = await newStore();
    const { held, time, renew } = await newHold(store);
    const other = await hold(store, 'service', 'there', TTL);
    await renew();
    expect(held.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
    await held.release();
    expect(await store.get('service')).toBe('there');
    await other.release();
    expect(time.pending()).toBe(0);
  });
});
