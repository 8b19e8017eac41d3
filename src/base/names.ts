import { promises as dns, type LookupAddress, type ResolverOptions } from 'node:dns';
import { readFileSync } from 'node:fs';
import { isIP, type LookupFunction } from 'node:net';
import { type Clock, systemClock } from './clock.ts';
import { isError } from './errors.ts';
import { thisPlatform } from './platform.ts';

/**
 * Resolves host names without using the libuv thread pool. `dns.lookup` blocks a pool thread until the name servers
 * respond, which takes many seconds if one of them is down. File I/O needs the same threads, and the process cannot
 * exit while one is blocked.
 *
 *   hosts file ─▶ DNS, with the search domains from resolv.conf ─▶ `dns.lookup`, if DNS does not know the name
 *                  └▶ on a timeout: a background query with a long timeout, whose result serves later connections
 */

/** Resolver options that move on to the next name server quickly, since a healthy one responds in milliseconds. */
const FAST_RESOLVER_OPTIONS = { timeout: 500, tries: 2 };
/**
 * Resolver options for name servers that need up to 10 s. More quick retries would not help, because Node's resolver
 * ignores responses to earlier tries. Node.js 20 lacks `maxTimeout`, and waits 5 s, 5 to 10 s, and then 10 s or more.
 */
const SLOW_RESOLVER_OPTIONS = { timeout: 10_000, maxTimeout: 10_000, tries: 3 };
/** If a lookup takes longer than this, the caller gets the name's last known addresses. */
const USE_CACHED_ADDRESSES_AFTER_MS = 300;
const RESOLVER_FILE = '/etc/resolv.conf';
/** The default of resolv.conf's `ndots` option: a name with fewer dots is tried with the search domains first. */
const DEFAULT_NDOTS = 1;

export interface DnsLookupOptions {
  readonly clock: Pick<Clock, 'after'>;
  /** Whether to retry a timed-out lookup in the background, which keeps the process alive for up to 30 s per server. */
  readonly waitForSlowServers: boolean;
  /** Name servers to use instead of those in resolv.conf, as `address:port`. */
  readonly servers?: readonly string[];
  /** Returns a file's contents, or an empty string if it does not exist. */
  readonly readFile?: (path: string) => string;
  /** Replaces the system's resolver, which gets the names that DNS does not know. */
  readonly systemLookup?: typeof lookUpInSystem;
}

/**
 * Creates a function for a socket's `lookup` option. Concurrent lookups of a name share one query, and the last known
 * addresses are returned while the name cannot be resolved. A query continues after its socket has closed, so that the
 * next connection attempt can use the result.
 */
export function createLookup(options: DnsLookupOptions): LookupFunction {
  const { clock, waitForSlowServers, servers, readFile = readIfPresent, systemLookup = lookUpInSystem } = options;
  const lastKnown = new Map<string, readonly LookupAddress[]>();
  const pending = new Map<string, Promise<readonly LookupAddress[]>>();
  const pendingSlow = new Set<string>();

  const createResolver = (resolverOptions: ResolverOptions) => {
    const resolver = new dns.Resolver(resolverOptions);
    if (servers !== undefined) resolver.setServers(servers);
    return resolver;
  };

  const resolveSlowly = async (name: string): Promise<void> => {
    if (pendingSlow.has(name)) return;
    pendingSlow.add(name);
    const before = lastKnown.get(name);
    const found = await queryFirstMatch(
      createResolver(SLOW_RESOLVER_OPTIONS),
      expandSearchDomains(name, readFile(RESOLVER_FILE)),
    );
    pendingSlow.delete(name);
    // A result that another lookup has stored in the meantime is more recent than this one.
    if (found.length > 0 && lastKnown.get(name) === before) lastKnown.set(name, found);
  };

  const resolve = (name: string): Promise<readonly LookupAddress[]> => {
    const before = pending.get(name);
    if (before !== undefined) return before;
    const started = resolveAddresses(name, readFile, systemLookup, createResolver(FAST_RESOLVER_OPTIONS))
      .then((addresses) => {
        lastKnown.set(name, addresses);
        return addresses;
      })
      .catch((error) => {
        if (waitForSlowServers && isTimeout(error)) void resolveSlowly(name);
        throw error;
      })
      .finally(() => pending.delete(name));
    pending.set(name, started);
    return started;
  };

  return (name, options, callback) => {
    let isDone = false;
    const finish = (error: NodeJS.ErrnoException | null, found: readonly LookupAddress[]) => {
      if (isDone) return;
      isDone = true;
      cancelFallback();
      const family = options.family === 'IPv4' ? 4 : options.family === 'IPv6' ? 6 : (options.family ?? 0);
      const matching = found.filter((address) => family === 0 || address.family === family);
      const [first] = matching;
      if (first === undefined) callback(error ?? hostNotFoundError(name), '', 0);
      else if (options.all === true) callback(null, matching);
      else callback(null, first.address, first.family);
    };
    const cancelFallback = clock.after(USE_CACHED_ADDRESSES_AFTER_MS, () => {
      const known = lastKnown.get(name);
      if (known !== undefined) finish(null, known);
    });
    resolve(name).then(
      (addresses) => finish(null, addresses),
      (error) => finish(error, lastKnown.get(name) ?? []),
    );
  };
}

/** The lookup function for a node, which reconnects for as long as it runs. */
export const lookupHost: LookupFunction = createLookup({ clock: systemClock, waitForSlowServers: true });

/** The lookup function for a short-lived command, which must not wait for background queries before it exits. */
export const lookupHostOnce: LookupFunction = createLookup({ clock: systemClock, waitForSlowServers: false });

async function resolveAddresses(
  name: string,
  readFile: (path: string) => string,
  systemLookup: typeof lookUpInSystem,
  resolver: dns.Resolver,
): Promise<readonly LookupAddress[]> {
  const listed = findInHostsFile(readFile(thisPlatform.hostsFile), name);
  if (listed.length > 0) return listed;
  // Windows resolves this name itself instead of listing it in the hosts file.
  if (name.toLowerCase() === 'localhost') return systemLookup(name);
  for (const candidate of expandSearchDomains(name, readFile(RESOLVER_FILE))) {
    const found = await queryAddresses(resolver, candidate);
    if (found.length > 0) return found;
  }
  // Covers other sources, such as multicast DNS. The name servers are responding, so this will not block for long.
  return systemLookup(name);
}

function lookUpInSystem(name: string): Promise<readonly LookupAddress[]> {
  return dns.lookup(name, { all: true });
}

/**
 * Returns the name's IPv4 and IPv6 addresses, or none if the name does not exist.
 * @throws ETIMEOUT if no name server responds
 */
async function queryAddresses(resolver: dns.Resolver, name: string): Promise<LookupAddress[]> {
  const results = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
  const found = results.flatMap((result, i) =>
    result.status === 'fulfilled' ? result.value.map((address) => ({ address, family: i === 0 ? 4 : 6 })) : [],
  );
  const timedOut = results.find((result) => result.status === 'rejected' && isTimeout(result.reason));
  if (found.length === 0 && timedOut?.status === 'rejected') throw timedOut.reason;
  return found;
}

function isTimeout(error: unknown): boolean {
  return isError(error) && 'code' in error && error.code === 'ETIMEOUT';
}

/** Queries all names concurrently, because each may take 30 s, and returns the addresses of the first that exists. */
async function queryFirstMatch(resolver: dns.Resolver, names: readonly string[]): Promise<readonly LookupAddress[]> {
  const results = await Promise.allSettled(names.map((name) => queryAddresses(resolver, name)));
  const first = results.find((result) => result.status === 'rejected' || result.value.length > 0);
  return first?.status === 'fulfilled' ? first.value : [];
}

function findInHostsFile(hosts: string, name: string): LookupAddress[] {
  const wanted = name.toLowerCase();
  return hosts.split('\n').flatMap((line) => {
    const [address = '', ...names] = line.replace(/#.*/, '').trim().toLowerCase().split(/\s+/);
    // Like the system resolver, skips lines without a valid address, such as a first line with a byte-order mark.
    const family = isIP(address);
    return names.includes(wanted) && family !== 0 ? [{ address, family }] : [];
  });
}

/**
 * Returns the names to query, in order, following `search` and `ndots` in resolv.conf(5). A name with a trailing dot is
 * fully qualified.
 */
function expandSearchDomains(name: string, configuration: string): readonly string[] {
  if (name.endsWith('.')) return [name];
  // The last `search` or `domain` line wins.
  const lists = [...configuration.matchAll(/^\s*(?:search|domain)\s+(.+)$/gm)];
  const search = lists.at(-1)?.[1]?.trim().split(/\s+/) ?? [];
  const ndots = Number(/^\s*options\s.*\bndots:(\d+)/m.exec(configuration)?.[1] ?? DEFAULT_NDOTS);
  const qualified = search.map((domain) => `${name}.${domain}`);
  const dots = name.split('.').length - 1;
  return dots >= ndots ? [name, ...qualified] : [...qualified, name];
}

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, 'latin1');
  } catch {
    return '';
  }
}

function hostNotFoundError(name: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`the name ${name} has no address of the wanted family`), { code: 'ENOTFOUND' });
}
