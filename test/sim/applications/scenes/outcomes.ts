import type { RaftkvClient } from '../../../../src/client/main.ts';
import { counter, hold, lead, lock } from '../../../../src/coordination/main.ts';
import { WRITE_TIMED_OUT } from '../../../../src/memcached/replies.ts';
import { ALL_NODES, collect, outcomeOf, range, type Scripts, SETTLE_MS, whenAborted } from './scene.ts';

/** Each call has its own outcome and deadline, also when responses are lost or the client is closed. */

type Calls = Readonly<Record<string, (store: RaftkvClient) => Promise<unknown>>>;

const TOO_LARGE = '1'.padEnd(9_000);
const plusOne = (text: string | null) => `${Number(text) + 1}`;

const READS: Calls = {
  get: (store) => store.get('a'),
  getItem: (store) => store.getItem('a'),
  getMany: (store) => store.getMany(['a', 'b']),
  list: (store) => store.list('a'),
};
/** Each adds 1. */
const WRITES: Calls = {
  update: (store) => store.update('a', plusOne),
  incr: (store) => store.incr('a'),
  sum: (store) => store.transact(async ({ sum }) => sum('a', 1)),
  counter: (store) => counter(store, 'a').add(),
};

export const outcomeScripts: Scripts = {
  async 'a call ends within its own timeoutMs, whatever it waits behind'(s) {
    const timeoutMs = 800;
    const store = await s.warmUp(s.connect({ timeoutMs }));
    await store.set('a', '0');
    s.link.roundTripMs = 40;
    const stallMs = s.random.pick([0, 30, 50, 70]);
    void s.sleep(stallMs).then(() => (s.link.stalledUntilMs = s.app.nowMs + 2_200));
    const kinds = Object.entries({ ...READS, ...WRITES });
    const issue = async ([name, call]: (typeof kinds)[number]) => {
      const startMs = s.app.nowMs;
      const outcome = await outcomeOf(call(store));
      const stepsMax = name in READS || name === 'incr' ? 1 : 3;
      const msMin = outcome === 'done' ? 0 : timeoutMs - 1;
      s.between(`the duration of ${name} (${outcome})`, s.app.nowMs - startMs, msMin, stepsMax * timeoutMs + SETTLE_MS);
      if (name in READS && outcome !== 'done') s.equal(`the error of ${name}`, outcome, 'NOT_DONE');
      return name in READS ? 'NOT_DONE' : outcome;
    };
    const calls = [issue(['update', (each) => each.update('a', plusOne)])];
    for (const _ of range(7)) {
      if (s.random.chance(0.5)) await s.sleep(s.random.between(0, 200));
      calls.push(issue(s.random.pick(kinds)));
    }
    const possible = (await Promise.all(calls)).filter((outcome) => outcome !== 'NOT_DONE');
    await s.sleep(Math.max(0, s.link.stalledUntilMs - s.app.nowMs) + 400);
    const doneCount = possible.filter((outcome) => outcome === 'done').length;
    s.between('the writes that took effect', await s.other.getJson('a'), doneCount, possible.length);
  },

  async 'a refused update neither fails nor stalls the calls around it'(s) {
    const { store, random } = s;
    const code = random.pick(['QUOTA_EXCEEDED', 'REQUEST_REFUSED', 'ACCESS_REFUSED']);
    await Promise.all([store.set('a', '1'), s.warmUp()]);
    if (code === 'QUOTA_EXCEEDED') await s.setQuota(1_000);
    if (code === 'ACCESS_REFUSED') await s.grant(['b'], ['']);
    const mayWrite = code !== 'ACCESS_REFUSED' && random.chance(0.6);
    const roundTrips = await s.countRoundTrips(async () => {
      const earlier = mayWrite ? store.update('a', plusOne) : store.get('a');
      const refused = store.update('a', () => TOO_LARGE.slice(0, code === 'REQUEST_REFUSED' ? undefined : 2_000));
      const reads = range(30).map(() => store.get('a'));
      await s.ends('the update', refused, code);
      s.equal('the other results', new Set(await Promise.all([earlier, ...reads])), new Set([mayWrite ? '2' : '1']));
    });
    s.between('the round trips', roundTrips, 1, 14);
  },

  async 'among many updates, only those that do not fit are refused'(s) {
    const { store, random } = s;
    await Promise.all([store.set('a', '0'), s.warmUp(), s.setQuota(1_000)]);
    let total = 0;
    const grow = () =>
      s.ends(
        'a large update',
        store.update('a', (text) => plusOne(text).padEnd(2_000)),
        'QUOTA_EXCEEDED',
      );
    const check = async (call: Promise<unknown>, expected: number) =>
      s.equal('the result', Number(await call), expected);
    const read = () => check(store.get('a'), total);
    const calls = [
      grow,
      grow,
      read,
      () => check(store.update('a', plusOne), ++total),
      () => check(store.incr('a'), ++total),
    ];
    await Promise.all(range(12).map(() => random.pick(calls)()));
    const roundTrips = await s.countRoundTrips(() => Promise.all(range(20).flatMap(() => [grow(), read()])));
    s.between('the round trips', roundTrips, 1, 12);
  },

  async 'a write is resent if its node cannot tell the outcome'(s) {
    const store = await s.warmUp();
    s.link.editResponse = () => {
      s.link.editResponse = null;
      return WRITE_TIMED_OUT.toString();
    };
    s.equal('the results', [await store.incr('a'), await store.incr('a')], [1n, 2n]);
  },

  async 'a refused write leaves the pipelined ones in order'(s) {
    const { store } = s;
    await Promise.all([s.grant(['a', 'full']), s.setQuota(1, 'full'), store.set('a-text', 'x')]);
    const refusals = [
      () => s.ends('a denied write', store.set('b', '1'), 'ACCESS_REFUSED'),
      () => s.ends('a large write', store.set('a', TOO_LARGE), 'REQUEST_REFUSED'),
      () => s.ends('a write over the quota', store.add('full', '1'), 'QUOTA_EXCEEDED'),
      () => s.ends('incr of text', store.incr('a-text'), 'REQUEST_REFUSED'),
      () => s.ends('updateJson of text', store.updateJson('a-text', Number), 'REQUEST_REFUSED'),
    ];
    const calls = range(4).map(async (i) => {
      const [, total, read] = await Promise.all([s.random.pick(refusals)(), store.incr('a'), store.getJson('a')]);
      s.equal('the total and the read', [Number(total), read], [i + 1, i + 1]);
    });
    await Promise.all(calls);
  },

  async 'a write whose response is lost is resent only if that is safe'(s) {
    const { store, random, stage, app } = s;
    const [name, write] = random.pick(Object.entries(WRITES));
    await Promise.all([store.set('a', '0'), s.warmUp()]);
    // Only writes have sequence numbers.
    s.link.onRequest = (request) => (s.link.losesResponses ||= /^\d+ [a-z]/m.test(request));
    const outcome = outcomeOf(write(store));
    await s.sleep(60);
    const event = random.pick(['nothing', 'a full quota', 'an eviction', 'a revocation']);
    if (event === 'a full quota') void s.setQuota(1);
    if (event === 'an eviction') stage.cluster.evictSessionsOf(app.name, random.pick(stage.cluster.nodes));
    if (event === 'a revocation') await s.grant(['b']);
    s.disconnect(ALL_NODES);
    await s.sleep(400);
    Object.assign(s.link, { onRequest: null, losesResponses: false, refusing: [] });
    const isKnown = event === 'nothing' || event === 'a full quota';
    s.equal(`${name} after ${event}`, await outcome, isKnown ? 'done' : 'OUTCOME_UNKNOWN');
    s.equal('the total', await s.other.get('a'), '1');
    s.equal('the next write', await store.delete('b'), false);
  },

  async 'without a session, calls keep their order, and no write is sent twice'(s) {
    const { store, link } = s;
    link.hideCommand('session');
    const results = await Promise.all([store.incr('a'), store.update('a', plusOne), store.incr('a'), store.get('a')]);
    s.equal('the results', results.map(Number), [1, 2, 3, 3]);
    link.losesResponses = true;
    const calls = Promise.all([outcomeOf(store.incr('a')), store.get('a')]);
    await s.sleep();
    link.losesResponses = false;
    s.disconnect();
    s.equal('the lost write and the next read', await calls, ['OUTCOME_UNKNOWN', '4']);
  },

  async 'a write that has timed out neither blocks nor overwrites later ones'(s) {
    const store = await s.warmUp(s.connect({ timeoutMs: 200 }));
    const isSent = s.random.chance(0.7);
    if (isSent) s.link.stalledUntilMs = s.app.nowMs + 500;
    else s.disconnect(ALL_NODES);
    await s.sleep(1);
    await s.ends('the write', store.set('a', 'old'), isSent ? 'OUTCOME_UNKNOWN' : 'NOT_DONE', 210, 200);
    s.link.stalledUntilMs = 0;
    s.disconnect();
    await s.sleep(isSent ? 1 : 1_000);
    s.equal('a later add', await store.add('a', 'new'), true);
    await s.sleep(400);
    s.equal('the value', await store.get('a'), 'new');
    await s.warmUp(store);
    const reading = store.transact(async ({ get }) => {
      await get('a').then(() => get('b'));
      s.link.stalledUntilMs = s.app.nowMs + 500;
    });
    await s.ends('a transaction that writes nothing', reading, 'NOT_DONE');
  },

  async 'close rejects pending calls at once, and says which may take effect'(s) {
    const store = await s.warmUp();
    s.link.stalledUntilMs = s.app.nowMs + s.random.pick([200, 2_000]);
    const calls = [store.set('sent', '1'), store.get('b'), store.update('a', plusOne), store.incr('a')].map(outcomeOf);
    if (s.random.chance(0.5)) void store.close({ drain: true });
    await s.sleep(10);
    const closing = s.ends('close', store.close(), 'done', 1_010);
    s.equal('closeSignal', store.closeSignal.aborted, true);
    await s.ends('the rejections', Promise.all(calls), 'done', 1);
    s.equal('the errors', await Promise.all(calls), ['OUTCOME_UNKNOWN', 'NOT_DONE', 'NOT_DONE', 'NOT_DONE']);
    await closing;
  },

  async 'close with drain lets pending calls finish for timeoutMs, and ends the session'(s) {
    const store = s.connect({ timeoutMs: 1_000 });
    const requests: string[] = [];
    s.link.onRequest = (request) => requests.push(request);
    const slow = store.transact(({ incr }) => s.sleep(50).then(() => incr('a')));
    const calls = [slow, ...Object.values({ ...WRITES, ...READS }).map((call) => call(store))].map(outcomeOf);
    const hung = s.random.chance(0.3) && outcomeOf(store.transact(() => new Promise(() => {})));
    const closing = s.random.chance(0.5) ? store.close({ drain: true }) : store[Symbol.asyncDispose]();
    await s.ends('a new call', store.get('a'), 'NOT_DONE', 0);
    await s.ends('close', closing, 'done', hung ? 1_100 : 600, hung ? 1_000 : 50);
    s.equal('the outcomes', new Set(await Promise.all(calls)), new Set(['done']));
    s.equal('the total', await s.other.get('a'), '5');
    s.equal('whether the session was ended', requests.join().includes('session end'), true);
  },

  async 'close ends locks, holds, elections and loops, but releases nothing'(s) {
    const { store, client } = s;
    const options = { ttlSeconds: 10 };
    const held = await Promise.all([lock(client, 'a', options), hold(client, 'b', 'up', options)]);
    const ending = [
      lock(client, 'a', options),
      lead(client, 'c', options, async ({ signal }) => void (await whenAborted(signal))),
      store.follow('').then(collect),
    ].map(outcomeOf);
    await s.sleep(s.random.between(SETTLE_MS, 300));
    void store.close({ drain: s.random.chance(0.5) });
    for (const { signal } of held) s.equal('the reason', signal.reason?.code, 'LOCK_LOST');
    s.equal('the outcomes', await Promise.all(ending), ['NOT_DONE', 'done', 'done']);
    for (const { release } of held) await s.ends('a release', release, 'NOT_DONE');
    s.equal('the number of items', (await s.other.getMany(['a', 'b'])).size, 2);
  },
};
