/** What the session store promises in every framework, with every combination of its options. */
import { get, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { type SessionStore, type SessionStoreOptions, sessionStore } from '../../src/adapters/session.ts';
import { systemClock } from '../../src/base/clock.ts';
import { type Client, connect } from '../../src/client/main.ts';
import { serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';

interface Session {
  user?: string;
  views?: number;
  cookie: { maxAge?: number | undefined; originalMaxAge: number | null };
  save(callback: (error: unknown) => void): void;
}

export type Handler = (session: Session) => unknown;

interface Framework {
  readonly savesEveryRequest: boolean;
  /** How a save fails if its session has been destroyed. */
  readonly codeAfterLogout?: string;
  /** Responds to `/<index>` with the result of that handler, and renews the cookie on every request. */
  serve(store: SessionStore, cookie: { maxAge?: number }, handlers: readonly Handler[]): Promise<Server>;
}

type Setup = SessionStoreOptions & { readonly maxAge?: number; readonly isWrapped?: boolean };

const LIFETIME_SECONDS = 8;
const CHOICES: readonly Readonly<Record<string, Setup>>[] = [
  { maxAge: { maxAge: LIFETIME_SECONDS * 1000 }, 'no maxAge': {} },
  {
    'a numeric ttl': { ttl: LIFETIME_SECONDS },
    'a long ttl function': { ttl: () => 3600 },
    'a short ttl function': { ttl: () => LIFETIME_SECONDS - 2 },
    disableTTL: { disableTTL: true },
  },
  { touchAfter: { touchAfter: 60 }, '': {} },
  { disableTouch: { disableTouch: true }, '': {} },
  { 'a serializer': { serializer: { stringify: JSON.stringify, parse: async (json) => JSON.parse(json) } }, '': {} },
  { 'a wrapper': { isWrapped: true }, '': {} },
];
const SETUPS = CHOICES.reduce<[string, Setup][]>(
  (setups, choice) =>
    setups.flatMap(([names, setup]) =>
      Object.entries(choice).map(([name, more]): [string, Setup] => [
        [names, name].filter(Boolean).join(', '),
        { ...setup, ...more },
      ]),
    ),
  [['', {}]],
);

/** A wrapper that lets reads and deletes overtake writes. */
export function withSlowWrites(client: Client): Client {
  return {
    ...client,
    set: (...args) => sleep(2).then(() => client.set(...args)),
    cas: (...args) => sleep(2).then(() => client.cas(...args)),
  };
}

async function logIn(framework: Framework, { maxAge, isWrapped, ...options }: Setup) {
  let nowMs = Date.now();
  vi.spyOn(Date, 'now').mockImplementation(() => nowMs);
  const clock = { ...systemClock, wallMs: () => nowMs };
  const node = await serveStore({}, new FakeReplica({ clock }), { clock });
  const client = connect({ nodes: [`127.0.0.1:${node.port}`] });
  onTestFinished(() => client.close());
  const store = sessionStore(isWrapped ? withSlowWrites(client) : client, options);
  const handlers: Handler[] = [];
  const { port } = (await framework.serve(store, maxAge ? { maxAge } : {}, handlers)).address() as AddressInfo;
  const headers = { cookie: '' };
  /** Resolves when the headers arrive, which is when a browser follows a redirect. */
  const start = (handler: Handler) =>
    new Promise<IncomingMessage>((resolve, reject) => {
      get(`http://127.0.0.1:${port}/${handlers.push(handler) - 1}`, { headers }, resolve).on('error', reject);
    });
  const login = await start((session) => (session.user = 'ada'));
  headers.cookie = login.headers['set-cookie']?.[0]?.split(';')[0] ?? '';
  await text(login);
  const advance = async (ms: number) => {
    nowMs += ms;
    // The node learns the time from a write.
    await client.touch('tick');
  };
  return { client, store, start, advance, request: (handler: Handler) => start(handler).then(text) };
}

const save = (session: Session) => promisify(session.save).call(session);
const view: Handler = ({ user }) => user;
const countView: Handler = (session) => {
  session.views = (session.views ?? 0) + 1;
  return session.user;
};
const saveView: Handler = async (session) => {
  countView(session);
  await save(session);
  return session.user;
};

export function describeSessionRules(framework: Framework): void {
  describe.each<Setup>([{ maxAge: 60_000 }, { ttl: 60 }, { ttl: () => 60 }, { maxAge: 60_000, touchAfter: 10 }])(
    'a slow request with %o',
    (setup) => {
      it('keeps its change although it outlasts the time that the session had left', async () => {
        const { client, advance, request } = await logIn(framework, setup);
        const isRenewed = async () => Number([...(await client.list('session:')).values()][0]?.ttlSeconds) >= 60;
        await advance(50_000);
        await request(async (session) => {
          await vi.waitUntil(isRenewed, { timeout: 60_000 });
          await advance(20_000);
          session.user = 'grace';
        });
        expect(await request(view)).toBe('grace');
      });

      it('recognizes a logout, however many other sessions are loaded meanwhile', async () => {
        const { client, store, request } = await logIn(framework, setup);
        let code: unknown;
        await request(async (session) => {
          const [item = null] = (await client.list('session:')).values();
          await store.clear();
          const getItem = vi.spyOn(client, 'getItem').mockResolvedValue(item);
          for (let other = 0; other < 5000; other++) await store.get(`${other}`);
          getItem.mockRestore();
          session.user = 'grace';
          code = await save(session).catch((error) => error.code);
        });
        expect(code).toBe(framework.codeAfterLogout);
      });

      it.each(['has expired', 'was destroyed'])('does not save a session that %s', async (event) => {
        const { store, advance, request } = await logIn(framework, setup);
        let code: unknown;
        await request(async (session) => {
          await (event === 'has expired' ? advance(70_000) : store.clear());
          session.user = 'grace';
          code = await save(session).catch((error) => error.code);
        });
        expect({ code, user: await request(view) }).toEqual({
          code: event === 'has expired' ? 'REQUEST_REFUSED' : framework.codeAfterLogout,
          user: 'undefined',
        });
      });
    },
  );

  describe.each(SETUPS)('a session with %s', (_, setup) => {
    it('shows every change on the next page', async () => {
      const { start, request } = await logIn(framework, setup);
      const redirect = await start(async (session) => {
        await saveView(session);
        session.user = 'grace';
      });
      expect(await Promise.all([request(countView), text(redirect)])).toContain('grace');
      expect(await request(view)).toBe('grace');

      const duringSave = await request(async (session) => {
        await request(countView);
        session.user = 'alan';
        return (await Promise.all([save(session), request(countView)]))[1];
      });
      expect([duringSave, await request(view)]).toEqual(['alan', 'alan']);
    });

    it('lasts while its visitor is active', async () => {
      const { advance, request } = await logIn(framework, setup);
      const isKeptByViews = framework.savesEveryRequest || setup.disableTTL || !setup.disableTouch;
      for (const handler of isKeptByViews ? [view, saveView] : [saveView]) {
        for (const idleMs of [500, 2_900, 2_900, 2_900]) {
          await advance(idleMs);
          expect(await request(handler)).toBe('ada');
        }
      }
    });
  });
}
