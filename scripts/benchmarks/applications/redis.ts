/** Redis or Valkey through ioredis: as a single process, and replicated with the durability of raftkv. */
import { randomUUID } from 'node:crypto';
import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { until } from '../../../test/support/cluster.ts';
import { freePorts, HOST, run } from '../compare/processes.ts';
import { startRedisServer } from '../compare/systems.ts';
import { CLIENTS, LOCK_TTL_SECONDS, MARKER_TTL_SECONDS, type Operations, STOCK, type Store } from './patterns.ts';

/** Scripts, because WATCH does not work on a connection that several callers share. */
const SET_IF_EQUAL = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('SET', KEYS[1], ARGV[2])";
const DELETE_IF_EQUAL = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1])";
const SELL = `if tonumber(redis.call('GET', KEYS[2])) >= ${STOCK} then return redis.error_reply('sold out') end
  redis.call('SET', KEYS[1], ARGV[1])
  return redis.call('INCR', KEYS[2])`;
const CHARGE = `if redis.call('EXISTS', KEYS[2]) == 1 then return redis.call('GET', KEYS[1]) end
  if tonumber(redis.call('GET', KEYS[1])) < 1 then return redis.error_reply('no credit') end
  redis.call('SET', KEYS[2], 1, 'EX', ${MARKER_TTL_SECONDS})
  return redis.call('DECR', KEYS[1])`;
/** Redis has no queue for a lock, so waiters poll. */
const LOCK_RETRY_MS = 5;
const WAITAOF_VERSION_MIN = '7.2';

interface Server {
  readonly command: string;
  readonly name: string;
  readonly version: string;
}

export async function startRedisStores(): Promise<Store[]> {
  const server = (await findServer('valkey-server')) ?? (await findServer('redis-server'));
  if (server === null) {
    console.error('Measuring only raftkv: neither valkey-server nor redis-server is in PATH.');
    return [];
  }
  if (server.version.localeCompare(WAITAOF_VERSION_MIN, 'en', { numeric: true }) < 0) {
    console.error(`Skipping replicated ${server.name}: WAITAOF needs version ${WAITAOF_VERSION_MIN} or later.`);
    return [await startStore(server, 0)];
  }
  return [await startStore(server, 2), await startStore(server, 0)];
}

async function findServer(command: string): Promise<Server | null> {
  const output = await run(command, ['--version']).catch(() => '');
  const [, name, version] = /^(\w+).* v=(\S+)/.exec(output) ?? [];
  return name === undefined || version === undefined ? null : { command, name, version };
}

async function startStore({ command, name, version }: Server, replicas: number): Promise<Store> {
  const [port = 0, ...replicaPorts] = await freePorts(1 + replicas);
  const pids = [
    startRedisServer(command, port, ['--repl-diskless-sync-delay', '0']),
    ...replicaPorts.map((each) => startRedisServer(command, each, ['--replicaof', HOST, `${port}`])),
  ];
  // Connections fail until the server listens. A lasting failure rejects the commands.
  const connect = () => new Redis(port, HOST, { enableAutoPipelining: true }).on('error', () => {});
  const monitor = connect();
  const replicasOnline = async () => (await monitor.info('replication')).match(/state=online/g)?.length ?? 0;
  await until(`${name} to start`, async () => (await replicasOnline()) === replicas || undefined);
  const clients = Array.from({ length: CLIENTS }, connect).map((redis) =>
    operationsOf(redis, replicas > 0 ? replicaWaiter(redis) : undefined),
  );
  return { name: `${name} (${replicas > 0 ? 'replicated' : 'single'})`, version, pids, clients };
}

/**
 * Returns a function that waits until the connection's writes are on the disks of the primary and one replica. WAITAOF
 * blocks the connection, so the callers of one event loop iteration share it.
 */
function replicaWaiter(redis: Redis): () => Promise<unknown> {
  let unsent: Promise<unknown> | null = null;
  const send = () => {
    unsent = null;
    return redis.call('WAITAOF', 1, 1, 0);
  };
  return () => (unsent ??= nextIteration().then(send));
}

function operationsOf(redis: Redis, untilReplicated: (() => Promise<unknown>) | undefined): Operations {
  return {
    get: (key) => redis.get(key),
    set: (key, value) => redis.set(key, value).then(untilReplicated),
    incr: (key) => redis.incr(key).then(untilReplicated),
    order: (key, value, counter) => redis.multi().set(key, value).incr(counter).exec().then(untilReplicated),
    sell: (key, value, counter) => redis.eval(SELL, 2, key, counter, value).then(untilReplicated),
    charge: (account, id) => redis.eval(CHARGE, 2, account, `charged:${id}`).then(untilReplicated),
    async update(key, change) {
      for (;;) {
        const value = await redis.get(key);
        if (await redis.eval(SET_IF_EQUAL, 1, key, value ?? '', change(value))) return untilReplicated?.();
      }
    },
    async lockAndRelease(key) {
      const token = randomUUID();
      while ((await redis.set(key, token, 'EX', LOCK_TTL_SECONDS, 'NX')) === null) await sleep(LOCK_RETRY_MS);
      await untilReplicated?.();
      await redis.eval(DELETE_IF_EQUAL, 1, key, token).then(untilReplicated);
    },
  };
}
