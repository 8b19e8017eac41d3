import { callbackify } from 'node:util';
import session, { type SessionData } from 'express-session';
import { checkOptions, type Rules, SECONDS } from '../client/arguments.ts';
import type { Client, Item } from '../client/main.ts';
import { KEYSPACE_RULES, type KeyspaceOptions, openKeyspace, ttlOptions } from './keyspace.ts';

export interface SessionStoreOptions extends KeyspaceOptions {
  /** How long an unused session lasts whose cookie ends with the browser; a day by default. */
  readonly ttlSeconds?: number;
}

type Callback<Result = unknown> = (error: unknown, result?: Result) => void;

const OPTION_RULES: Rules<SessionStoreOptions> = { ...KEYSPACE_RULES, ttlSeconds: SECONDS };
const DAY_SECONDS = 24 * 3600;

/**
 * Returns a store for the sessions of express-session, whose keys are below `prefix`, `session:` by default.
 * @throws RaftkvError REQUEST_INVALID
 */
export function sessionStore(client: Client, options: SessionStoreOptions = {}): session.Store {
  checkOptions(options, OPTION_RULES);
  const { prefix = 'session:', ttlSeconds = DAY_SECONDS } = options;
  const items = openKeyspace(client, prefix);
  const ttlOptionsOf = (data: SessionData) => ttlOptions(cookieMsLeft(data) ?? ttlSeconds * 1000);
  const readAll = async () => {
    const sessions: Record<string, SessionData> = {};
    for await (const [id, item] of items.entries('')) {
      const data = read(item);
      if (data !== null) sessions[id] = data;
    }
    return sessions;
  };

  return new (class extends session.Store {
    get(id: string, callback: Callback<SessionData | null>) {
      settle(callback, async () => read(await items.get(id)));
    }
    set(id: string, data: SessionData, callback?: Callback) {
      settle(callback, () => items.set(id, JSON.stringify(data), ttlOptionsOf(data)));
    }
    /** Changes only the cookie, because another request may have changed the rest. */
    override touch(id: string, data: SessionData, callback?: Callback) {
      const { cookie } = data;
      settle(callback, () =>
        items.update(id, (text) => JSON.stringify({ ...JSON.parse(text), cookie }), ttlOptionsOf(data)),
      );
    }
    destroy(id: string, callback?: Callback) {
      settle(callback, () => items.delete(id));
    }
    override all(callback: Callback<Record<string, SessionData>>) {
      settle(callback, readAll);
    }
    override length(callback: Callback<number>) {
      settle(callback, async () => Object.keys(await readAll()).length);
    }
    override clear(callback?: Callback) {
      settle(callback, () => items.clear(''));
    }
  })();
}

function settle<Result>(callback: Callback<Result> = () => {}, work: () => Promise<Result>): void {
  callbackify(work)(callback);
}

/** An item lives for whole seconds, and may outlive its session by a part of one. */
function read(item: Item | null): SessionData | null {
  const data: SessionData | null = item && JSON.parse(item.value.toString());
  return data === null || (cookieMsLeft(data) ?? 1) <= 0 ? null : data;
}

/** Until the cookie expires; null if it ends with the browser or has no valid date. In stored data, it is text. */
function cookieMsLeft({ cookie }: SessionData): number | null {
  const expiresMs = cookie?.expires ? Number(new Date(cookie.expires)) : Number.NaN;
  return Number.isNaN(expiresMs) ? null : expiresMs - Date.now();
}
