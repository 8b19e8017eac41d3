import type { SessionData } from 'express-session';
import { type SessionStore, sessionStore } from '../../../../src/adapters/session.ts';
import type { Application } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';

/**
 * Page views of a few visitors reach all applications, which use the session store as express-session and
 * `@fastify/session` do. A session that was destroyed never returns, an active one never expires, and a renewal never
 * undoes a change. With `touchAfter`, a view soon after a renewal writes nothing.
 */

type Data = SessionData & { cart?: number };

type Request = (app: Application, store: SessionStore, visit: Visit) => Promise<void>;

interface Visit {
  readonly id: string;
  /** Null until the logout is called, and infinite until it has returned. */
  loggedOutMs: number | null;
  /** The session must exist until this time. */
  aliveUntilMs: number;
  /** The last change that was saved, and whether another is in flight. There is only one at a time. */
  cart: number;
  isChanging: boolean;
  /** How many views have started, and how many of those can have no further effect. */
  viewsStarted: number;
  viewsEnded: number;
}

/** The nodes' clocks decide when a session expires. */
const CLOCK_SKEW_MS = 100;
/** TTLs are rounded to seconds, so the store cannot be sure that a session with less time left still exists. */
const NEAR_EXPIRY_MS = 2_000;

export function sessions(stage: Stage): Workload {
  const maxAgeMs = stage.random.pick([3_000, 60_000]);
  const isFastify = stage.random.chance(0.4);
  const touchAfter = stage.random.chance(0.5) ? stage.random.pick([1, 2, 3600, 3600]) : 0;
  /** "An idle session may end that much earlier." */
  const earlyMs = Math.min(touchAfter * 1000, maxAgeMs / 2);
  const visits: Visit[] = [];
  let visitCount = 0;
  const cookie = () => ({ originalMaxAge: maxAgeMs, expires: new Date(Date.now() + maxAgeMs), path: '/' });

  async function create(app: Application, store: SessionStore): Promise<Visit | null> {
    const visit = {
      id: `s${visitCount++}`,
      loggedOutMs: null,
      aliveUntilMs: app.nowMs + maxAgeMs,
      cart: 0,
      isChanging: false,
      viewsStarted: 0,
      viewsEnded: 0,
    };
    const { status } = await app.call(`set ${visit.id}`, () =>
      store.set(visit.id, { cookie: cookie(), cart: 0 } as Data),
    );
    return status === 'done' ? visit : null;
  }

  async function logIn(app: Application, store: SessionStore): Promise<void> {
    const visit = await create(app, store);
    if (visit !== null) visits.push(visit);
  }

  /** Returns null if the session is missing or the read fails. */
  async function load(app: Application, store: SessionStore, visit: Visit): Promise<Data | null> {
    const { id, cart, aliveUntilMs } = visit;
    const startMs = app.nowMs;
    const loaded = await app.call(`get ${id}`, () => store.get(id));
    if (loaded.status !== 'done') return null;
    const data: Data | null = loaded.result;
    if (visit.loggedOutMs !== null && visit.loggedOutMs < startMs)
      app.check('order', data === null, () => `the session ${id} has returned after its logout`);
    if (visit.loggedOutMs === null && app.nowMs < aliveUntilMs - CLOCK_SKEW_MS)
      app.check('keeping', data !== null, () => `the active session ${id} has expired`);
    // Fastify saves the whole session on every request, so there a slow request does undo a change.
    if (data !== null && !isFastify)
      app.check('isolation', (data.cart ?? 0) >= cart, () => `${id} has cart ${data.cart}, not ${cart}`);
    return data;
  }

  /** Fastify saves a copy of the data that it has loaded. */
  function saveAsFastify(app: Application, store: SessionStore, { id }: Visit, data: Data) {
    return app.call(`compareAndSet ${id}`, () => store.compareAndSet(id, id, { ...data }), { mayFailWith: ['ENOENT'] });
  }

  async function view(app: Application, store: SessionStore, visit: Visit, onRenewal = () => {}): Promise<void> {
    visit.viewsStarted++;
    const data = await load(app, store, visit);
    if (data === null) return void visit.viewsEnded++;
    await app.sleep(app.random.skewed(0, 100));

    const renewedMs = app.nowMs;
    Object.assign(data, { cookie: cookie() });
    onRenewal();
    const { status } = isFastify
      ? await saveAsFastify(app, store, visit, data)
      : await app.call(`touch ${visit.id}`, () => store.touch(visit.id, data));
    if (status !== 'unknown') visit.viewsEnded++;
    // A renewal that another one overtakes is dropped, so the session lasts from the start of the earlier request.
    if (status === 'done' && app.nowMs < visit.aliveUntilMs - CLOCK_SKEW_MS && stage.isCalmSince(renewedMs - 200))
      visit.aliveUntilMs = Math.max(visit.aliveUntilMs, renewedMs + maxAgeMs - earlyMs - 200);
  }

  /** Another request of the same visitor arrives during the renewal. */
  function viewBesideOther(app: Application, store: SessionStore, visit: Visit): Promise<void> {
    const other = () => app.random.pick(actions)(app, store, visit);
    return view(app, store, visit, () => app.spawn(() => app.sleep(0).then(other)));
  }

  /** Uses a session of its own, so that every write to it is from these views. */
  async function viewAfterRenewal(app: Application, store: SessionStore): Promise<void> {
    const startMs = app.nowMs;
    const visit = await create(app, store);
    if (visit === null) return;
    const stored = () => {
      const item = stage.cluster.items().get(`${stage.keyPrefix}session:${visit.id}`);
      return item && `${item.cas} ${item.expiresAtMs}`;
    };
    const isWrittenByView = async () => {
      const before = stored();
      await view(app, store, visit);
      const after = stored();
      return after !== undefined && after !== before;
    };
    if (app.random.chance(0.5)) {
      await app.sleep(app.random.between(1_500, 2_800));
      if (!(await isWrittenByView())) {
        // Skipping the renewal must have left the session enough time.
        await app.sleep(Math.max(0, Math.min(visit.aliveUntilMs - app.nowMs - 2 * CLOCK_SKEW_MS, 2_000)));
        return void (await load(app, store, visit));
      }
    }
    const isWritten = await isWrittenByView();
    if (app.isCalmSince(startMs)) app.check('cost', !isWritten, () => `${visit.id} was renewed twice in a row`);
  }

  /** "With this option, a slow request that changes a session also cannot bring it back after it was destroyed." */
  async function changeDuringLogout(app: Application, store: SessionStore): Promise<void> {
    const visit = await create(app, store);
    const loaded = visit && (await load(app, store, visit));
    if (visit === null || loaded === null) return;
    const { id } = visit;
    const request = { sessionID: id } as Parameters<SessionStore['createSession']>[0];
    const data = Object.assign(store.createSession(request, loaded), { cart: 1 });
    const isExcused = () => app.nowMs > visit.aliveUntilMs - NEAR_EXPIRY_MS;
    const save = () => app.call(`set ${id}`, () => store.set(id, data), { isExcused });
    const saving = app.sleep(app.random.between(0, 10)).then(save);
    await app.sleep(app.random.between(0, 10));
    const { status } = await app.call(`destroy ${id}`, () => store.destroy(id));
    await saving;
    if (status !== 'done') return;
    visit.loggedOutMs = app.nowMs - 1;
    await load(app, store, visit);
  }

  /** `set` is unconditional for plain session objects like these, so a change never overlaps a logout here. */
  async function change(app: Application, store: SessionStore, visit: Visit): Promise<void> {
    if (visit.isChanging || visit.loggedOutMs !== null) return;
    visit.isChanging = true;
    const { viewsEnded } = visit;
    const loaded = await load(app, store, visit);
    const data: Data = { ...loaded, cookie: cookie(), cart: visit.cart + 1 };
    const startMs = app.nowMs;
    const { status } = isFastify
      ? await saveAsFastify(app, store, visit, data)
      : await app.call(`set ${visit.id}`, () => store.set(visit.id, data));
    if (status !== 'failed') visit.aliveUntilMs = Math.min(visit.aliveUntilMs, startMs + maxAgeMs);
    if (status === 'done') {
      visit.cart++;
      const saved = await load(app, store, visit);
      if (saved !== null && visit.viewsStarted === viewsEnded)
        app.check('once', saved.cart === data.cart, () => `the change of ${visit.id} was not saved`);
    }
    visit.isChanging = status === 'unknown';
  }

  async function logOut(app: Application, store: SessionStore, visit: Visit): Promise<void> {
    if (visit.isChanging || visit.loggedOutMs !== null) return;
    visit.loggedOutMs = Number.POSITIVE_INFINITY;
    const { status } = await app.call(`destroy ${visit.id}`, () => store.destroy(visit.id));
    if (status === 'done') visit.loggedOutMs = app.nowMs;
    await logIn(app, store);
  }

  // Without changes and logouts, a session lives long enough to depend on its renewals.
  const actions: Request[] = [view, view, view, viewBesideOther, ...stage.someOf([view, change, logOut])];
  return {
    start(app) {
      const { random } = app;
      const store = sessionStore(app.client, { touchAfter });
      if (touchAfter > 0) app.loop(1_000, () => viewAfterRenewal(app, store));
      if (!isFastify) app.loop(1_000, () => changeDuringLogout(app, store));
      const request = () => {
        if (visits.length < 2) return logIn(app, store);
        return random.pick(actions)(app, store, random.pick(visits.slice(-3)));
      };
      app.loop(400, () => Promise.all(Array.from({ length: random.pick([1, 1, 4]) }, request)));
    },
  };
}
