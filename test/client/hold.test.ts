import { describe, expect, it } from 'vitest';
import { holdItem } from '../../src/client/hold.ts';
import { hold } from '../../src/client/main.ts';
import { newLibraryClient } from '../support/client-port.ts';
import { createManualClock } from '../support/manual-clock.ts';

const TTL = { ttlSeconds: 100 };
const RENEWAL_MS = 25_000;

/** An item whose time passes when the test says so. */
async function newHold() {
  const store = await newLibraryClient();
  const time = createManualClock();
  const held = await holdItem(store, 'service', 'here', TTL, time.clock);
  return {
    ...{ store, held, time },
    /** Resolves when the next renewal has ended. */
    async renew() {
      const renewals = () => time.scheduled.filter((delayMs) => delayMs === RENEWAL_MS).length;
      const before = renewals();
      const lost = new Promise((resolve) => held.signal.addEventListener('abort', resolve));
      time.advance(RENEWAL_MS);
      await Promise.race([lost, time.until(() => renewals() > before)]);
    },
  };
}

describe('an item that is held', () => {
  it('is renewed, comes back if it has expired, and goes with its program', async () => {
    const { store, held, time, renew } = await newHold();
    const before = (await store.getItem('service'))?.unique;
    await renew();
    expect(await store.getItem('service')).toMatchObject({ unique: expect.not.stringMatching(before ?? '') });
    await store.delete('service');
    await renew();
    expect(await store.getItem('service')).toMatchObject({
      value: Buffer.from('here'),
      ttlSeconds: expect.any(Number),
    });
    await held.release();
    expect([await store.get('service'), time.pending()]).toEqual([null, 0]);
  });

  it('is left to another program that has stored another value in it', async () => {
    const { store, held, time, renew } = await newHold();
    const other = await hold(store, 'service', 'there', TTL);
    await renew();
    expect(held.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
    await held.release();
    expect(await store.get('service')).toBe('there');
    await other.release();
    expect(time.pending()).toBe(0);
  });

  it('is no longer renewed when its client is closed', async () => {
    const { store, held, time, renew } = await newHold();
    store.close();
    await renew();
    expect([held.signal.aborted, time.pending()]).toEqual([true, 0]);
  });
});
