import { promises as dns, type LookupAddress, lookup as lookupBySystem, type ResolverOptions } from 'node:dns';
import { readFileSync } from 'node:fs';
import { isIP, type LookupFunction } from 'node:net';
import { type Clock, systemClock } from './clock.ts';
import { isError } from './errors.ts';

/**
 * Looks host names up without the thread pool. The system's own function occupies a thread until the name servers
 * answer, which takes many seconds if one of them is dead. Reads and writes of files wait for the same threads, and so
 * does the end of the process.
 *
 *   the hosts file ─▶ DNS, with the search domains of resolv.conf ─▶ the system's function, if DNS lacks the name
 *                      └▶ if no name server answers in time: a slow lookup, for the sockets that ask later
 */

/** The next name server is asked after half a second: a healthy one answers in a few milliseconds. */
const QUICK = { timeout: 500, tries: 2 };
/**
 * So a name server that needs up to 10 s is heard. Node's resolver takes no answer to an earlier try. Node.js 20 does
 * not know `maxTimeout`: it waits 5 s at the first try, 5 to 10 s at the second, and 10 s or more at the third.
 */
const SLOW = { timeout: 10_000, maxTimeout: 10_000, tries: 3 };
/** A lookup that takes longer is answered with the addresses that the name had before. */
const PATIENCE_MS = 300;
const HOSTS_FILE = '/etc/hosts';
const RESOLVER_FILE = '/etc/resolv.conf';
/** The default of resolv.conf: a name with fewer dots is first tried with the search domains. */
const NDOTS = 1;

export interface NamesOptions {
  readonly clock: Pick<Clock, 'after'>;
  /**
   * Whether to wait for slow name servers, up to half a minute for each. A process does not end by itself before that.
   */
  readonly waitForSlowServers: boolean;
  /** Other name servers than those of resolv.conf, as `address:port`. */
  readonly servers?: readonly string[];
  /** The text of a file; empty if there is none. */
  readonly readFile?: (path: string) => string;
}

/**
 * Creates a function for the `lookup` option of a socket. It makes at most one lookup of a
 * name at a time, and remembers the last addresses of each name: they are the answer while
 * the name cannot be looked up. A lookup continues if the socket that asked for it is closed,
 * so that the next one finds its result. Beside it, at most one slow lookup of the name runs.
 */
export function createLookup(options: NamesOptions): LookupFunction {
  const { clock, waitForSlowServers, servers, readFile = readIfPresent } = options;
  const lastGood = new Map<string, readonly LookupAddress[]>();
  const running = new Map<string, Promise<readonly LookupAddress[]>>();
  const runningSlowly = new Set<string>();

  const createResolver = (patience: ResolverOptions) => {
    const resolver = new dns.Resolver(patience);
    if (servers !== undefined) resolver.setServers(servers);
    return resolver;
  };

  const resolveSlowly = async (name: string): Promise<void> => {
    if (runningSlowly.has(name)) return;
    runningSlowly.add(name);
    const before = lastGood.get(name);
    const found = await askForAll(createResolver(SLOW), candidatesOf(name, readFile(RESOLVER_FILE)));
    runningSlowly.delete(name);
    // What another lookup has found meanwhile is newer than an answer that took seconds.
    if (found.length > 0 && lastGood.get(name) === before) lastGood.set(name, found);
  };

  const resolve = (name: string): Promise<readonly LookupAddress[]> => {
    const before = running.get(name);
    if (before !== undefined) return before;
    const started = addressesOf(name, readFile, createResolver(QUICK))
      .then((addresses) => {
        lastGood.set(name, addresses);
        return addresses;
      })
      .catch((error) => {
        if (waitForSlowServers && isSilence(error)) void resolveSlowly(name);
        throw error;
      })
      .finally(() => running.delete(name));
    running.set(name, started);
    return started;
  };

  return (name, options, callback) => {
    let answered = false;
    const answer = (error: NodeJS.ErrnoException | null, found: readonly LookupAddress[]) => {
      if (answered) return;
      answered = true;
      cancelPatience();
      const family = options.family === 'IPv4' ? 4 : options.family === 'IPv6' ? 6 : (options.family ?? 0);
      const fitting = found.filter((address) => family === 0 || address.family === family);
      const [first] = fitting;
      if (first === undefined) callback(error ?? notFound(name), '', 0);
      else if (options.all === true) callback(null, fitting);
      else callback(null, first.address, first.family);
    };
    const cancelPatience = clock.after(PATIENCE_MS, () => {
      const known = lastGood.get(name);
      if (known !== undefined) answer(null, known);
    });
    resolve(name).then(
      (addresses) => answer(null, addresses),
      (error) => answer(error, lastGood.get(name) ?? []),
    );
  };
}

/** For the sockets of a node, which asks again and again. */
export const lookupHost: LookupFunction = createLookup({ clock: systemClock, waitForSlowServers: true });

/** For a command that ends after its requests. */
export const lookupHostOnce: LookupFunction = createLookup({ clock: systemClock, waitForSlowServers: false });

async function addressesOf(
  name: string,
  readFile: (path: string) => string,
  resolver: dns.Resolver,
): Promise<readonly LookupAddress[]> {
  const listed = fromHosts(readFile(HOSTS_FILE), name);
  if (listed.length > 0) return listed;
  for (const candidate of candidatesOf(name, readFile(RESOLVER_FILE))) {
    const found = await ask(resolver, candidate);
    if (found.length > 0) return found;
  }
  // Other sources of the system, such as multicast DNS. The name servers have answered, so this does not take long.
  return new Promise((resolve, reject) => {
    lookupBySystem(name, { all: true }, (error, addresses) => (error === null ? resolve(addresses) : reject(error)));
  });
}

/**
 * Empty if the name servers know no such name.
 * @throws the error of a name server that does not answer
 */
async function ask(resolver: dns.Resolver, name: string): Promise<LookupAddress[]> {
  const answers = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
  const found = answers.flatMap((answer, i) =>
    answer.status === 'fulfilled' ? answer.value.map((address) => ({ address, family: i === 0 ? 4 : 6 })) : [],
  );
  const silent = answers.find((answer) => answer.status === 'rejected' && isSilence(answer.reason));
  if (found.length === 0 && silent?.status === 'rejected') throw silent.reason;
  return found;
}

/** Whether no name server has answered in time. */
function isSilence(error: unknown): boolean {
  return isError(error) && 'code' in error && error.code === 'ETIMEOUT';
}

/**
 * As `ask` for one name after the other, but at once, because each may take half a minute. Empty if that finds nothing.
 */
async function askForAll(resolver: dns.Resolver, names: readonly string[]): Promise<readonly LookupAddress[]> {
  const answers = await Promise.allSettled(names.map((name) => ask(resolver, name)));
  const first = answers.find((answer) => answer.status === 'rejected' || answer.value.length > 0);
  return first?.status === 'fulfilled' ? first.value : [];
}

function fromHosts(hosts: string, name: string): LookupAddress[] {
  const wanted = name.toLowerCase();
  return hosts.split('\n').flatMap((line) => {
    const [address = '', ...names] = line.replace(/#.*/, '').trim().toLowerCase().split(/\s+/);
    // The system, too, passes over a line without an address, such as a first line with a byte-order mark.
    const family = isIP(address);
    return names.includes(wanted) && family !== 0 ? [{ address, family }] : [];
  });
}

/**
 * The names to ask for, in this order (resolv.conf(5): `search`,
 * `ndots`). A dot at the end says that the name is complete.
 */
function candidatesOf(name: string, configuration: string): readonly string[] {
  if (name.endsWith('.')) return [name];
  // The last of these lines counts.
  const lists = [...configuration.matchAll(/^\s*(?:search|domain)\s+(.+)$/gm)];
  const search = lists.at(-1)?.[1]?.trim().split(/\s+/) ?? [];
  const ndots = Number(/^\s*options\s.*\bndots:(\d+)/m.exec(configuration)?.[1] ?? NDOTS);
  const longer = search.map((domain) => `${name}.${domain}`);
  const dots = name.split('.').length - 1;
  return dots >= ndots ? [name, ...longer] : [...longer, name];
}

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, 'latin1');
  } catch {
    return '';
  }
}

function notFound(name: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`the name ${name} has no address of the wanted family`), { code: 'ENOTFOUND' });
}
