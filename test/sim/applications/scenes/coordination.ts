import type { Client } from '../../../../src/client/main.ts';
import {
  counter,
  currentLeader,
  type Fenced,
  hold,
  type Leadership,
  lead,
  lock,
  tryLock,
} from '../../../../src/coordination/main.ts';
import { OwnError } from '../application.ts';
import { ALL_NODES, outcomeOf, range, type Scene, type Scripts, SETTLE_MS, whenAborted } from './scene.ts';

/** What the client's reference and the locks guide promise for locks, elections, ephemeral keys and counters. */

const LONG = { ttlSeconds: 10 };
const SHORT = { ttlSeconds: 1 };
/** "Within about 200 ms." */
const NOTICE_MS = 200 + SETTLE_MS;

/** `AbortSignal.timeout` in virtual time. */
function timeoutSignal(s: Scene, ms: number): AbortSignal {
  const controller = new AbortController();
  void s.sleep(ms).then(() => controller.abort(new OwnError('timed out')));
  return controller.signal;
}

const lockScripts: Scripts = {
  async 'a free lock costs one round trip each way, and renewals keep its version'(s) {
    const store = await s.warmUp();
    const take = s.random.pick([lock, tryLock]);
    const useOnce = async () => (await take(store, 'a', LONG))?.[Symbol.asyncDispose]();
    s.equal('the round trips', await s.countRoundTrips(useOnce), 2);
    const held = await take(store, 'a', SHORT);
    const item = await s.other.getItem('a');
    await s.sleep(NOTICE_MS);
    let requestCount = 0;
    s.link.onRequest = () => requestCount++;
    await s.sleep(1_000);
    s.between('the requests per TTL', requestCount, 3, 5);
    s.equal('the renewed item', await s.other.getItem('a'), { ...item, ttlSeconds: 1 });
    await held?.release();
    await held?.release();
    await s.sleep(1_000);
    s.equal('the signal after the release', held?.signal.aborted, false);
  },

  async 'a holder that polls notices an overwrite'(s) {
    const [store] = await Promise.all([s.warmUp(), s.warmUp(s.other)]);
    const held = await lock({ ...store }, 'a', LONG);
    await s.other.set('a', 'taken');
    await s.ends('the abort', whenAborted(held.signal), 'done', NOTICE_MS);
  },

  async 'a holder that cannot renew gives up before the lock expires'(s) {
    await s.warmUp();
    s.link.roundTripMs = s.client === s.store ? s.random.pick([0, 500]) : 0;
    const held = await lock(s.client, 'a', { ttlSeconds: 2 });
    await s.sleep(s.random.pick([0, 800]));
    s.link.silent = ALL_NODES;
    await s.ends('the abort', whenAborted(held.signal), 'done', 2_000, 700);
    s.equal('the reason', held.signal.reason.code, 'LOCK_LOST');
    await s.ends('the release', held.release(), 'done', 0);
    await s.sleep(50);
    s.equal('tryLock just after the abort', await tryLock(s.other, 'a', LONG), null);
    await s.ends('the next lock', lock(s.other, 'a', LONG), 'done', 2_000);
  },

  async "an earlier holder neither renews nor releases its successor's lock"(s) {
    await s.warmUp(s.other);
    const held = await lock(s.client, 'a', SHORT);
    s.link.stalledUntilMs = s.app.nowMs + 400;
    await s.other.delete('a');
    const next = await lock(s.other, 'a', LONG);
    await s.sleep(s.random.pick([0, 300]));
    await held.release();
    await s.sleep();
    s.equal('the signals', [held.signal.aborted, next.signal.aborted], [true, false]);
    s.between('the TTL', await s.ttlOf('a'), 9, 10);
  },

  async "a lock's transaction commits only while the lock is held"(s) {
    const use = async ({ transact, signal }: Leadership & Fenced<Client>, key: string) => {
      await transact(async ({ set }) => s.sleep(400).then(() => set('b', key)));
      const remove = () => (s.random.chance(0.5) ? s.other.delete(key) : s.other.set(key, 'taken'));
      const isEarly = s.random.chance(0.5);
      if (isEarly) await remove();
      const late = transact(async ({ set }) => [set('b', 'late'), isEarly || (await remove())]);
      await s.ends('the late transaction', late, 'LOCK_LOST');
      s.equal('the item and the signal', [await s.other.get('b'), signal.aborted], [key, true]);
    };
    await use(await lock(s.client, 'lock', SHORT), 'lock');
    const controller = new AbortController();
    const { signal } = controller;
    await lead(s.client, 'leader', { ...SHORT, signal }, (term) => use(term, 'leader').then(() => controller.abort()));
    const held = await lock(s.client, 'a', LONG);
    const work = async () => {};
    await s.ends('an aborted transaction', held.transact(work, { signal }), signal.reason.code);
    await held.release();
    await s.ends('a transaction after the release', held.transact(work), 'LOCK_LOST');
  },

  async 'a lock works through a wrapper that passes on only the documented options'(s) {
    const { store } = s;
    const cas: Client['cas'] = (key, value, unique, { ttlSeconds } = {}) =>
      store.cas(key, value, unique, { ttlSeconds });
    const wrapper = { ...store, cas, closeSignal: undefined };
    const released = await hold(wrapper, 'd', 'up', SHORT);
    const [first, ...others] = await Promise.all([
      lock(wrapper, 'a', SHORT),
      lock(wrapper, 'b', SHORT),
      hold(wrapper, 'c', 'up', SHORT),
    ]);
    s.link.roundTripMs = 100;
    await s.sleep(s.random.between(1_200, 1_500));
    await first.release();
    s.equal('the released lock', [await s.other.get('a'), first.signal.aborted], [null, false]);
    s.equal('the TTLs', [await s.ttlOf('b'), await s.ttlOf('c')], [1, 1]);
    await released.release();
    s.equal('the released item', await s.other.get('d'), null);
    void store.close();
    await s.ends('the aborts', Promise.all(others.map(({ signal }) => whenAborted(signal))), 'done', NOTICE_MS);
  },

  async 'taking a free lock skips a backlog, but not an earlier write to its key'(s) {
    const store = await s.warmUp();
    s.link.roundTripMs = 100;
    const writes = [...range(520).map(() => store.delete('row')), store.set('a', 'taken')];
    const [taken] = await Promise.all([tryLock(store, 'a', LONG), s.ends('lock', lock(store, 'b', LONG), 'done', 299)]);
    s.equal('tryLock', taken, null);
    await Promise.all(writes);
  },

  async 'a lost lock lets the next call of its client in'(s) {
    await lock(s.client, 'a', LONG);
    const next = lock(s.client, 'a', LONG);
    await s.other.delete('a');
    await s.ends('the next call', next, 'done', NOTICE_MS + SETTLE_MS);
  },

  async 'an aborted call releases the lock that it was granted meanwhile'(s) {
    const store = await s.warmUp();
    const controller = new AbortController();
    s.link.roundTripMs = 100;
    const call = s.random.pick([lock, tryLock])(store, 'a', { ...LONG, signal: controller.signal });
    await s.sleep(s.random.between(0, 90));
    controller.abort(new OwnError('aborted'));
    await s.ends('the call', call, controller.signal.reason, 500);
    await s.sleep();
    s.equal('the item', await s.other.get('a'), null);
  },

  async 'tryLock gives up if its lock expires twice before it returns'(s) {
    const store = await s.warmUp();
    s.link.roundTripMs = 920;
    await s.ends('tryLock', tryLock(store, 'a', SHORT), 'OUTCOME_UNKNOWN', 4_000, 1_840);
    s.link.roundTripMs = 0;
  },

  async 'waiters are served in order, even a distant one or after one that gave up'(s) {
    const { random } = s;
    const [held] = await Promise.all([random.pick([lock, tryLock])(s.other, 'a', LONG), s.warmUp()]);
    const [order, controller] = [[] as string[], new AbortController()];
    const use = async (name: string, client: Client, signal?: AbortSignal) => {
      const taken = await lock(client, 'a', { ...LONG, signal });
      order.push(name);
      await taken.release();
    };
    const [rival, isDistant] = [s.connectOther(), random.chance(0.5)];
    if (!isDistant) void outcomeOf(use('aborted', rival, controller.signal));
    await s.sleep();
    controller.abort();
    s.link.roundTripMs = isDistant ? 150 : 0;
    const first = use('first', s.store);
    await s.sleep(isDistant ? 1_600 : SETTLE_MS);
    const second = use('second', rival);
    await s.sleep();
    await held?.release();
    await s.ends('the queue', Promise.all([first, second, use('third', s.other)]), 'done', isDistant ? 1_200 : 500);
    s.equal('the order', order, ['first', 'second', 'third']);
    s.equal('what is left', [...(await s.other.list('')).keys()], []);
  },

  async 'a loop of tryLock does not starve a waiter'(s) {
    const [held] = await Promise.all([tryLock(s.other, 'a', LONG), s.warmUp()]);
    s.link.roundTripMs = 20;
    const waiting = lock(s.store, 'a', LONG);
    await s.sleep(400);
    await s.ends('the release', () => held?.release(), 'done', 400);
    s.equal('the next tryLock', await tryLock(s.other, 'a', LONG), null);
    await waiting;
  },

  async 'a lock can be awaited if its key is long or the quota is full'(s) {
    const key = s.random.pick(['a', 'a'.repeat(245 - s.keyPrefix.length)]);
    const held = await lock(s.other, key, LONG);
    if (key === 'a') await s.setQuota(400);
    const waiting = lock(s.client, key, LONG);
    const releasing = s.sleep(300).then(held.release);
    await s.ends('the wait', waiting, 'done', 800, 300);
    await releasing;
  },

  async 'a lost lock replaces the result of work, and a failed release does not'(s) {
    const store = s.connect({ timeoutMs: 300 });
    const error = s.random.pick([null, new OwnError('the work failed')]);
    const faults = { none() {}, loss: () => s.other.delete('loss'), outage: () => s.disconnect(ALL_NODES) };
    for (const [key, cause] of Object.entries(faults)) {
      let signal: AbortSignal | undefined;
      const call = lock(store, key, SHORT, async (held) => {
        ({ signal } = held);
        await Promise.all([cause(), s.sleep(10)]);
        if (error !== null) throw error;
      });
      const outcome = error ?? (key === 'loss' ? 'LOCK_LOST' : 'done');
      await s.ends(`the call with the fault "${key}"`, call, outcome, 300 + 2 * SETTLE_MS);
      s.equal('the signal', signal?.aborted, key === 'loss');
      s.equal('the holder', await currentLeader(s.other, key), key === 'outage' ? '' : null);
    }
    await s.ends('the wait for the expiry', lock(s.other, 'outage', LONG), 'done', 1_500);
  },

  async 'a lock that expires during its release was not lost'(s) {
    const store = await s.warmUp();
    const delayed = {
      ...store,
      delete: (key: string, unique?: string) => s.sleep(2_500).then(() => store.delete(key, unique)),
    };
    await s.ends(
      'the call',
      lock(delayed, 'a', SHORT, () => {}),
      'done',
      2_500 + 4 * SETTLE_MS,
    );
  },

  async 'an overloaded lock keeps serving callers that limit their wait'(s) {
    const stores = await Promise.all(range(s.random.pick([1, 3])).map(() => s.warmUp(s.connect())));
    const [roundTripMs, timeoutMs, measuredMs] = [40, 800, 1_600];
    const turnMs = 2 * (roundTripMs + s.stage.cluster.roundTripMs);
    s.link.roundTripMs = roundTripMs;
    const fromMs = s.app.nowMs + 2 * timeoutMs;
    let servedCount = 0;
    const work = () => (servedCount += Number(fromMs < s.app.nowMs && s.app.nowMs < fromMs + measuredMs));
    const calls = [];
    for (; s.app.nowMs < fromMs + measuredMs; await s.sleep(turnMs / 5))
      calls.push(
        lock(s.random.pick(stores), 'a', { ...LONG, signal: timeoutSignal(s, timeoutMs) }, work).catch(String),
      );
    await Promise.all(calls);
    s.between('the goodput', (servedCount * turnMs) / measuredMs, 0.6, Infinity);
    s.equal('the lock afterward', await s.other.get('a'), null);
  },

  async 'a call that follows an aborted one gets its own TTL and value'(s) {
    const store = await s.warmUp();
    s.link.roundTripMs = 100;
    for (const options of [
      { ttlSeconds: 60, value: '' },
      { ...LONG, value: 'second' },
    ]) {
      void outcomeOf(lock(store, 'a', { ...LONG, signal: timeoutSignal(s, s.random.between(1, 90)) }));
      await lock(store, 'a', options, async () => {
        s.equal('the holder', await currentLeader(s.other, 'a'), options.value);
        s.between('the TTL', await s.ttlOf('a'), options.ttlSeconds - 1, options.ttlSeconds);
      });
    }
  },

  async 'a caller that retries as soon as it has timed out keeps its place'(s) {
    const [held] = await Promise.all([lock(s.other, 'a', LONG), s.warmUp()]);
    const order: string[] = [];
    const use = (signal?: AbortSignal) => lock(s.client, 'a', { ...LONG, signal }, () => order.push('first'));
    const first = use(timeoutSignal(s, 3 * SETTLE_MS)).catch(() => use());
    await s.sleep();
    const second = lock(s.connectOther(), 'a', LONG, () => order.push('second'));
    await s.sleep(3 * SETTLE_MS);
    await Promise.all([held.release(), first, second]);
    s.equal('the order', order, ['first', 'second']);
  },

  async 'a loop of lock does not keep overtaking a waiter that finds the lock free'(s) {
    const { store, other } = s;
    let overtakeCount = 0;
    // The rival gets in just before each of the waiter's writes, and is gone before its next read.
    const add: Client['add'] = async (key, ...rest) => {
      if (key !== 'a' || overtakeCount > 5) return store.add(key, ...rest);
      // A node lets newcomers pass until it has heard of the queue.
      await s.sleep(2);
      const rival = await lock(other, 'a', { ...LONG, signal: timeoutSignal(s, 80) }).catch(() => null);
      if (rival !== null) overtakeCount++;
      return store.add(key, ...rest).finally(rival?.release);
    };
    await s.warmUp(other);
    await lock({ ...store, add }, 'a', LONG);
    s.equal('how often it was overtaken', overtakeCount, 1);
  },

  async 'queued lock calls reject together if no node responds'(s) {
    const store = s.connect({ timeoutMs: 300 });
    s.link.refusing = ALL_NODES;
    await Promise.all(range(3).map(() => s.ends('lock', lock(store, 'a', LONG), 'NOT_DONE', 400)));
  },
};

const electionScripts: Scripts = {
  async 'a leader that loses its lock is elected again'(s) {
    const value = s.random.pick([undefined, 'host 1 é']);
    const error = s.random.pick([null, new OwnError('the work failed')]);
    const tokens: bigint[] = [];
    const work = async ({ token, signal }: Leadership) => {
      s.equal('whether the token has risen', token > (tokens.at(-1) ?? 0n), true);
      s.equal('the leader', await currentLeader(s.other, 'a'), value ?? '');
      if (tokens.push(token) < 3) {
        await s.other.delete('a');
        await s.ends('the abort', whenAborted(signal), 'done', NOTICE_MS);
        if (tokens.length === 1) signal.throwIfAborted();
      } else if (error !== null) throw error;
    };
    await s.ends('lead', lead(s.client, 'a', { ...LONG, value }, work), error ?? 'done');
    s.equal('the terms', tokens.length, 3);
    s.equal('the leader afterward', await currentLeader(s.other, 'a'), null);
  },

  async 'an aborted leader keeps its lock until its function returns'(s) {
    const controller = new AbortController();
    const isCutOff = s.random.chance(0.5);
    let returnedMs = Infinity;
    await lead(s.client, 'a', { ...LONG, signal: controller.signal }, async ({ signal }) => {
      controller.abort();
      s.equal('the signal', signal.aborted, true);
      await s.sleep(600);
      s.equal('the leader', await currentLeader(s.other, 'a'), '');
      if (isCutOff) s.link.silent = ALL_NODES;
      returnedMs = s.app.nowMs;
    });
    s.between('the duration of the release', s.app.nowMs - returnedMs, 0, isCutOff ? 510 : SETTLE_MS);
    s.equal('the leader afterward', await currentLeader(s.other, 'a'), isCutOff ? '' : null);
  },

  async 'lead retries through outages and full quotas, but not without permission'(s) {
    const store = await s.warmUp(s.connect({ timeoutMs: 200 }));
    const cause = s.random.pick(['QUOTA_EXCEEDED', 'NOT_DONE', 'OUTCOME_UNKNOWN']);
    const errors: string[] = [];
    store.on('error', ({ code }) => errors.push(code));
    if (cause === 'QUOTA_EXCEEDED') await s.setQuota(1);
    else if (cause === 'NOT_DONE') s.disconnect(ALL_NODES);
    else s.link.silent = ALL_NODES;
    await s.sleep(1);
    let termCount = 0;
    const run = () => outcomeOf(lead(store, 'a', SHORT, async () => void termCount++));
    const leading = run();
    await s.sleep(800);
    s.equal(`the events for ${cause}`, errors.filter((code) => code === cause).length, 1);
    s.link.silent = [];
    s.disconnect();
    await s.setQuota(10_000);
    s.equal('the outcome and the terms', [await leading, termCount], ['done', 1]);
    await s.grant(['b']);
    s.equal('the outcome without permission', await run(), 'ACCESS_REFUSED');
  },
};

const holdScripts: Scripts = {
  async 'an ephemeral key belongs to the holder that stored it last'(s) {
    const older = await hold(s.client, 'a', 'up', SHORT);
    const newer = await hold(s.other, 'a', 'up', LONG);
    await s.sleep(s.random.pick([0, 600, 600]));
    s.between('the TTL', await s.ttlOf('a'), 9, 10);
    const [first, last] = s.random.chance(0.5) ? [older, newer] : [newer, older];
    const before = await s.other.getItem('a');
    await first.release();
    await s.sleep(NOTICE_MS);
    const after = await s.other.getItem('a');
    s.equal('the value and the signal', [`${after?.value}`, last.signal.aborted], ['up', false]);
    s.equal('whether the item was stored again', after?.unique !== before?.unique, first === newer);
    await last[Symbol.asyncDispose]();
    s.equal('the released item', await s.other.get('a'), null);
  },

  async 'an ephemeral key stays without a gap when its newer holder dies'(s) {
    await hold(s.store, 'a', 'up', SHORT);
    await s.other.set('a', 'up', SHORT);
    const item = await s.other.getItem('a');
    await s.sleep(1_500);
    s.equal('the item', await s.other.getItem('a'), item);
  },

  async 'an ephemeral key expires during an outage, and returns unless it was replaced'(s) {
    const store = s.connect({ timeoutMs: 300 });
    const value = 'x'.repeat(s.random.pick([1, 5_000]));
    const errors: string[] = [];
    store.on('error', ({ code }) => errors.push(code));
    const held = await hold(s.random.pick([store, { ...store }]), 'a', value, SHORT);
    s.disconnect(ALL_NODES);
    await s.sleep(1_200);
    s.equal('the item during the outage', await s.other.get('a'), null);
    s.equal('the error events', errors.filter((code) => code === 'NOT_DONE').length, 1);
    const isReplaced = s.random.chance(0.5) && (await s.other.add('a', 'other'));
    s.link.refusing = [];
    await s.sleep(1_500);
    s.equal('the item', [await s.other.get('a'), held.signal.aborted], [isReplaced ? 'other' : value, isReplaced]);
  },

  async 'a release also removes an item that is just being stored again'(s) {
    const held = await hold(await s.warmUp(), 'a', 'up', LONG);
    await s.sleep(NOTICE_MS);
    s.link.roundTripMs = 60;
    await s.other.delete('a');
    await s.sleep(s.random.between(90, 220));
    await held.release();
    await s.sleep(NOTICE_MS);
    s.equal('the item', await s.other.get('a'), null);
  },
};

export const coordinationScripts: Scripts = {
  ...lockScripts,
  ...electionScripts,
  ...holdScripts,

  async 'a signed counter wraps around, converts imported numbers, and refuses other text'(s) {
    const { client } = s;
    const balance = counter(client, 'a');
    s.equal('the totals', [await balance.total(), await balance.add(), await balance.add(-3)], [0n, 1n, -2n]);
    s.equal('the stored number', await client.get('a'), `${2n ** 64n - 2n}`);
    s.equal('the round trips', await s.countRoundTrips(() => balance.add(3)), 1);
    s.equal('a total that has become shorter', await balance.total(), 1n);
    s.equal('the wrapped total', await balance.add(2n ** 63n - 1n), -(2n ** 63n));
    await Promise.all([client.set('a', '-5'), client.set('old', '7 writer:1'), client.set('text', 'x')]);
    s.equal('an imported number', [await balance.add(1), await client.incr('a', 6)], [-4n, 2n]);
    s.equal('a 0.1.0 counter', [await counter(client, 'old').add(-9), await client.get('old')], [-2n, '-2 writer:1']);
    await s.ends('an addition to text', counter(client, 'text').add(), 'REQUEST_REFUSED');
  },
};
