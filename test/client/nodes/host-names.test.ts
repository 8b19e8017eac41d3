import { once } from 'node:events';
import { type AddressInfo, createServer, type LookupFunction, type Server } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { ClientSettings } from '../../../src/client/nodes/connection.ts';
import { Endpoints } from '../../../src/client/nodes/endpoints.ts';
import { createSender } from '../../../src/client/nodes/failover.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { platformHas } from '../../support/platform.ts';
import { turn } from '../../support/text-client.ts';

const resolvesTo =
  (ips: readonly string[]): LookupFunction =>
  (_host, _options, callback) =>
    process.nextTick(
      callback,
      null,
      ips.map((address) => ({ address, family: 4 })),
    );

function settingsOf(host: string, port: number, overrides: Partial<ClientSettings>) {
  const timing = { timeoutMs: Number.POSITIVE_INFINITY, nodeTimeoutMs: Number.POSITIVE_INFINITY };
  const { clock } = createManualClock();
  return { nodes: [{ host, port }], tls: null, login: null, clock, random: () => 0, ...timing, ...overrides };
}

function get(settings: ClientSettings) {
  const sender = createSender({ ...settings, hasSession: false });
  onTestFinished(() => sender.close());
  return sender.send(['a'], Buffer.from('get a\r\n'), 'read');
}

async function listen(server: Server, host: string, port = 0): Promise<number> {
  server.on('connection', (socket) => socket.on('error', () => {}).resume());
  server.listen(port, host);
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

describe('a host name with several addresses', () => {
  // Other systems have only one loopback address by default.
  it.runIf(platformHas('loopback addresses besides 127.0.0.1'))(
    'is reached at its last address if the first one is frozen',
    async () => {
      const port = await listen(createServer(), '127.0.0.1');
      const serving = createServer((socket) =>
        socket.on('data', (request) =>
          socket.write(request.toString().startsWith('mn') ? 'CLUSTER name=fake\r\nMN\r\n' : 'END\r\n'),
        ),
      );
      await listen(serving, '127.0.0.2', port);
      const time = createManualClock();
      const lookup = resolvesTo(['127.0.0.1', '127.0.0.2']);
      let line = '';
      void get(settingsOf('raftkv.test', port, { lookup, clock: time.clock })).then((reply) => {
        line = reply.line;
      });
      while (line === '') {
        time.advance(10);
        await turn();
      }
      expect(line).toBe('END');
    },
  );

  it('has one endpoint per address, which is stable while the records change', async () => {
    const ips: string[] = [];
    const endpoints = new Endpoints(settingsOf('raftkv.test', 1, { lookup: resolvesTo(ips) }));
    const resolve = (...records: string[]) => {
      ips.splice(0, ips.length, ...records);
      return new Promise((done) => endpoints.all[0]?.lookup('raftkv.test', {}, (_, ip) => done(ip)));
    };
    expect(await resolve('127.0.0.1', '127.0.0.2', '127.0.0.3')).toBe('127.0.0.1');
    expect(await resolve('127.0.0.4', '127.0.0.3', '127.0.0.1')).toBe('127.0.0.1');
    expect(endpoints.all.map(({ ip }) => ip)).toEqual(['127.0.0.1', '127.0.0.4', '127.0.0.3']);
    expect(endpoints.all[1]?.label).toBe('raftkv.test:1 (127.0.0.4)');
    expect(await resolve('127.0.0.5')).toBe('127.0.0.5');
    expect(endpoints.all.map(({ label }) => label)).toEqual(['raftkv.test:1']);
  });
});

describe('the TLS server name', () => {
  it.each([
    ['is the host name of the node', 'node-1.test', {}, 'node-1.test'],
    ['can be set explicitly', 'node-1.test', { servername: 'proxy.test' }, 'proxy.test'],
    ['is not sent for an IP address', '127.0.0.1', {}, null],
  ])('%s', async (_, host, tls, expected) => {
    let name: string | null = null;
    const server = createTlsServer({
      SNICallback(received, callback) {
        name = received;
        callback(null);
      },
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    onTestFinished(() => void server.close());
    const { port } = server.address() as AddressInfo;
    get(settingsOf(host, port, { tls, lookup: resolvesTo(['127.0.0.1']) })).catch(() => {});
    // The server has no certificate, so the handshake fails after the client's first message.
    await once(server, 'tlsClientError');
    expect(name).toBe(expected);
  });
});
