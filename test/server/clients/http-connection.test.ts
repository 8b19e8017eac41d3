import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { setImmediate as turn } from 'node:timers/promises';
import { expect, it, vi } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { type Credentials, createCredentials } from '../../../src/server/access/credentials.ts';
import { createConnectionHost } from '../../../src/server/clients/client-port.ts';
import { Connection } from '../../../src/server/clients/connection.ts';
import { ConnectionSet } from '../../../src/server/clients/connection-set.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../../src/server/sharing/limits.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';

/** A client that reads everything immediately, and keeps sending after the node has closed its side. */
class StubbornClient extends EventEmitter {
  writable = true;
  readonly writableLength = 0;
  received = '';
  setNoDelay(): void {}
  resume(): void {}
  pause(): void {}

  write(bytes: Buffer): void {
    this.received += bytes.toString('latin1');
  }

  end(): void {
    this.writable = false;
  }

  async send(text: string): Promise<void> {
    this.emit('data', Buffer.from(text));
    await turn();
  }
}

function connect(credentials: Credentials | null = null) {
  const { clock } = createManualClock();
  const replica = new FakeReplica({ clock });
  const port = { host: '', port: 0, version: '', storeBytesMax: 0, logger: silentLogger, clock, replica, credentials };
  const clients = new ConnectionSet();
  const host = createConnectionHost(port, DEFAULT_CLIENT_LIMITS, clients);
  const client = new StubbornClient();
  clients.add(new Connection(client as unknown as Socket, host, host.protocols.httpPort));
  replica.hold = true;
  return { client, replica, host };
}

it('executes nothing after a stream that failed to open', async () => {
  const { client, replica } = connect();
  await client.send('GET /items HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n');
  replica.fail('timeout');
  await turn();
  expect(client).toMatchObject({ received: expect.stringMatching(/connection: close[\s\S]*retry/), writable: false });
  await client.send('PUT /items/a HTTP/1.1\r\nHost: localhost\r\n\r\n');
  expect(replica.pendingWrites).toBe(0);
});

it('says that the connection closes only if it does', async () => {
  const { client, replica } = connect();
  for (const failure of ['diskFull', 'overtaken'] as const) {
    const host = 'HTTP/1.1\r\nHost: localhost\r\n\r\n';
    await client.send(`GET /items/a ${host}PUT /items/a ${host}`);
    replica.fail(failure);
    await turn();
  }
  expect(client.received.match(/HTTP\/1.1 \d+|connection: close/g)).toEqual(
    ['503', '503', '503', '504'].map((status) => `HTTP/1.1 ${status}`),
  );
  expect(client.writable).toBe(true);
});

it('checks the password once per request, however it is split and however long it waits', async () => {
  const { client, replica, host } = connect(createCredentials([{ user: 'ada', password: 'a' }]));
  const put = 'PUT /items/a HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic YWRhOmE=\r\n';
  const inChunks = [`${put}Transfer-Encoding: chunked\r\n\r\n`, '1\r\n', 'a\r\n', '2\r\nbc\r\n', '0\r\n\r\n'];
  const inParts = [`${put}Content-Length: 3\r\n\r\n`, 'd', 'e', 'f'];
  for (const part of [...inChunks, ...inParts]) await client.send(part);
  const value = 'v'.repeat(host.limits.largeWriteBytesMax);
  for (let i = 0; i < 2; i++) await client.send(`${put}Content-Length: ${value.length}\r\n\r\n${value}`);
  expect(replica.pendingWrites).toBe(3);
  replica.release();
  for (let i = 0; i < 10 && host.counters.cmd_set < 4; i++) await turn();
  expect(client.received.match(/HTTP\/1.1 \d+/g)).toEqual(Array(4).fill('HTTP/1.1 204'));
  expect(host.counters).toMatchObject({ auth_cmds: 4, auth_errors: 0 });
});

it('checks the time slice after a few pipelined requests', async () => {
  const { client, replica, host } = connect();
  const continueOrYield = vi.spyOn(host.scheduler, 'continueOrYield').mockReturnValue(false);
  await client.send('GET /items/a HTTP/1.1\r\nHost: localhost\r\n\r\n'.repeat(100));
  replica.release();
  await turn();
  expect(continueOrYield).toHaveBeenCalled();
  expect(client.received.match(/HTTP/g)?.length).toBeLessThan(20);
});

it.each(['GET', 'PUT', 'DELETE'])('names the weak ETag when If-Match fails for %s', async (method) => {
  const { client, replica } = connect();
  replica.hold = false;
  await client.send('PUT /items/a HTTP/1.1\r\nHost: localhost\r\n\r\n');
  await vi.waitUntil(() => client.received.includes('etag: "1"'), 60_000);
  for (const key of ['a', 'missing']) {
    client.received = '';
    await client.send(`${method} /items/${key} HTTP/1.1\r\nHost: localhost\r\nIf-Match: W/"1"\r\n\r\n`);
    const [head, body = ''] = (await vi.waitUntil(() => client.received, 60_000)).split('\r\n\r\n');
    expect(head).toMatch(/^HTTP\/1.1 412/);
    expect(JSON.parse(body)).toEqual({
      code: 'CONDITION_FAILED',
      error: expect.stringContaining('weak ETag W/"1"'),
      remedy: expect.stringContaining('without W/, as "1"'),
    });
  }
});
