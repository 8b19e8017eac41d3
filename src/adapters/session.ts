/** The store for express-session and `@fastify/session` (`raftkv/session`), with the options of connect-redis. */
import session, { type SessionData } from 'express-session';
import { RaftkvError } from '../base/errors.ts';
import { BOOLEAN_RULE, checkOptions, describeType, type OptionRules, SECONDS_RULE } from '../client/arguments.ts';
import type { Client } from '../client/main.ts';
import { checkMethods, checkUnused, type Signatures } from '../client/unused-arguments.ts';
import { KEYSPACE_RULES } from './keyspace.ts';
import { openSessions, type SessionStoreOptions } from './session-storage.ts';

export type { SessionStoreOptions };

type Callback<Result = unknown> = (error: unknown, result?: Result) => void;

/** Each method takes a callback, and also returns a promise of the same result. */
export interface SessionStore extends session.Store {
  /** For `@fastify/session`, whose applications declare their fields on another type than `SessionData`. */
  get<Data = SessionData>(id: string, callback: Callback<Data | null>): Promise<SessionData | null>;
  get(id: string, callback?: Callback<SessionData | null>): Promise<SessionData | null>;
  set(id: string, data: SessionData, callback?: Callback): Promise<void>;
  /**
   * For `@fastify/session`: like `set`, but fails with the code `ENOENT` if the session has been destroyed or
   * regenerated, so that a slow request cannot undo a logout.
   */
  compareAndSet(id: string, generation: string, data: SessionData, callback?: Callback): Promise<void>;
  touch(id: string, data: SessionData, callback?: Callback): Promise<void>;
  destroy(id: string, callback?: Callback): Promise<void>;
  all(callback?: Callback<Record<string, SessionData>>): Promise<Record<string, SessionData>>;
  /** Lists session ids without reading the sessions. */
  ids(callback?: Callback<string[]>): Promise<string[]>;
  length(callback?: Callback<number>): Promise<number>;
  clear(callback?: Callback): Promise<void>;
}

const OPTION_RULES: OptionRules<SessionStoreOptions> = {
  ...KEYSPACE_RULES,
  ttl: {
    expectation: `${SECONDS_RULE.expectation}, or a function`,
    accepts: (value) => SECONDS_RULE.accepts(value) || typeof value === 'function',
  },
  ttlSeconds: SECONDS_RULE,
  disableTTL: BOOLEAN_RULE,
  disableTouch: BOOLEAN_RULE,
  touchAfter: {
    expectation: 'a number of seconds from 0',
    accepts: (value) => typeof value === 'number' && value >= 0,
  },
  serializer: {
    expectation: 'an object with the methods stringify and parse',
    accepts: (value) => ['stringify', 'parse'].every((method) => typeof Object(value)[method] === 'function'),
  },
};

/** A caller that waits for its callback would not notice a rejection, so mistakes are thrown. */
const SIGNATURES: Partial<Signatures<SessionStore>> = {
  createSession: { count: 2, isSync: true },
  get: { count: 2, isSync: true },
  set: { count: 3, isSync: true },
  compareAndSet: { count: 4, isSync: true },
  touch: { count: 3, isSync: true },
  destroy: { count: 2, isSync: true },
  all: { count: 1, isSync: true },
  ids: { count: 1, isSync: true },
  length: { count: 1, isSync: true },
  clear: { count: 1, isSync: true },
};

/**
 * Returns a store for express-session or `@fastify/session`. The default `prefix` is `session:`.
 * @throws RaftkvError REQUEST_INVALID
 */
export function sessionStore(client: Client, options: SessionStoreOptions = {}): SessionStore {
  checkUnused('sessionStore', 2, arguments);
  checkOptions(options, OPTION_RULES);
  if (options.ttl !== undefined && options.ttlSeconds !== undefined)
    throw new RaftkvError('REQUEST_INVALID', 'ttl cannot be combined with ttlSeconds', 'Pass only one of them.');
  const sessions = openSessions(client, options);

  class RaftkvStore extends session.Store {
    override createSession(...args: Parameters<session.Store['createSession']>) {
      // `reload` passes a request that has its session already.
      const isReload = args[0].session !== undefined;
      return sessions.track(super.createSession(...args), args[1], isReload);
    }
    get(id: string, callback?: Callback<SessionData | null>) {
      return withCallback(() => sessions.get(id), callback);
    }
    set(id: string, data: SessionData, callback?: Callback) {
      return withCallback(() => sessions.set(id, data), callback);
    }
    compareAndSet(id: string, generation: string, data: SessionData, callback?: Callback) {
      return withCallback(() => sessions.compareAndSet(id, generation, data), callback);
    }
    override touch(id: string, data: SessionData, callback?: Callback) {
      return withCallback(() => sessions.touch(id, data), callback);
    }
    destroy(id: string, callback?: Callback) {
      return withCallback(() => sessions.destroy(id), callback);
    }
    override all(callback?: Callback<Record<string, SessionData>>) {
      return withCallback(() => sessions.all(), callback);
    }
    ids(callback?: Callback<string[]>) {
      return withCallback(() => sessions.ids(), callback);
    }
    override length(callback?: Callback<number>) {
      return withCallback(() => sessions.count(), callback);
    }
    override clear(callback?: Callback) {
      return withCallback(() => sessions.clear(), callback);
    }
  }
  checkMethods('sessionStore', SIGNATURES, RaftkvStore.prototype);
  return new RaftkvStore();
}

/** Attaches a callback even if none is given, so that ignoring the result never causes an unhandled rejection. */
function withCallback<Result>(call: () => Promise<Result>, callback: Callback<Result> = () => {}): Promise<Result> {
  if (typeof callback !== 'function') {
    const message = `the callback must be a function, not ${describeType(callback)}`;
    throw new RaftkvError('REQUEST_INVALID', message, 'Pass options to sessionStore, because its methods take none.');
  }
  const result = call();
  // Not in the next tick: Node.js would send the response in two packets, because express-session holds back its last
  // byte until `touch` has called back.
  result
    .then(
      (value) => callback(null, value),
      (error: unknown) => callback(error || new Error(`the session store failed with ${error}`)),
    )
    .catch(throwUncaught);
  return result;
}

function throwUncaught(error: unknown): void {
  process.nextTick(() => {
    throw error;
  });
}
