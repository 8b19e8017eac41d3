import type { Mutant } from './mutant.ts';

/** Bugs in the adapters for sessions, caches and rate limits. */
export const adapterMutants: readonly Mutant[] = [
  {
    name: 'reset-time-read-pipelined',
    fault: "trusts a read of the window that may have overtaken a wrapper's incr, as 0.4.0 did",
    file: 'adapters/rate-limit.ts',
    find: 'Number(item?.value) >= hits',
    replace: 'true',
    applications: true,
  },
  {
    name: 'hits-counted-locally',
    fault: "reports its own count of a visitor's hits instead of the cluster's",
    file: 'adapters/rate-limit.ts',
    find: 'cached.hits = hits;',
    replace: 'cached.hits++;',
    applications: true,
  },
  {
    name: 'session-renewal-unconditional',
    fault: 'renews a session with a plain write, which undoes a concurrent logout or change',
    file: 'adapters/session.ts',
    find: 'items.renew(id, item, renewal)',
    replace: 'items.set(id, item.value, renewal)',
    applications: true,
  },
  {
    name: 'session-not-renewed',
    fault: "does not extend a session's TTL on a request that leaves it unchanged",
    file: 'adapters/session.ts',
    find: 'isExtension && isSameMaxAge(given, current)',
    replace: 'false',
    applications: true,
  },
  {
    name: 'destroyed-session-saved',
    fault: 'saves a Fastify session that was destroyed during the request',
    file: 'adapters/session.ts',
    find: 'if (!isSaved) throw sessionGoneError();',
    replace: 'if (!isSaved && value !== null) await items.set(id, value, ttlOptions(ms));',
    applications: true,
  },
  {
    name: 'long-name-not-listed',
    fault: 'leaves names that are too long for a key out of listings',
    file: 'adapters/keyspace.ts',
    find: 'decode(key, item)[0]));',
    replace: 'undefined) as string | undefined);',
    applications: true,
  },
];
