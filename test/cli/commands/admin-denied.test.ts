import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { closedPort } from '../../support/closed-port.ts';
import { runCommandInProcess } from '../../support/command-in-process.ts';

it.each(['status', 'member list', 'snapshot save FILE', 'snapshot save --stale FILE', 'slowlog'])(
  'raftkv %s reports a denial by the admin port as such, and not as an outage',
  async (commandLine) => {
    const server = createServer((_request, response) => {
      response.writeHead(403, { 'content-type': 'application/json' });
      response.end(JSON.stringify({ code: 'ACCESS_REFUSED', error: 'user shop lacks monitor permission', remedy: '' }));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const directory = mkdtempSync(join(tmpdir(), 'raftkv-denied-'));
    onTestFinished(() => {
      server.close().closeAllConnections();
      rmSync(directory, { recursive: true });
    });
    const adminPort = (server.address() as AddressInfo).port;
    const node = { id: 1, host: '127.0.0.1', clientPort: closedPort(1), peerPort: closedPort(2), adminPort };
    const config = join(directory, 'cluster.json');
    writeFileSync(config, JSON.stringify({ cluster: 'denied', nodes: [node] }));

    const args = commandLine.split(' ').map((word) => (word === 'FILE' ? join(directory, 'backup') : word));
    const { stderr } = await runCommandInProcess([...args, '--config', config]);

    expect(stderr).toMatch(/lacks monitor permission.*ACCESS_REFUSED/s);
  },
);
