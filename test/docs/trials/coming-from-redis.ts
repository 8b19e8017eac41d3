/** The trials of docs/guides/coming-from-redis.md. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { keyPart, lock, type RaftkvClient, tryLock } from '../../../src/library/main.ts';
import { PATIENCE } from '../../server/clients/request-id-store.ts';
import { blocksOf, evaluate } from './guide-code.ts';
import { LARGE_ID, type Table, USER_TEXT } from './trial.ts';

const { withSlot, publish, subscribe } = await evaluate(
  blocksOf('coming-from-redis', /^\/\*\* ?(@param|$)/m).join('\n'),
  { keyPart, lock, tryLock, sleep, console: { error() {} } },
  '{ withSlot, publish, subscribe }',
);

const range = (count: number) => Array.from({ length: count }, (_, i) => i);

/** Subscribes. The function that it returns ends the channel with a last message, and returns the others, sorted. */
async function listen(store: RaftkvClient, channel: string) {
  const messages: string[] = [];
  const stop = new AbortController();
  const subscription = subscribe(store, channel, (text: string) => messages.push(text), stop.signal);
  const flush = async (text: string) => {
    await publish(store, channel, text, text);
    await expect.poll(() => messages.includes(text), PATIENCE).toBe(true);
  };
  await flush('start');
  return async () => {
    await flush('end');
    stop.abort();
    await subscription;
    return messages.filter((text) => text !== 'start' && text !== 'end').sort();
  };
}

/** Work that records how many callers run it at once. */
function countingWork(store: RaftkvClient) {
  const holders = { now: 0, max: 0, runs: 0 };
  const work = async () => {
    holders.max = Math.max(holders.max, ++holders.now);
    await store.incr('work');
    holders.now--;
    holders.runs++;
  };
  return { holders, work };
}

export const COMING_FROM_REDIS: Table = {
  'docs/guides/coming-from-redis.md withSlot': {
    async repeats({ store, repeat }) {
      // It limits callers, and does not tell them apart.
      const { holders, work } = countingWork(store);
      await repeat((client) => withSlot(client, 'export', { limit: 1 }, work));
      expect(holders).toEqual({ now: 0, max: 1, runs: 2 });
      expect(await store.list('slots:')).toEqual(new Map());
    },
    async expires({ store, newClient, pass }) {
      let waiter: Promise<string> | undefined;
      const holder = withSlot(store, 'export', { limit: 1, ttlSeconds: 600 }, async (signal: AbortSignal) => {
        const lost = once(signal, 'abort');
        waiter = withSlot(newClient(), 'export', { limit: 1, ttlSeconds: 300 }, async () => 'admitted');
        await expect.poll(() => store.get('slots:export'), PATIENCE).not.toBeNull();
        // The waiter's place in the queue ends first, and then the holder's slot.
        pass(601);
        await lost;
      });
      await expect(holder).rejects.toMatchObject({ code: 'LOCK_LOST' });
      expect(await waiter).toBe('admitted');
    },
    async grows({ store }) {
      const { holders, work } = countingWork(store);
      await Promise.all(range(100).map(() => withSlot(store, 'export', { limit: 3 }, work)));
      expect(holders.runs).toBe(100);
      expect(holders.max).toBeLessThanOrEqual(3);
    },
    async inputs({ store }) {
      for (const limit of [0, -1, 1.5, Number.NaN, undefined])
        await expect(withSlot(store, 'export', { limit }, () => 'ran')).rejects.toThrow('limit must be');
      // A name that looks like another's slot does not wait for that slot.
      for (const name of ['export', USER_TEXT]) {
        const inner = () => withSlot(store, `${name}:0`, { limit: 1 }, () => 'ran');
        expect(await withSlot(store, name, { limit: 1 }, inner)).toBe('ran');
      }
    },
  },

  'docs/guides/coming-from-redis.md publish': {
    async repeats({ store, repeat }) {
      const received = await listen(store, 'news');
      await repeat((client) => publish(client, 'news', 'hello', 'first'));
      expect(await received()).toEqual(['hello']);
    },
    async expires({ store, slow, pass }) {
      await publish(store, 'news', 'hello', 'first');
      await publish(slow(61), 'news', 'hello', 'first');
      pass(61);
      expect(await store.list('channel:')).toEqual(new Map());
    },
    async grows({ store }) {
      const received = await listen(store, 'news');
      const text = '名'.repeat(300_000);
      await publish(store, 'news', text, 'first');
      expect(await received()).toEqual([text]);
    },
    async inputs({ store }) {
      const received = await listen(store, USER_TEXT);
      await publish(store, 'other', 'elsewhere', USER_TEXT);
      for (const id of [USER_TEXT, -1, LARGE_ID, LARGE_ID + 1n]) await publish(store, USER_TEXT, USER_TEXT, id);
      await expect(publish(store, USER_TEXT, 'no id')).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
      expect(await received()).toEqual(Array(4).fill(USER_TEXT));
    },
  },

  'docs/guides/coming-from-redis.md subscribe': {
    repeats: 'It only reads. The trial of publish shows that it delivers a repeated message once.',
    async expires({ store, pass }) {
      const received = await listen(store, 'news');
      pass(61);
      await publish(store, 'news', 'hello', 'first');
      expect(await received()).toEqual(['hello']);
    },
    async grows({ store }) {
      const texts = range(2500).map(String).sort();
      await Promise.all(texts.map((text) => publish(store, 'news', text, text)));
      expect(await (await listen(store, 'news'))()).toEqual(texts);
    },
    async inputs({ store }) {
      const received = await listen(store, '');
      for (const channel of [':', '*', USER_TEXT]) await publish(store, channel, 'elsewhere', 'first');
      await publish(store, '', '', 'first');
      expect(await received()).toEqual(['']);
    },
  },
};
