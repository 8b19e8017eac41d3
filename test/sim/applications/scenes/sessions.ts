import session, { type SessionData } from 'express-session';
import { type SessionStore, type SessionStoreOptions, sessionStore } from '../../../../src/adapters/session.ts';
import { ALL_NODES, outcomeOf, range, type Scene, type Scripts } from './scene.ts';

/** What the adapters' reference promises for the session store, which is called as Express and Fastify call it. */

type Data = SessionData & { step?: number };

const ID = 'visitor 1';
const KEY = 'session:visitor%201';
const MINUTE_MS = 60_000;

function newSession(maxAgeMs: number | null, step = 0): Data {
  return { cookie: Object.assign(new session.Cookie(), maxAgeMs !== null && { maxAge: maxAgeMs }), step };
}

/** Any combination of the options that leave renewals on. */
function anyOptions(s: Scene, seconds: number): SessionStoreOptions {
  const { random } = s;
  const parse = (text: string) => s.sleep(random.between(0, 3)).then(() => JSON.parse(text.slice(1)));
  return {
    ...random.pick([{ ttl: seconds }, { ttlSeconds: seconds }, { ttl: () => seconds }]),
    touchAfter: random.pick([0, 1, 3_600]),
    serializer: random.pick([undefined, undefined, { parse, stringify: (data) => `!${JSON.stringify(data)}` }]),
  };
}

async function stepIn(store: SessionStore): Promise<number | undefined> {
  const data: Data | null = await store.get(ID);
  return data?.step;
}

/** Loads the session at the start of a request. `end` ends a request that has not changed the data. */
async function beginRequest(store: SessionStore, isFastify = false) {
  const loaded = await store.get(ID);
  const { expires, originalMaxAge = null } = loaded?.cookie ?? {};
  // Fastify checks the date itself.
  if (loaded === null || (isFastify && expires && Number(new Date(expires)) <= Date.now()))
    throw new Error('the visitor is logged out');
  if (isFastify) {
    const data: Data = { ...loaded, cookie: newSession(originalMaxAge).cookie };
    const save = () => store.compareAndSet(ID, ID, data);
    return { data, save, end: save };
  }
  const live = store.createSession({ sessionID: ID } as Parameters<SessionStore['createSession']>[0], loaded);
  const send = (method: 'set' | 'touch') => {
    live.touch();
    return store[method](ID, live);
  };
  return { data: live as Data, save: () => send('set'), end: () => send('touch') };
}

export const sessionScripts: Scripts = {
  async 'a get sees every earlier save through the same store'(s) {
    const { random } = s;
    for (const _ of range(3)) {
      const options = { ...anyOptions(s, 60), disableTTL: random.chance(0.2), disableTouch: random.chance(0.2) };
      const [store, isFastify] = [
        sessionStore(random.pick([s.store, s.app.wrap(s.store)]), options),
        random.chance(0.4),
      ];
      await store.set(ID, newSession(random.pick([null, MINUTE_MS])));
      const requests = [await beginRequest(store, isFastify), await beginRequest(store, isFastify)];
      const calls: Promise<unknown>[] = [];
      for (const step of range(6).map((i) => i + 1)) {
        const { data, save } = random.pick(requests);
        data.step = step;
        calls.push(save());
        if (random.chance(0.3)) await s.sleep(random.between(0, 3));
        if (random.chance(0.6)) calls.push(stepIn(store).then((seen) => s.between('the step', seen, step, 6)));
        if (random.chance(0.4)) await Promise.all(calls);
      }
      s.equal('the last step', await stepIn(store), 6);
      await Promise.all(calls);
      calls.push(outcomeOf(random.pick(requests).save()), store.destroy(ID));
      s.equal('the session after its logout', await store.get(ID), null);
      await Promise.all(calls);
    }
  },

  async 'an active visitor is never logged out'(s) {
    const { random } = s;
    const visit = async (index: number) => {
      const [isFastify, seconds] = [random.chance(0.5), random.pick([2, 3])];
      const options = { ...anyOptions(s, seconds), disableTTL: random.chance(0.4), prefix: `s${index}:` };
      if (typeof options.ttl === 'function' && random.chance(0.5)) options.ttl = () => 60;
      const store = sessionStore(s.client, options);
      await store.set(ID, newSession(random.chance(0.8) ? seconds * 1000 : null));
      for (const untilMs = s.app.nowMs + 3_500; s.app.nowMs < untilMs; ) {
        await s.sleep(random.between(0.2, 0.4) * seconds * 1000);
        const view = beginRequest(store, isFastify).then(({ end }) => end());
        await s.ends(`a view with ${JSON.stringify({ isFastify, ...options })}`, view, 'done');
      }
    };
    await Promise.all(range(6).map(visit));
  },

  async 'a save in the middle of a request renews the session'(s) {
    const store = sessionStore(s.client, { touchAfter: s.random.pick([0, 10]) });
    await store.set(ID, newSession(1_000));
    const { data } = await beginRequest(store);
    await s.sleep(700);
    // Another request keeps the session alive while the cookie of this one expires.
    if (s.random.chance(0.5)) await Promise.all([(await beginRequest(store)).end(), s.sleep(400)]);
    await store.set(ID, data);
    await s.sleep(450);
    s.equal('the step', await stepIn(store), 0);
    await store.destroy(ID);
    await outcomeOf(store.set(ID, data));
    s.equal('a session that was saved with an expired cookie after its logout', await store.get(ID), null);
  },

  async 'saves fail together during an outage, and a get does not fail with them'(s) {
    const store = sessionStore(s.connect({ timeoutMs: 300 }), { touchAfter: 10 });
    await store.set(ID, newSession(MINUTE_MS));
    const { data, save } = await beginRequest(store, s.random.chance(0.5));
    data.step = 1;
    await s.grant(['other'], ['']);
    s.equal('a denied save and a get', await Promise.all([outcomeOf(save), stepIn(store)]), ['ACCESS_REFUSED', 0]);
    s.disconnect(ALL_NODES);
    await s.sleep(1);
    await Promise.all(range(4).map(() => s.ends('a save', save, 'NOT_DONE', 700)));
  },

  async 'an idle session ends with its cookie, and a renewal moves that date'(s) {
    const disableTouch = s.random.chance(0.3);
    const store = sessionStore(await s.warmUp(), { disableTouch });
    let endMs = Date.now() + 1_400;
    await store.set(ID, newSession(1_400));
    await s.sleep(900);
    const isTouched = s.random.chance(0.7);
    if (isTouched) await (await beginRequest(store)).end();
    const isRenewed = isTouched && !disableTouch;
    if (isRenewed) endMs = Date.now() + 1_400;
    const errorMs = Number(new Date((await store.get(ID))?.cookie.expires ?? 0)) - endMs;
    s.between('the error of the date', errorMs, -100, 1_000);
    await s.sleep(endMs - Date.now() + (isRenewed ? 1_000 : 100));
    s.equal('the sessions', [await store.get(ID), await store.all(), await store.length()], [null, {}, 0]);
  },

  async 'the options and the cookie decide the TTL'(s) {
    const cases: [SessionStoreOptions, maxAgeMs: number | null, ttl: number | null | undefined][] = [
      [{}, null, 86_400],
      [{ ttlSeconds: 50 }, null, 50],
      [{ ttl: 50 }, 20_500, 21],
      [{ ttl: () => 70 }, MINUTE_MS, 70],
      [{ ttl: () => 0 }, MINUTE_MS, undefined],
      [{ disableTTL: true }, MINUTE_MS, null],
      [{}, -1, undefined],
    ];
    for (const [index, [options, maxAgeMs, ttl]] of cases.entries()) {
      const store = sessionStore(s.client, options);
      await s.other.setJson(KEY, newSession(null), { ttlSeconds: 5 });
      const data = newSession(maxAgeMs);
      await (s.random.chance(0.5) ? store.set(ID, data) : store.compareAndSet(ID, ID, data));
      if (!ttl) await store.touch(ID, data);
      s.equal(`the TTL in case ${index}`, await s.ttlOf(KEY), ttl);
    }
  },

  async 'a change to the cookie or the data survives a slower request that changes nothing'(s) {
    const options = { touchAfter: s.random.pick([0, 0, 10]) };
    const store = sessionStore(s.client, options);
    const second = s.random.pick([store, sessionStore(s.other, options)]);
    for (const maxAge of [10_000, MINUTE_MS, 10 * MINUTE_MS, 0]) {
      await store.set(ID, newSession(MINUTE_MS));
      const [slow, ofCookie, ofData] = [
        await beginRequest(store),
        await beginRequest(second),
        await beginRequest(store),
      ];
      ofData.data.step = 1;
      await ofData.save();
      const path = maxAge === MINUTE_MS ? '/shop' : '/';
      Object.assign(ofCookie.data.cookie, { maxAge, path });
      const [, early] = await Promise.all([ofCookie.end(), second.get(ID)]);
      s.equal('the maxAge in an early read', early?.cookie.originalMaxAge ?? 0, maxAge);
      await slow.end();
      const data: Data | null = await store.get(ID);
      const stored = data && [data.step, data.cookie.originalMaxAge, data.cookie.path];
      s.equal('the session', stored, maxAge === 0 ? null : [1, maxAge, path]);
      if (maxAge > 0) s.between('the TTL', await s.ttlOf(KEY), maxAge / 1000 - 1, maxAge / 1000 + 1);
    }
  },

  async 'touch never shortens a session, and changes only its TTL'(s) {
    const store = sessionStore(await s.warmUp());
    await store.set(ID, newSession(2_000));
    const [slow, first] = [await beginRequest(store), await s.other.getItem(KEY)];
    await s.sleep(1_300);
    await (await beginRequest(store)).end();
    await store.touch(ID, slow.data);
    s.equal('the item', await s.other.getItem(KEY), { ...first, ttlSeconds: 3 });
    await s.sleep(1_000);
    await (await beginRequest(store)).end();
    s.equal('the item after its stored date', await s.other.getItem(KEY), { ...first, ttlSeconds: 3 });
  },

  async 'a slow save never brings a session back'(s) {
    for (const [isFastify, touchAfter] of [
      [false, 0],
      [false, 10],
      [true, 0],
      [true, 10],
    ] as const) {
      const store = sessionStore(s.client, { touchAfter });
      await store.set(ID, newSession(MINUTE_MS));
      const { data, save } = await beginRequest(store, isFastify);
      if (s.random.chance(0.5)) await save();
      const isRegenerated = isFastify && s.random.chance(0.5);
      const second = s.random.pick([store, sessionStore(s.other)]);
      const regenerated = { ...newSession(MINUTE_MS, 5), __fastifySessionMetadata: { generation: 'next' } };
      await (isRegenerated ? second.set(ID, regenerated) : second.destroy(ID));
      if (s.random.chance(0.5)) await store.get(ID);
      data.step = 1;
      await s.ends('the save', save, isFastify ? 'ENOENT' : 'done');
      if (isFastify) s.equal('the step in Fastify', await stepIn(store), isRegenerated ? 5 : undefined);
      else s.equal('the step in Express', await stepIn(store), undefined);
    }
    const store = sessionStore(s.client, { touchAfter: 10 });
    await store.set(ID, newSession(1_000));
    const { save } = await beginRequest(store);
    await s.ends('a save after the expiry', s.sleep(1_100).then(save), 'REQUEST_REFUSED');
    s.equal('a session that expired during its request', await stepIn(store), undefined);
  },

  async 'a page view costs two round trips, or one until touchAfter has passed'(s) {
    const [touchAfter, isFastify] = [s.random.pick([0, 2, 2]), s.random.chance(0.5)];
    const store = sessionStore(await s.warmUp(), { touchAfter });
    const view = async () => (await beginRequest(store, isFastify)).end();
    await store.set(ID, newSession(s.random.pick([null, MINUTE_MS])));
    s.equal('an early view', await s.countRoundTrips(view), touchAfter > 0 ? 1 : 2);
    await s.sleep(touchAfter > 0 ? 3_000 : 0);
    s.equal('a later view', await s.countRoundTrips(view), 2);
    const { data, end } = await beginRequest(store, isFastify);
    data.cookie.path = '/shop';
    await end();
    s.equal('a changed cookie', (await store.get(ID))?.cookie.path, '/shop');
  },

  async 'all, ids, length and clear cover the prefix, and callbacks get results and errors'(s) {
    const store = sessionStore(s.client, anyOptions(s, 60));
    const ids = ['a', ID, 'x'.repeat(300)];
    await Promise.all([s.other.set('sessions', '1'), ...ids.map((id, i) => store.set(id, newSession(MINUTE_MS, i)))]);
    await Promise.all(ids.map((id) => store.touch(id, newSession(MINUTE_MS))));
    const all: Record<string, Data> = await store.all();
    s.equal(
      'the steps',
      ids.map((id) => all[id]?.step),
      [0, 1, 2],
    );
    s.equal('the ids', await store.ids(), ids);
    s.equal('the length', await new Promise((resolve) => store.length((...args) => resolve(args))), [null, 3]);
    const { end } = await beginRequest(store, true);
    await store.clear();
    await s.ends('a save after clear', end, 'ENOENT');
    s.equal('the keys', [...(await s.other.list('')).keys()], ['sessions']);
    await s.grant(['other']);
    s.equal('the error', Object(await new Promise((resolve) => store.get(ID, resolve))).code, 'ACCESS_REFUSED');
  },
};
