/** The clients that contend for a lock or key: raftkv's library, and a minimal client for etcd's HTTP gateway. */
import { once } from 'node:events';
import { Agent, request } from 'node:http';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type * as Library from '../../../src/library/main.ts';
import { HOST } from '../compare/processes.ts';

const { connect, lock }: typeof Library = await import(new URL('../../../dist/library.js', import.meta.url).href);

/** Outlasts a measurement, so that etcd's leases need no renewal. */
const LOCK_TTL_SECONDS = 60;
const STARTUP_POLL_MS = 100;

export interface Contender {
  withLock(key: string, work: () => Promise<void>): Promise<void>;
  /** Reads a number and writes the next one, retrying after a conflict. */
  update(key: string): Promise<unknown>;
  read(key: string): Promise<number>;
  close(): Promise<void>;
}

export async function connectRaftkv(port: number): Promise<Contender> {
  const store = connect({ nodes: [`${HOST}:${port}`], discovery: false });
  await Promise.all([store.get('opens-a-connection'), store.delete('opens-a-session')]);
  return {
    withLock: (key, work) => lock(store, key, { ttlSeconds: LOCK_TTL_SECONDS }, work),
    update: (key) => store.update(key, (text) => `${Number(text) + 1}`),
    read: async (key) => Number(await store.get(key)),
    close: () => store.close(),
  };
}

interface EtcdResponse {
  readonly ID?: string;
  readonly key?: string;
  readonly succeeded?: boolean;
  readonly kvs?: readonly { readonly value: string; readonly version: string }[];
}

export async function connectEtcd(port: number): Promise<Contender> {
  const agent = new Agent({ keepAlive: true });
  const post = async (path: string, body: object): Promise<EtcdResponse> => {
    const sent = request({ host: HOST, port, agent, method: 'POST', path: `/v3/${path}` }).end(JSON.stringify(body));
    const [response] = await once(sent, 'response');
    const content = await json(response);
    if (response.statusCode !== 200) throw new Error(`etcd rejected ${path}: ${JSON.stringify(content)}`);
    return content as EtcdResponse;
  };
  const grantLease = (): Promise<EtcdResponse> =>
    post('lease/grant', { TTL: LOCK_TTL_SECONDS }).catch((error) =>
      error.code === 'ECONNREFUSED' ? sleep(STARTUP_POLL_MS).then(grantLease) : Promise.reject(error),
    );
  const readItem = async (key: string) => {
    const { value = '', version = '0' } = (await post('kv/range', { key: btoa(key) })).kvs?.[0] ?? {};
    return { count: Number(atob(value)), version };
  };
  const { ID: lease } = await grantLease();
  return {
    async withLock(name, work) {
      const { key } = await post('lock/lock', { name: btoa(name), lease });
      await work();
      await post('lock/unlock', { key });
    },
    async update(key) {
      for (;;) {
        const { count, version } = await readItem(key);
        const compare = [{ key: btoa(key), target: 'VERSION', version }];
        const success = [{ requestPut: { key: btoa(key), value: btoa(`${count + 1}`) } }];
        if ((await post('kv/txn', { compare, success })).succeeded) return;
      }
    },
    read: async (key) => (await readItem(key)).count,
    async close() {
      await post('lease/revoke', { ID: lease });
      agent.destroy();
    },
  };
}
