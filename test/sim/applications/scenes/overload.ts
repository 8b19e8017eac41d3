import type { RaftkvClient } from '../../../../src/client/main.ts';
import { hold, lock, tryLock } from '../../../../src/coordination/main.ts';
import { range, type Scene, type Scripts } from './scene.ts';

/** Under overload only the excess fails, and without one nothing does. A slow link keeps the number of calls low. */

const TIMEOUT_MS = 2_000;
const PAGE = 'x'.repeat(1_000);
/** With its command or response line. */
const PAGE_BYTES = PAGE.length + 45;
const PAGES_PER_TIMEOUT = 50;
const ARRIVAL_INTERVAL_MS = 40;

type Call = (store: RaftkvClient, index: number) => Promise<unknown>;

interface CallRecord {
  readonly madeAtMs: number;
  readonly endedAtMs: number;
  /** `done`, or the error's code and reason. */
  readonly outcome: string;
}

const getPage: Call = (store) => store.get('page');
const setPage: Call = (store, index) => store.set(`page${index % 7}`, PAGE);

async function connectSlowly(s: Scene, roundTripMs: number, timeoutMs = TIMEOUT_MS): Promise<RaftkvClient> {
  const store = await s.warmUp(s.connect({ timeoutMs }));
  await store.set('page', PAGE);
  Object.assign(s.link, { roundTripMs, bytesPerMs: (PAGES_PER_TIMEOUT * PAGE_BYTES) / TIMEOUT_MS });
  return store;
}

async function record(s: Scene, call: Promise<unknown>): Promise<CallRecord> {
  const madeAtMs = s.app.nowMs;
  const outcome = await call.then(
    () => 'done',
    ({ code, reason }) => `${code} ${reason}`,
  );
  return { madeAtMs, endedAtMs: s.app.nowMs, outcome };
}

/** Resolves after the last call has been made, without waiting for any. */
async function arrive(s: Scene, store: RaftkvClient, call: Call, perTimeout: number, timeouts: number) {
  const calls: Promise<CallRecord>[] = [];
  for (let ms = ARRIVAL_INTERVAL_MS; ms <= timeouts * TIMEOUT_MS; ms += ARRIVAL_INTERVAL_MS) {
    while (calls.length < (perTimeout * ms) / TIMEOUT_MS) calls.push(record(s, call(store, calls.length)));
    await s.sleep(ARRIVAL_INTERVAL_MS);
  }
  return calls;
}

const failuresOf = (records: readonly CallRecord[]) =>
  records.map(({ outcome }) => outcome).filter((o) => o !== 'done');

async function checkNoFailure(s: Scene, what: string, calls: readonly Promise<CallRecord>[]): Promise<void> {
  s.equal(`the failures ${what}`, [...new Set(failuresOf(await Promise.all(calls)))], []);
}

async function checkRecovery(s: Scene, store: RaftkvClient, call: Call): Promise<void> {
  const startMs = s.app.nowMs;
  const after = await Promise.all(await arrive(s, store, call, PAGES_PER_TIMEOUT / 2, 2));
  const lastBad = after.findLast((each) => each.outcome !== 'done' || each.endedAtMs - each.madeAtMs > TIMEOUT_MS / 2);
  s.between('the timeouts until recovery', ((lastBad?.madeAtMs ?? startMs) - startMs) / TIMEOUT_MS, 0, 1.5);
}

async function spike(s: Scene): Promise<void> {
  const store = await connectSlowly(s, s.random.pick([2, 40, 160]));
  const counts: number[] = [];
  // The counter's own calls are too small to matter, but wait in the same queue.
  const setAndCount: Call = (_, index) => {
    const position = counts.push(0) - 1;
    const counting = store.incr('count').then((count) => (counts[position] = Number(count)));
    counting.catch(({ code }) => (counts[position] = code === 'NOT_DONE' ? 0 : Number.NaN));
    return setPage(store, index);
  };
  const call = s.random.pick([getPage, setAndCount]);
  const held = await lock(store, 'lock', { ttlSeconds: 3 });
  const calls = await arrive(s, store, call, s.random.pick([2, 4]) * PAGES_PER_TIMEOUT, 5);
  const endMs = s.app.nowMs;
  await checkRecovery(s, store, call);
  const records = await Promise.all(calls);
  const lately = records.filter(({ endedAtMs }) => endMs - 2 * TIMEOUT_MS < endedAtMs && endedAtMs <= endMs);
  s.between('the goodput', (lately.length - failuresOf(lately).length) / (2 * PAGES_PER_TIMEOUT), 0.8, 1.1);
  const unclear = failuresOf(records).filter((outcome) => outcome !== 'NOT_DONE BACKLOG');
  s.between(`the share of ${[...new Set(unclear)]}`, unclear.length / records.length, 0, 0.01);
  s.equal('the loss of the lock', held.signal.reason, undefined);
  let [min, max] = [1, 1];
  for (const count of counts.filter((each) => each !== 0)) {
    if (!Number.isNaN(count)) s.between('the next count', count, min, max);
    [min, max] = Number.isNaN(count) ? [min, max + 1] : [count + 1, count + 1];
  }
}

export const overloadScripts: Scripts = {
  'in a spike only the excess fails, calls keep their order, and a lock is kept': spike,

  async 'in a spike, a release takes effect, and not before the writes that the holder did not await'(s) {
    const store = await connectSlowly(s, 20);
    const client = s.random.pick([store, store, { ...store }]);
    const lease = { ttlSeconds: 600 };
    const take = s.random.pick([lock, tryLock, (_: unknown, key: string) => hold(client, key, 'up', lease)]);
    const section: Call = async (_, index) => {
      const held = await take(client, `lock:${index}`, lease).catch(() => null);
      if (held === null) return;
      const writing = record(s, store.set(`data:${index}`, 'x'));
      await held.release();
      const [isHeld, isWritten] = await Promise.all([`lock:${index}`, `data:${index}`].map(s.other.get));
      s.equal('the released item', isHeld, null);
      if ((await writing).outcome === 'done') s.equal("the holder's write", isWritten, 'x');
    };
    const [, sections] = await Promise.all([
      arrive(s, store, setPage, 3 * PAGES_PER_TIMEOUT, 4),
      arrive(s, store, section, 10, 4),
    ]);
    await checkNoFailure(s, 'of the releases', sections);
  },

  async 'in a spike of new locks, the excess is rejected before its work starts, and a held lock is kept'(s) {
    const store = await connectSlowly(s, 20);
    const held = await lock(store, 'held', { ttlSeconds: 3 });
    const take = s.random.pick([lock, tryLock]);
    const work: Promise<CallRecord>[] = [];
    const section: Call = (_, index) =>
      take(store, `lock:${index}`, { ttlSeconds: 30, value: PAGE }, () => {
        work.push(record(s, setPage(store, index)));
        return work.at(-1);
      });
    const calls = await arrive(s, store, section, 2 * PAGES_PER_TIMEOUT, 6);
    const endMs = s.app.nowMs;
    await Promise.all(calls);
    const lately = (await Promise.all(work)).filter(({ madeAtMs }) => madeAtMs > endMs - 2 * TIMEOUT_MS);
    s.between('the share of the work that fails', failuresOf(lately).length / lately.length, 0, 0.1);
    s.between('the goodput', lately.length / PAGES_PER_TIMEOUT, 0.7, 1.5);
    s.equal('the loss of the lock', held.signal.reason, undefined);
  },

  async 'a burst of more locks than could be renewed at once finishes, and fails no other call'(s) {
    const store = await s.warmUp(s.connect());
    s.link.roundTripMs = 200;
    const take = s.random.pick([lock, tryLock]);
    const write = () => store.set('data', 'x');
    const calls = range(5 * 256).map((index) => record(s, take(store, `lock:${index}`, { ttlSeconds: 2 }, write)));
    await checkNoFailure(s, 'of the burst', [...calls, record(s, s.sleep(500).then(write))]);
  },

  async 'a spike of other calls fails none of a few locks, and a deleted ephemeral key returns'(s) {
    const store = await connectSlowly(s, 20);
    await hold(store, 'up', 'x', { ttlSeconds: 600 });
    const section: Call = (_, index) => lock(store, `lock:${index}`, { ttlSeconds: 600, value: PAGE }, () => {});
    const [, sections] = await Promise.all([
      arrive(s, store, setPage, 3 * PAGES_PER_TIMEOUT, 4),
      s.sleep(2 * TIMEOUT_MS).then(() => arrive(s, store, section, 5, 2)),
      s.sleep(2 * TIMEOUT_MS).then(() => s.other.delete('up')),
    ]);
    s.equal('the ephemeral key', await s.other.get('up'), 'x');
    await checkNoFailure(s, 'of the locks', sections);
  },

  async "a lock's TTL does not count its time in the client's queue"(s) {
    const store = await s.warmUp(s.connect());
    s.link.roundTripMs = 200;
    // Calls for the lock's key keep it from moving up.
    const backlog = range(8 * 256).map(() => store.delete('lock'));
    let addCount = 0;
    s.link.onRequest = (request) => (addCount += request.match(/\badd /g)?.length ?? 0);
    const held = await tryLock(s.random.pick([store, { ...store }]), 'lock', { ttlSeconds: 1 });
    s.equal('the attempts, and the loss', [addCount, held?.signal.aborted], [1, false]);
    await Promise.all(backlog);
  },

  async 'a burst of locks or ephemeral keys that fits into the timeout is sent once'(s) {
    const store = await connectSlowly(s, 20);
    await s.sleep(TIMEOUT_MS);
    const { sentBytes } = s.link;
    const take = s.random.pick<Call>([
      (_, index) => hold(store, `held${index}`, PAGE, { ttlSeconds: 600 }),
      (_, index) => lock(store, `held${index}`, { ttlSeconds: 600, value: PAGE }),
    ]);
    const calls = range(30).map((index) => record(s, take(store, index)));
    await checkNoFailure(s, 'of the burst', calls);
    s.between('the bytes sent', s.link.sentBytes - sentBytes, 0, 1.25 * calls.length * PAGE_BYTES);
  },

  async 'service returns soon after a burst that was sent before any response was late'(s) {
    const store = await connectSlowly(s, 20);
    const call = s.random.pick([getPage, setPage]);
    if (s.random.chance(0.5)) await lock(store, 'lock', { ttlSeconds: 3 });
    for (const index of range(5 * PAGES_PER_TIMEOUT)) void record(s, call(store, index));
    await checkRecovery(s, store, call);
  },

  async 'a node that stutters in an overload is not probed again and again'(s) {
    const store = await connectSlowly(s, 2);
    const stallMs = 0.3 * TIMEOUT_MS;
    /** Resolves to the number of connections that the client opened in each stall. */
    const stutter = async (timeouts: number) => {
      const dials: number[] = [];
      for (const _ of range(2 * timeouts)) {
        const before = s.link.dialCount;
        s.link.stalledUntilMs = s.app.nowMs + stallMs;
        const counting = s.sleep(stallMs).then(() => dials.push(s.link.dialCount - before));
        await Promise.all([counting, arrive(s, store, getPage, 2 * PAGES_PER_TIMEOUT, 1 / 2)]);
      }
      return dials;
    };
    await stutter(3);
    const before = s.link.dialCount;
    // A round of probes connects to all three nodes. A comparison with another node opens two connections.
    s.between('the new connections in one stall', Math.max(...(await stutter(6))), 0, 2);
    s.between('the new connections', s.link.dialCount - before, 0, 11);
  },

  async 'a backlog that fits into the timeout fails no call'(s) {
    const store = await connectSlowly(s, s.random.pick([2, 40]));
    const [large, small] = s.random.pick<[Call, Call]>([
      [getPage, () => store.get('nothing')],
      [setPage, () => store.delete('n')],
    ]);
    // The large calls make the response time much longer than the small ones need.
    const burst = [...range(36).map(() => large), ...range(300).map(() => small)];
    await checkNoFailure(
      s,
      'of a burst',
      burst.map((call, index) => record(s, call(store, index))),
    );
    await checkNoFailure(s, 'of a short spike', await arrive(s, store, large, 2 * PAGES_PER_TIMEOUT, 0.8));
  },

  async 'an outage fails only the calls that it outlasts'(s) {
    const store = await s.warmUp(s.connect({ timeoutMs: TIMEOUT_MS }));
    const increment: Call = () => store.incr('count');
    // If the outage follows an overload, calls are being rejected when its slow responses arrive.
    s.link.bytesPerMs = 2;
    await Promise.all(range(s.random.pick([1, 150])).map((index) => record(s, increment(store, index))));
    s.link.bytesPerMs = Infinity;
    s.disconnect();
    for (const index of range(3)) await increment(store, index);
    const timeouts = s.random.pick([0.8, 0.8, 1.2]);
    s.link.stalledUntilMs = s.app.nowMs + timeouts * TIMEOUT_MS;
    const records = await Promise.all(
      await arrive(s, store, increment, 3_000, 0.1).then(async (first) => [
        ...first,
        ...(await arrive(s, store, increment, 100, timeouts)),
      ]),
    );
    const hadTime = records.filter(({ madeAtMs }) => madeAtMs + 0.9 * TIMEOUT_MS > s.link.stalledUntilMs);
    s.equal('the failures after the outage', [...new Set(failuresOf(hadTime))], []);
  },

  async 'a long round trip is no backlog'(s) {
    const store = await s.warmUp(s.connect({ timeoutMs: TIMEOUT_MS }));
    const call = s.random.pick<Call>([() => store.get('count'), () => store.incr('count')]);
    s.link.roundTripMs = 100;
    const calls = await arrive(s, store, call, 50, 0.5);
    s.link.roundTripMs = s.random.pick([0.4, 0.6]) * TIMEOUT_MS;
    calls.push(...(await arrive(s, store, call, 20, 1.5)), ...range(200).map((i) => record(s, call(store, i))));
    await checkNoFailure(s, 'on a slow link', calls);
  },

  async 'without a timeout, no backlog fails a call'(s) {
    const store = await connectSlowly(s, 20, Infinity);
    const call = s.random.pick([getPage, setPage]);
    await checkNoFailure(s, 'of a spike', await arrive(s, store, call, 4 * PAGES_PER_TIMEOUT, 1));
  },

  async 'a call that is aborted in the backlog is never sent'(s) {
    const store = await connectSlowly(s, 20);
    const both: Call = (_, index) => Promise.all([getPage(store, index), setPage(store, index)]);
    const backlog = await arrive(s, store, both, 4 * PAGES_PER_TIMEOUT, 0.3);
    const requests: string[] = [];
    s.link.onRequest = (request) => requests.push(...(request.match(/.*aborted.*/g) ?? []));
    const controller = new AbortController();
    const { signal } = controller;
    const aborted = Promise.allSettled([
      store.get('aborted1', { signal }),
      store.set('aborted2', '', { signal }),
      store.update('aborted3', () => '', { signal }),
      store.transact(async ({ get }) => [await get('aborted4').catch(() => {}), await get('aborted5')], { signal }),
    ]);
    await s.sleep(10);
    controller.abort();
    await Promise.all([aborted, ...backlog]);
    await both(store, 0);
    s.equal('the requests', requests, []);
  },
};
