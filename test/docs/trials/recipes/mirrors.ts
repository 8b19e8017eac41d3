/** The trials of the recipes for service discovery, configuration and the near cache. */
import { expect, vi } from 'vitest';
import type { RaftkvClient } from '../../../../src/library/main.ts';
import { findServices, followLimits, openNearCache, recipes, registerService } from '../shown.ts';
import { LARGE_ID, type Table, USER_TEXT } from '../trial.ts';
import { fill, MANY, NAMES, runUntil, times, valuesOf } from './support.ts';

const { validEntries } = recipes;

const ONLY_READS = 'It only reads, so a repetition changes nothing.';
const CONFIG = 'config:limits';
const ADDRESS = '10.0.0.7:8080';

const addressesOf = async (store: RaftkvClient, name: unknown) => (await findServices(store, name))();

/** Follows the configuration, and calls `change` once the first value has arrived. */
async function expectConfigs(store: RaftkvClient, change: () => unknown, expected: unknown[]) {
  const seen: unknown[] = [];
  const onChange = (value: unknown) => seen.push(value) === 1 && change();
  await runUntil(
    (signal) => followLimits(store, onChange, signal),
    () => seen,
    expected,
  );
}

export const MIRRORS: Table = {
  'docs/guides/configuration-and-discovery.md#service-discovery': {
    async repeats({ store, repeat }) {
      await repeat((client) => registerService(client, 'api', ADDRESS));
      expect(await addressesOf(store, 'api')).toEqual([ADDRESS]);
    },
    async expires({ store, slow, pass }) {
      await registerService(slow(11), 'api', ADDRESS);
      pass(11);
      await expect.poll(() => valuesOf(store, 'service:')).toEqual([ADDRESS]);
    },
    async grows({ store }) {
      await Promise.all(times(100, (i) => registerService(store, 'api', `10.0.0.${i}`)));
      expect(await addressesOf(store, 'api')).toHaveLength(100);
    },
    async inputs({ store }) {
      const addresses = ['[::1]:80', 'http://a/b?c', '/run/my app.sock', 'a', 'a.waiting', USER_TEXT];
      for (const address of addresses) await registerService(store, USER_TEXT, address);
      await expect(registerService(store, USER_TEXT, undefined)).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
      expect((await addressesOf(store, USER_TEXT)).sort()).toEqual(addresses.sort());
    },
  },
  'docs/guides/configuration-and-discovery.md getAddresses': {
    repeats: ONLY_READS,
    async expires({ store, slow, pass }) {
      await store.set('service:api:crashed', ADDRESS, { ttlSeconds: 10 });
      const getAddresses = await findServices(slow(11), 'api');
      pass(11);
      await expect.poll(getAddresses).toEqual([]);
    },
    async grows({ store }) {
      await fill(store, 'service:api:');
      expect(await addressesOf(store, 'api')).toHaveLength(MANY);
    },
    async inputs({ store }) {
      for (const [i, name] of NAMES.entries()) await registerService(store, name, `host-${i}`);
      for (const [i, name] of NAMES.entries()) expect(await addressesOf(store, name)).toEqual([`host-${i}`]);
    },
  },
  'docs/guides/configuration-and-discovery.md#watch-configuration-for-changes': {
    repeats: ONLY_READS,
    async expires({ store, pass }) {
      await store.set(CONFIG, '1', { ttlSeconds: 10 });
      await expectConfigs(store, () => pass(11), [1, null]);
    },
    async grows({ store }) {
      const large = times(20_000, String);
      await fill(store, CONFIG);
      await expectConfigs(store, () => store.setJson(CONFIG, large), [null, large]);
    },
    async inputs({ store }) {
      const unusual = { id: LARGE_ID, limit: -1, text: USER_TEXT };
      await store.setJson(CONFIG, false);
      await expectConfigs(store, () => store.setJson(CONFIG, unusual), [false, unusual]);
      await store.set(CONFIG, 'not JSON');
      await expect(followLimits(store, vi.fn())).rejects.toMatchObject({ code: 'REQUEST_REFUSED' });
    },
  },
  'docs/guides/configuration-and-discovery.md validEntries': {
    repeats: ONLY_READS,
    async expires({ store, pass }) {
      await store.set('flag:a', '1');
      await store.set('flag:b', '2', { ttlSeconds: 10 });
      const mirror = await store.followJson('flag:');
      const entries = validEntries(mirror.items, expect.unreachable);
      expect(entries.next().value).toEqual(['flag:a', 1]);
      pass(11);
      await expect.poll(() => mirror.items.size).toBe(1);
      expect([...entries]).toEqual([]);
    },
    async grows({ store }) {
      await fill(store, 'flag:');
      expect([...validEntries((await store.followJson('flag:')).items, expect.unreachable)]).toHaveLength(MANY);
    },
    async inputs({ store }) {
      for (const [i, value] of ['', USER_TEXT, `${LARGE_ID}`, 'null'].entries()) await store.set(`flag:${i}`, value);
      const invalid: string[] = [];
      const entries = validEntries((await store.followJson('flag:')).items, (key: string) => invalid.push(key));
      expect(Object.fromEntries(entries)).toEqual({ 'flag:2': LARGE_ID, 'flag:3': null });
      expect(invalid).toEqual(['flag:0', 'flag:1']);
    },
  },
  'docs/guides/caching-and-rate-limiting.md#near-cache': {
    repeats: ONLY_READS,
    async expires({ store, slow, pass }) {
      await store.set('price:tea', '3', { ttlSeconds: 10 });
      const { prices } = await openNearCache(slow(11));
      // The fake replica applies clock entries at the last write's index, and the mirror is current up to that index.
      await store.set('other', '');
      pass(11);
      await expect.poll(() => prices.items.size).toBe(0);
    },
    async grows({ store }) {
      await fill(store, 'price:');
      const { prices, price } = await openNearCache(store);
      expect({ count: prices.items.size, price }).toEqual({ count: MANY, price: null });
    },
    async inputs({ store }) {
      for (const value of NAMES.map(String)) {
        await store.set('price:tea', value);
        expect((await openNearCache(store)).price).toBe(value);
      }
    },
  },
};
