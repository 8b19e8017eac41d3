import { expect } from 'vitest';
import type { ClientPortOptions } from '../../../src/server/clients/connection-host.ts';
import { serveStore } from '../../support/client-port.ts';
import { FakeReplica, type FakeReplicaOptions } from '../../support/fake-replica.ts';
import { ask, type HttpRequest } from '../../support/http-client.ts';
import { createManualClock } from '../../support/manual-clock.ts';

export const PATIENCE = { timeout: 60_000, interval: 5 };
export const ABSENT = { 'if-none-match': '*' };
export const transactionOf = (...operations: object[]) => ({ body: JSON.stringify({ operations }) });
export const COUNT = transactionOf({ op: 'sumup', key: 'n' });
export const rawPut = (target: string, fields = '') =>
  `PUT ${target} HTTP/1.1\r\nHost: localhost\r\n${fields}Content-Length: 1\r\n\r\nv`;

/** A store whose time passes only on request. */
export async function serve(options: Partial<ClientPortOptions> = {}, replicaOptions: FakeReplicaOptions = {}) {
  const { clock, advance } = createManualClock();
  advance(1_800_000_000_000);
  const replica = new FakeReplica({ clock, ...replicaOptions });
  const addNode = async (nodeOptions: Partial<ClientPortOptions>) => {
    const http = { host: '127.0.0.1', port: 0, ownHost: '127.0.0.1', origins: [] };
    const { server } = await serveStore({ shutdownGraceMs: 0 }, replica, { clock, http, ...nodeOptions });
    const port = server.httpPort ?? 0;
    const send = async (what: string, request?: HttpRequest) => {
      const { status, headers, body } = await ask(port, what, request);
      return { status, etag: headers.etag, body };
    };
    const hasWaiters = (count: number) => expect.poll(() => server.lockWaiters, PATIENCE).toBe(count);
    return { server, port, send, hasWaiters };
  };
  const pass = (seconds: number) => {
    for (let left = seconds; left > 0; left--) {
      advance(1000);
      replica.applyClockEntry();
    }
  };
  return { ...(await addNode(options)), addNode, replica, pass };
}

export const reasonOf = ({ status, body }: { status: number; body: string }) => `${status} ${JSON.parse(body).reason}`;
