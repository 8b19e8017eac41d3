import { type Client, connect as connectLibrary } from '../../src/client/main.ts';
import { type Cluster, until } from '../support/cluster.ts';
import { type MemcachedClient, NodeStoppingError, OutcomeUnknown } from '../support/memcached-client.ts';
import { findMismatches } from '../support/stored-data.ts';
import { sendMixes } from './mixes.ts';

/**
 * Applications that write to a cluster while its nodes restart. They use `incr`, `add` and `cas`, which are not safe to
 * retry blindly, both over a plain connection and through the client library. Afterwards, every acknowledged write must
 * have taken effect exactly once.
 */
export interface Writers {
  readonly all: readonly Writer[];
  /** Resolves when every writer has made `writesBetween` more writes. Rejects if a writer got a wrong reply. */
  progress(): Promise<void>;
  stop(): Promise<void>;
  /** Describes the acknowledged writes that the cluster does not reflect. Call after `stop`. */
  lost(): Promise<string[]>;
}

interface Writer {
  readonly name: string;
  acknowledged: number;
  /** The longest time from one acknowledged write to the next. */
  longestPauseMs: number;
  /** The reason for each write with an unknown outcome. */
  readonly unknown: string[];
}

/** The operations that both kinds of client support. */
type Store = Pick<Client, 'incr' | 'add' | 'getItem' | 'cas'>;

interface WriterOptions {
  /** The `connect` of a released client library, which then writes alongside the present one. */
  readonly connectReleased?: typeof connectLibrary;
  /** The libraries also write with `update`, which needs a cluster that has transactions. */
  readonly withTransactions?: boolean;
  /** The libraries also send the groups of calls in mixes.ts, which need a released library that orders them. */
  readonly withMixes?: boolean;
  /** The certificates and the login for the libraries, if the cluster is secure. */
  readonly access?: Partial<Parameters<typeof connectLibrary>[0]>;
}

/** Receives the name of the writer and the number of the attempt. */
type Write = (name: string, round: number) => Promise<unknown>;

const MIXES = 'library.mixes';
/** Whether a writer counts its writes in the item named after it. */
const isCounter = (name: string) => !name.endsWith('.add') && name !== MIXES;
/** A round of mixes counts as one write, but takes many round trips. */
const writesBetween = (name: string) => (name === MIXES ? 2 : 20);
/** The writers only need to detect failures, not to generate load. */
const PAUSE_MS = 2;
/** Longer than a busy machine takes to restart all nodes. */
const CALL_MS_MAX = 60_000;

export async function startWriters(cluster: Cluster, options: WriterOptions = {}): Promise<Writers> {
  const { connectReleased, withTransactions = false, withMixes = false } = options;
  const clientOptions = { nodes: cluster.addresses, timeoutMs: CALL_MS_MAX, ...options.access };
  const library = connectLibrary(clientOptions);
  const libraries = new Map([['library', library]]);
  if (connectReleased !== undefined) libraries.set('library.released', connectReleased(clientOptions));
  const connections = cluster.nodes.map((_, i) => openPlainStore(cluster, i));
  const all: Writer[] = [];
  const expected = new Map<string, string>();
  let isOver = false;
  let failure: unknown = null;

  const run = async (name: string, write: Write) => {
    const writer: Writer = { name, acknowledged: 0, longestPauseMs: 0, unknown: [] };
    all.push(writer);
    let lastMs = performance.now();
    for (let round = 0; !isOver; round++) {
      try {
        await write(name, round);
        writer.acknowledged++;
        writer.longestPauseMs = Math.max(writer.longestPauseMs, performance.now() - lastMs);
        lastMs = performance.now();
      } catch (error) {
        if (!hasFreshAddresses(error)) throw new Error(`${name}: ${error}`, { cause: error });
        writer.unknown.push(`${error}`);
      }
      await sleep(PAUSE_MS);
    }
  };
  const replace = async (store: Store, key: string) => {
    const item = await store.getItem(key);
    if (item === null) throw new Error('the item is gone');
    if (!(await store.cas(key, `${Number(item.value) + 1}`, item.unique))) throw new Error('somebody else has written');
  };
  const add = async (store: Store, key: string) => {
    if (!(await store.add(key, 'x'))) throw new Error(`${key} was there already`);
    expected.set(key, 'x');
  };
  const [one = library, two = library, three = library] = connections;
  const writes = new Map<string, Write>([
    ['plain.incr', (key) => one.incr(key)],
    ['plain.add', (name, round) => add(two, `${name}.${round}`)],
    ['plain.cas', (key) => replace(three, key)],
  ]);
  for (const [prefix, client] of libraries) {
    writes.set(`${prefix}.incr`, (key) => client.incr(key));
    writes.set(`${prefix}.add`, (name, round) => add(client, `${name}.${round}`));
    writes.set(`${prefix}.cas`, (key) => replace(client, key));
    if (withTransactions) writes.set(`${prefix}.update`, (key) => client.update(key, (text) => `${Number(text) + 1}`));
  }
  if (withMixes) writes.set(MIXES, (_, round) => sendMixes([...libraries.values()], round, expected));
  for (const name of [...writes.keys()].filter(isCounter)) await library.set(name, '0');
  const running = Promise.all(Array.from(writes, ([name, write]) => run(name, write))).catch((error) => {
    failure = error;
  });

  return {
    all,
    async progress() {
      const targets = all.map((writer) => ({ writer, target: writer.acknowledged + writesBetween(writer.name) }));
      await until('all programs to write on', async () => {
        if (failure !== null) throw failure;
        return targets.every(({ writer, target }) => writer.acknowledged >= target) || undefined;
      });
    },
    async stop() {
      isOver = true;
      await running;
      for (const client of [...libraries.values(), ...connections]) client.close();
      if (failure !== null) throw failure;
    },
    async lost() {
      const [id = 0] = cluster.running();
      const reader = await cluster.connect(id);
      const wrong: string[] = [];
      for (const { name, acknowledged, unknown } of all.filter((writer) => isCounter(writer.name))) {
        const value = Number(await reader.get(name));
        const isRight = value >= acknowledged && value <= acknowledged + unknown.length;
        if (!isRight) wrong.push(`${name} is ${value} after ${acknowledged} writes and ${unknown.length} unknown ones`);
      }
      reader.destroy();
      return [...wrong, ...(await findMismatches(cluster, id, expected))];
    },
  };
}

/** Describes each writer's longest pause and number of unknown outcomes. */
export function describeWriters(writers: Writers): string {
  return writers.all
    .map(({ name, acknowledged, longestPauseMs, unknown }) => {
      const lost = unknown.length === 0 ? '' : `, ${unknown.length} of unknown outcome`;
      return `${name} ${Math.round(longestPauseMs)} ms (${acknowledged} writes${lost})`;
    })
    .join(', ');
}

/** Opens a plain text protocol client that uses one node, and fails over to the next when that node stops. */
function openPlainStore(cluster: Cluster, firstNode: number): Store & { close(): void } {
  let connection: MemcachedClient | null = null;
  let next = firstNode;
  const connected = async (): Promise<MemcachedClient> => {
    while (connection === null || connection.isClosed()) {
      const { id = 0 } = cluster.nodes[next++ % cluster.nodes.length] ?? {};
      connection = await cluster.connect(id).catch(() => null);
      if (connection === null) await sleep(PAUSE_MS);
    }
    return connection;
  };
  /** Retries a request only if the node reports that it had no effect. */
  const ask = async (request: string): Promise<string> => {
    for (;;) {
      const node = await connected();
      try {
        const reply = await node.request(request, request.startsWith('gets') ? 'block' : 'line');
        if (reply.endsWith('outcome unknown')) throw new OutcomeUnknown(reply);
        return reply;
      } catch (error) {
        if (!(error instanceof NodeStoppingError)) throw error;
        node.destroy();
        connection = null;
      }
    }
  };
  return {
    async incr(key) {
      return BigInt(await ask(`incr ${key} 1\r\n`));
    },
    async add(key, value) {
      return (await ask(`add ${key} 0 0 ${value.length}\r\n${value}\r\n`)) === 'STORED';
    },
    async getItem(key) {
      const [, unique = '', value = ''] = /^VALUE \S+ 0 \d+ (\d+)\r\n(.*)\r\n/.exec(await ask(`gets ${key}\r\n`)) ?? [];
      return unique === '' ? null : { value: Buffer.from(value), unique, flags: 0, ttlSeconds: null };
    },
    async cas(key, value, unique) {
      return (await ask(`cas ${key} 0 0 ${value.length} ${unique}\r\n${value}\r\n`)) === 'STORED';
    },
    close: () => connection?.destroy(),
  };
}

function hasFreshAddresses(error: unknown): boolean {
  if (error instanceof OutcomeUnknown) return true;
  // A released library has its own `RaftkvError` class.
  return error instanceof Error && 'code' in error && error.code === 'OUTCOME_UNKNOWN';
}

function sleep(delayMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, delayMs));
}
