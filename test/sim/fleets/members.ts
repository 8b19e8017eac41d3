/** The ways in which a fleet's members take and release the lock. */
import type { SimProcess } from '../applications/process.ts';
import { sleep } from '../comparison/flow.ts';
import type { Member } from './fleet.ts';
import type * as library from './library.ts';

export type Library = typeof library;

/** Resolves with the function that releases the lock, once the member has it. */
export type Acquire = () => Promise<() => Promise<unknown>>;

const KEY = 'lock';
/** Longer than any hold, because the text clients do not renew. */
const TTL_SECONDS = 20;
/** The pause after a failed request. */
export const RETRY_DELAY_MS = 200;

/** Each attempt, and the response that means that it has taken the lock. */
const ATTEMPTS = {
  add: [`add ${KEY} 0 ${TTL_SECONDS} 1\r\nx`, /^STORED/],
  ms: [`ms ${KEY} 1 ME T${TTL_SECONDS}\r\nx`, /^HD/],
  'ms with cas': [`ms ${KEY} 1 ME c T${TTL_SECONDS}\r\nx`, /^HD/],
  mg: [`mg ${KEY} N${TTL_SECONDS}`, /^HD W/],
  // The increment of another holder's value fails, unless that is a number too.
  ma: [`ma ${KEY} N${TTL_SECONDS} J0 v`, /^VA 1\r\n0/],
  transaction: [`begin\r\nadd ${KEY} 0 ${TTL_SECONDS} 1\r\nx\r\ncommit`, /^COMMITTED/m],
  check: [`begin\r\ncheck ${KEY} 0\r\nset ${KEY} 0 ${TTL_SECONDS} 1\r\nx\r\ncommit`, /^COMMITTED/m],
} as const;

/** Call in the member's process. */
export function createAcquire(member: Member, process: SimProcess, host: string, lib: Library): Acquire {
  const lease = { ttlSeconds: TTL_SECONDS };
  const connect = () => lib.connect({ nodes: [host] });
  if (member.kind === 'library' || member.kind === 'cannot queue') {
    const follow = () => Promise.reject(new Error('too many subscriptions'));
    const store = member.kind === 'library' ? connect() : { ...connect(), follow };
    return () => lib.lock(store, KEY, lease).then((held) => () => held.release());
  }
  const send = createTextClient(process, host);
  // A node that shuts down answers each request that it has executed.
  const release = async () => {
    while (!(await send(`delete ${KEY}`)).startsWith('DELETED')) await sleep(process, RETRY_DELAY_MS);
  };
  if (member.kind === 'waiting add') {
    return async () => {
      for (const sinceMs = process.nowMs; ; ) {
        const sentMs = process.nowMs;
        // As the manual advises.
        const waitMs = Math.round(member.waitMs * process.random.between(0.75, 1));
        const wait = `wait=${waitMs},${Math.floor(sentMs - sinceMs)}`;
        if (/^STORED/.test(await send(`add ${KEY} 0 ${TTL_SECONDS} 1 ${wait}\r\nx`))) return release;
        if (process.nowMs - sentMs < waitMs) await sleep(process, RETRY_DELAY_MS);
      }
    };
  }
  const { kind, intervalMs, hasJitter } = member;
  const store = kind === 'tryLock' ? connect() : null;
  const attempt = async () => {
    if (kind !== 'tryLock') return ATTEMPTS[kind][1].test(await send(ATTEMPTS[kind][0])) ? release : null;
    const held = store && (await lib.tryLock(store, KEY, lease));
    return held && (() => held.release());
  };
  return async () => {
    for (;;) {
      await sleep(process, intervalMs * (hasJitter ? process.random.between(0.5, 1.5) : 1));
      const releaseHeld = await attempt();
      if (releaseHeld !== null) return releaseHeld;
    }
  };
}

/** The returned function resolves with the whole response, or with an empty one if the connection is lost. */
function createTextClient(process: SimProcess, host: string): (request: string) => Promise<string> {
  let socket: ReturnType<SimProcess['dial']> | undefined;
  let received = '';
  let respond = (_response: string) => {};
  const open = () =>
    process
      .dial({ host, port: 11211 })
      .on('error', () => {})
      .on('close', () => respond(''))
      .on('data', (bytes) => {
        received += bytes;
        if (received.endsWith('MN\r\n')) respond(received);
      });
  return (request) =>
    new Promise((resolve) => {
      if (socket?.destroyed !== false) socket = open();
      [received, respond] = ['', resolve];
      socket.write(`${request}\r\nmn\r\n`);
    });
}
