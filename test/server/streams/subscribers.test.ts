import { setImmediate as turn } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { ASCENDING } from '../../../src/kv/items/direction.ts';
import { CHANGES_PER_STEP } from '../../../src/kv/items/mirror-cursor.ts';
import { NewValue } from '../../../src/kv/items/new-value.ts';
import type { ItemView } from '../../../src/kv/items/stored-item.ts';
import { serverSentEventsFormat } from '../../../src/server/protocols/http-pages.ts';
import { lineFormat } from '../../../src/server/protocols/text-streams.ts';
import { Subscribers, Subscription } from '../../../src/server/streams/subscribers.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { collectGarbage } from '../../support/garbage.ts';
import { createManualClock } from '../../support/manual-clock.ts';

const ALL = {
  kind: 'listing',
  key: Buffer.alloc(0),
  isExact: false,
  direction: ASCENDING,
  from: Buffer.alloc(0),
} as const;
const FORMATS = { lines: lineFormat('v'), events: serverSentEventsFormat(false) };

function newSubscribers(items: number, valueLength: number, share: (limit: number) => number = (limit) => limit) {
  const replica = new FakeReplica();
  const { store } = replica.machine;
  const value = new NewValue().setToText('x'.repeat(valueLength));
  for (let i = 0; i < items; i++) {
    const key = Buffer.from(String(i).padStart(4, '0'));
    store.insert(key, 0, key.length, value, 0, Number.POSITIVE_INFINITY, 1, 0);
  }
  const memory = { heldBytes: 0, add: hold, addValue: hold, share };
  function hold(bytes: number) {
    memory.heldBytes += bytes;
  }
  const { clock, advance } = createManualClock();
  const subscribers = new Subscribers(replica, clock, memory);
  const subscriber = subscribers.add({ ...ALL, position: null }, FORMATS.lines, () => {});
  onTestFinished(() => subscriber.end());
  /** Returns the next step, as if it were sent immediately. */
  const next = () => {
    const step = subscribers.next(subscriber);
    if (step !== null) subscribers.release(step);
    return step;
  };
  return { replica, store, memory, subscribers, subscriber, next, advance };
}

describe('a position', () => {
  it('in the future starts a new mirror, even while an entry is partly applied', () => {
    const { replica, subscribers } = newSubscribers(1, 10);
    vi.spyOn(replica.view, 'index', 'get').mockReturnValue(null);
    const subscriber = subscribers.add({ ...ALL, position: '01234567-9' }, FORMATS.lines, () => {});
    expect(subscriber.mustReset).toBe(true);
    subscriber.end();
  });
});

describe('a subscription', () => {
  it('is not visited again until it has reacted to a change', () => {
    const { store, subscribers } = newSubscribers(1, 10);
    const wake = vi.fn();
    const stalled = subscribers.add({ ...ALL, position: null }, FORMATS.lines, wake);
    onTestFinished(() => stalled.end());
    for (const round of [1, 2]) {
      while (!stalled.isCaughtUp) subscribers.next(stalled);
      for (let cas = 2; cas < 10; cas++) {
        for (const [, item] of store.entries()) store.setCas(item as ItemView, cas);
        subscribers.scanToPosition();
      }
      expect(wake).toHaveBeenCalledTimes(round);
    }
  });

  it('does not retain the request that started it', async () => {
    const { subscribers } = newSubscribers(1, 10);
    const request = new WeakRef({ ...ALL, position: '01234567-1' });
    const subscription = new Subscription(subscribers, request.deref() ?? expect.fail(), FORMATS.lines, () => {});
    subscription.start();
    await turn();
    collectGarbage();
    expect(request.deref()).toBeUndefined();
    subscription.close();
  });
});

describe('the event id of an incomplete mirror', () => {
  it('starts a new mirror, and replaces an earlier position', () => {
    const { subscribers } = newSubscribers(1, 10);
    const subscriber = subscribers.add({ ...ALL, position: null }, FORMATS.events, () => {});
    const parts = subscribers.next(subscriber)?.parts ?? [];
    const text = Buffer.concat(parts.map(({ bytes }) => bytes)).toString();
    subscriber.end();
    const [, id = ''] = /^event: reset\nid: ?(.*)\n/.exec(text) ?? [];
    // A browser does not send an empty event id.
    expect(id).not.toBe('');
    const next = subscribers.add({ ...ALL, position: id }, FORMATS.events, () => {});
    expect(next.mustReset).toBe(true);
    next.end();
  });
});

describe('the steps of a subscription', () => {
  it('shrink under memory pressure, and are accounted for until they are sent', () => {
    let shareBytes = 5000;
    const { memory, subscribers, subscriber } = newSubscribers(50, 1000, (limit) => Math.min(limit, shareBytes));
    const sizes: number[] = [];
    for (let step = subscribers.next(subscriber); step !== null; step = subscribers.next(subscriber)) {
      expect(memory.heldBytes).toBe(step.textBytes);
      sizes.push(Math.floor(memory.heldBytes / 1000));
      subscribers.release(step);
      expect(memory.heldBytes).toBe(0);
      if (sizes.length === 3) shareBytes = 1;
      if (sizes.length === 5) shareBytes = 1_000_000;
    }
    expect(sizes).toEqual([5, 5, 5, 1, 1, 33]);
  });

  it('include a heartbeat every 5 seconds, even while the keys are being sorted', async () => {
    const { next, advance } = newSubscribers(600, 1000);
    const textOf = (step: ReturnType<typeof next>) => step?.parts.map(({ bytes }) => bytes.toString()).join('');
    expect(textOf(next())).toBe('');
    advance(5000);
    await turn();
    expect(textOf(next())).toBe('RS\r\n');
    expect(textOf(next())).toMatch(/^VA 1000 k0000 /);
  });

  it('contain all changes to a complete mirror, so that a slow reader keeps up', async () => {
    const { replica, store, subscriber, next } = newSubscribers(3000, 10);
    while (!subscriber.isComplete) next();
    for (let round = 1; round <= 3; round++) {
      for (const [, item] of store.entries()) store.setCas(item as ItemView, round);
      replica.view.onApplied?.();
      await turn();
      expect(next()?.parts.at(-1)?.bytes.toString()).toMatch(/\r\nEN \S+\r\n$/);
    }
  });
});

describe.each(['lines', 'events'] as const)('a slow subscriber (%s)', (form) => {
  /** Subscribes to the prefix `hot`. All those items change while the subscriber reads each step that is not empty. */
  function subscribe(items: number, valueLength: number, unrelatedWrites: number) {
    const { replica, store, memory, subscribers, subscriber: unused } = newSubscribers(0, 0);
    const write = (name: string, value: NewValue) => {
      const key = Buffer.from(name);
      const old = store.find(key, 0, key.length);
      if (old === undefined) store.insert(key, 0, key.length, value, 0, Number.POSITIVE_INFINITY, 1, 0);
      else store.setCas(old, 2);
    };
    const writeRound = async () => {
      const value = new NewValue().setToText('x'.repeat(valueLength));
      const small = new NewValue().setToText('x');
      for (let i = 0; i < items; i++) write(`hot${i}`, value);
      for (let i = 0; i < unrelatedWrites; i++) write('other', small);
      replica.view.onApplied?.();
      await turn();
    };
    const subscriber = subscribers.add({ ...ALL, key: Buffer.from('hot'), position: null }, FORMATS[form], () => {});
    unused.end();
    onTestFinished(() => subscriber.end());
    /** Returns the text of the next step that the subscriber has to read. */
    const read = async () => {
      await writeRound();
      for (;;) {
        const step = subscribers.next(subscriber);
        if (step === null) throw new Error('the subscriber gets no changes');
        const text = step.parts.map(({ bytes }) => bytes.toString()).join('');
        subscribers.release(step);
        if (text !== '') return text;
      }
    };
    return { read, writeRound, subscribers, subscriber, memory };
  }

  const isWhole = (text: string) => /(\nEN \S+\r\n|event: current\nid: \S+\ndata: \S+\n\n)$/.test(text);

  it.each([
    ['400 kB change', 4, 100_000, 0],
    ['1 MB changes', 10, 100_000, 0],
    ['800 kB change among many unrelated writes', 8, 100_000, 3 * CHANGES_PER_STEP],
    ['3000 small items change among many unrelated writes', 3000, 10, 2 * CHANGES_PER_STEP],
  ])(
    'gets a complete mirror with every step when %s',
    { tags: 'long' },
    async (_, items, valueLength, unrelatedWrites) => {
      const { read } = subscribe(items, valueLength, unrelatedWrites);
      // The first mirror is paged, and has to be completed under the same load.
      let firstSteps = 1;
      while (firstSteps < 10 && !isWhole(await read())) firstSteps++;
      expect(firstSteps).toBeLessThan(10);
      for (let round = 0; round < 4; round++) {
        const text = await read();
        expect(isWhole(text)).toBe(true);
        expect(text.match(/hot\d+/g)).toHaveLength(items);
      }
    },
  );

  it('is charged for the changed keys that did not fit into a step, until it disconnects', async () => {
    const { read, writeRound, subscribers, subscriber, memory } = subscribe(30, 100_000, 0);
    await writeRound();
    for (let step = subscribers.next(subscriber); step !== null; step = subscribers.next(subscriber))
      subscribers.release(step);
    expect(isWhole(await read())).toBe(false);
    expect(subscriber.mirrorCursor.pendingBytes).toBeGreaterThan(0);
    expect(memory.heldBytes).toBe(subscriber.mirrorCursor.pendingBytes);
    subscriber.end();
    expect(memory.heldBytes).toBe(0);
  });
});
