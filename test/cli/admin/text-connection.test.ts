import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createVerifyingDial } from '../../../src/cli/admin/cluster-check.ts';
import { connectServer, type ServerAccess } from '../../../src/cli/admin/text-connection.ts';
import { createGenerator } from '../../../src/cli/commands/bench/generator.ts';
import { serveScript } from '../commands/copy/scripted-server.ts';

describe.each([
  ['copy', (access: ServerAccess) => connectServer(access)],
  ['bench', (access: ServerAccess) => createGenerator([access], 1)],
])('the login of %s', (_, open) => {
  /** Returns the lines that a server with this response to the first request receives. */
  async function received(response: string, login: string | null = 'ada lovelace') {
    const lines: string[] = [];
    const port = await serveScript((line) => {
      lines.push(line);
      return lines.length === 1 ? `${response}\r\n` : line.startsWith('set ') ? '' : 'STORED\r\n';
    });
    (await open({ address: { host: '127.0.0.1', port }, tls: null, login })).close();
    return lines;
  }

  it.each(['MN', 'ERROR', 'CLIENT_ERROR bad command'])('is not sent after "%s"', async (response) => {
    expect(await received(response)).toEqual(['mn login']);
  });

  it('is sent once the server requires it', async () => {
    expect(await received('CLIENT_ERROR unauthenticated')).toEqual(['mn login', 'set login 0 0 12', 'ada lovelace']);
  });

  it('is reported as missing if the server requires one', async () => {
    await expect(received('CLIENT_ERROR unauthenticated', null)).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
  });
});

describe('the TLS server name', () => {
  it.each([
    ['a text connection', (access: ServerAccess) => void connectServer(access).catch(() => {})],
    [
      "the client library's connection",
      (access: ServerAccess) => void createVerifyingDial([access])(access.address).on('error', () => {}),
    ],
  ])('is sent on %s', async (_, open) => {
    let name = '';
    const server = createServer({
      SNICallback(servername, done) {
        name = servername;
        done(new Error('no certificate'));
      },
    });
    onTestFinished(() => void server.close());
    await once(server.listen(0, 'localhost'), 'listening');
    open({ address: { host: 'localhost', port: (server.address() as AddressInfo).port }, tls: {}, login: null });
    await once(server, 'tlsClientError');
    expect(name).toBe('localhost');
  });
});
