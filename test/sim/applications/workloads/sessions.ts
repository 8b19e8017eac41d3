import type { SessionData } from 'express-session';
import { type SessionStore, sessionStore } from '../../../../src/adapters/session.ts';
import type { Application } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';

/**
 * Page views of a few visitors reach all applications, which use the session store as express-session and
 * `@fastify/session` do. A session that was destroyed never returns, an active one never expires, and a renewal never
 * undoes a change.
 */

type Data = SessionData & { cart?: number };

interface Visit {
  readonly id: string;
  /** Null until the logout is called, and infinite until it has returned. */
  loggedOutMs: number | null;
  /** The session must exist until this time. */
  aliveUntilMs: number;
  /** The last change that was saved, and whether another is in flight. There is only one at a time. */
  cart: number;
  isChanging: boolean;
}

/** The nodes' clocks decide when a session expires. */
const CLOCK_SKEW_MS = 100;

export function sessions(stage: Stage): Workload {
  const maxAgeMs = stage.random.pick([3_000, 60_000]);
  const isFastify = stage.random.chance(0.4);
  const visits: Visit[] = [];
  let visitCount = 0;
  const cookie = () => ({ originalMaxAge: maxAgeMs, expires: new Date(Date.now() + maxAgeMs), path: '/' });

  async function logIn(app: Application, store: SessionStore): Promise<void> {
    const visit = {
      id: `s${visitCount++}`,
      loggedOutMs: null,
      aliveUntilMs: app.nowMs + maxAgeMs,
      cart: 0,
      isChanging: false,
    };
    const { status } = await app.call(`set ${visit.id}`, () =>
      store.set(visit.id, { cookie: cookie(), cart: 0 } as Data),
    );
    if (status === 'done') visits.push(visit);
  }

  async function view(app: Application, store: SessionStore, visit: Visit): Promise<void> {
    const { id, cart } = visit;
    const startMs = app.nowMs;
    const { aliveUntilMs } = visit;
    const loaded = await app.call(`get ${id}`, () => store.get(id));
    if (loaded.status !== 'done') return;
    const data: Data | null = loaded.result;
    if (visit.loggedOutMs !== null && visit.loggedOutMs < startMs)
      app.check('order', data === null, () => `the session ${id} has returned after its logout`);
    if (visit.loggedOutMs === null && app.nowMs < aliveUntilMs - CLOCK_SKEW_MS)
      app.check('keeping', data !== null, () => `the active session ${id} has expired`);
    if (data === null) return;
    // Fastify saves the whole session on every request, so there a slow request does undo a change.
    if (!isFastify) app.check('isolation', (data.cart ?? 0) >= cart, () => `${id} has cart ${data.cart}, not ${cart}`);
    await app.sleep(app.random.skewed(0, 100));

    const renewedMs = app.nowMs;
    Object.assign(data, { cookie: cookie() });
    // Another request of the same visitor arrives during the renewal.
    if (app.random.chance(0.2)) app.spawn(() => app.sleep(0).then(() => app.random.pick(actions)(app, store, visit)));
    const { status } = isFastify
      ? await app.call(`compareAndSet ${id}`, () => store.compareAndSet(id, id, data), { mayFailWith: ['ENOENT'] })
      : await app.call(`touch ${id}`, () => store.touch(id, data));
    // A renewal that another one overtakes is dropped, so the session lasts from the start of the earlier request.
    if (status === 'done' && app.nowMs < visit.aliveUntilMs - CLOCK_SKEW_MS && stage.isCalmSince(renewedMs - 200))
      visit.aliveUntilMs = Math.max(visit.aliveUntilMs, renewedMs + maxAgeMs - 200);
  }

  /** express-session's `set` is unconditional, so a change never overlaps a logout here. */
  async function change(app: Application, store: SessionStore, visit: Visit): Promise<void> {
    if (visit.isChanging || visit.loggedOutMs !== null) return;
    visit.isChanging = true;
    const data: Data = { cookie: cookie(), cart: visit.cart + 1 };
    const startMs = app.nowMs;
    const { status } = await app.call(`set ${visit.id}`, () => store.set(visit.id, data));
    if (status === 'done') visit.cart++;
    if (status !== 'failed') visit.aliveUntilMs = Math.min(visit.aliveUntilMs, startMs + maxAgeMs);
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
  const actions = [view, view, view, view, ...stage.someOf([view, change, logOut])];
  return {
    start(app) {
      const { random } = app;
      const store = sessionStore(app.client);
      const request = () => {
        if (visits.length < 2) return logIn(app, store);
        return random.pick(actions)(app, store, random.pick(visits.slice(-3)));
      };
      app.loop(400, () => Promise.all(Array.from({ length: random.pick([1, 1, 4]) }, request)));
    },
  };
}
