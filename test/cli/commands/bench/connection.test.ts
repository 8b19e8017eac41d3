import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { openLoadConnection } from '../../../../src/cli/commands/bench/connection.ts';

it.each([
  ['the host name', {}, 'localhost'],
  ['the configured name', { servername: 'kv.example' }, 'kv.example'],
])('sends %s as the TLS server name', async (_, tls, expected) => {
  let name = '';
  const server = createServer({
    SNICallback(servername, done) {
      name = servername;
      done(new Error('no certificate'));
    },
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, 'localhost'), 'listening');
  const address = { host: 'localhost', port: (server.address() as AddressInfo).port };
  const connection = openLoadConnection(
    { address, tls, login: null },
    { onReady() {}, onReply() {}, onRead() {}, onClosed() {}, hasPendingRequests: () => false },
  );
  onTestFinished(() => connection.destroy());
  await once(server, 'tlsClientError');
  expect(name).toBe(expected);
});
