/** The clients that contend for a lock or key: raftkv's library, and a minimal client for etcd's gRPC API. */
import { once } from 'node:events';
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { setTimeout as sleep } from 'node:timers/promises';
import type * as Library from '../../../src/library/main.ts';
import { HOST } from '../compare/processes.ts';
import { call, decode } from './grpc.ts';

const { connect, lock }: typeof Library = await import(new URL('../../../dist/library.js', import.meta.url).href);

/** Outlasts a measurement, so that etcd's leases need no renewal. */
const LOCK_TTL_SECONDS = 60;
const STARTUP_POLL_MS = 100;

export interface Contender {
  withLock(key: string, work: () => Promise<void>): Promise<void>;
  /** Reads a number and writes the next one, retrying after a conflict. */
  update(key: string): Promise<unknown>;
  /** Adds 1 to a number, but fails instead of taking it beyond `stock`. */
  sell(key: string, stock: number): Promise<unknown>;
  read(key: string): Promise<number>;
  close(): Promise<void>;
}

export async function connectRaftkv(port: number): Promise<Contender> {
  const store = connect({ nodes: [`${HOST}:${port}`], discovery: false });
  await Promise.all([store.get('opens-a-connection'), store.delete('opens-a-session')]);
  return {
    withLock: (key, work) => lock(store, key, { ttlSeconds: LOCK_TTL_SECONDS }, work),
    update: (key) => store.update(key, (text) => `${Number(text) + 1}`),
    sell: (key, stock) => store.incr(key, 1, { max: stock }),
    read: async (key) => Number(await store.get(key)),
    close: () => store.close(),
  };
}

let lastLeaseId = 0;

/** The comments name the numbered fields, as etcd's API defines them. */
export async function connectEtcd(port: number): Promise<Contender> {
  const session = await openSession(port);
  const leaseId = ++lastLeaseId;
  await call(session, 'etcdserverpb.Lease/LeaseGrant', { 1: LOCK_TTL_SECONDS, 2: leaseId });
  const readItem = async (key: string) => {
    const found = (await call(session, 'etcdserverpb.KV/Range', { 1: key })).get(2); // kvs
    const item = Buffer.isBuffer(found) ? decode(found) : undefined;
    return { version: Number(item?.get(4) ?? 0), count: Number(item?.get(5) ?? 0) };
  };
  const addOne = async (key: string, max: number) => {
    for (;;) {
      const { count, version } = await readItem(key);
      if (count >= max) throw new Error('sold out');
      const compare = { 3: key, 4: version };
      const success = { 2: { 1: key, 2: `${count + 1}` } }; // request_put
      if ((await call(session, 'etcdserverpb.KV/Txn', { 1: compare, 2: success })).get(2)) return; // succeeded
    }
  };
  return {
    async withLock(name, work) {
      const key = (await call(session, 'v3lockpb.Lock/Lock', { 1: name, 2: leaseId })).get(2);
      await work();
      await call(session, 'v3lockpb.Lock/Unlock', { 1: String(key) });
    },
    update: (key) => addOne(key, Number.POSITIVE_INFINITY),
    sell: addOne,
    read: async (key) => (await readItem(key)).count,
    async close() {
      await call(session, 'etcdserverpb.Lease/LeaseRevoke', { 1: leaseId });
      session.close();
    },
  };
}

function openSession(port: number): Promise<ClientHttp2Session> {
  const session = connectHttp2(`http://${HOST}:${port}`);
  return once(session, 'connect').then(
    () => session,
    (error) => (error.code === 'ECONNREFUSED' ? sleep(STARTUP_POLL_MS, port).then(openSession) : Promise.reject(error)),
  );
}
