import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { newClient, serveStore } from '../support/client-port.ts';
import { closedPort } from '../support/closed-port.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { FakeReplica, type FakeReplicaOptions } from '../support/fake-replica.ts';
import { credentialsOf, passwordOf, type UserTable } from '../support/users.ts';
import { type Script, serveScript } from './commands/copy/scripted-server.ts';

/** Runs commands that use only the client port, against servers in the test's process. All is gone after the test. */

const CLUSTER = 'shop';

/** Returns a function that runs `raftkv` with a configuration of these client ports, logged in as `user`. */
export function commandFor(ports: readonly number[], user?: string) {
  const config = configFor(ports, user);
  return (...args: string[]) => {
    const optionsEnd = args.includes('--') ? args.indexOf('--') : args.length;
    return runCommandInProcess(args.toSpliced(optionsEnd, 0, '--config', config));
  };
}

/** Writes a configuration file and returns its path. */
export function configFor(ports: readonly number[], user?: string): string {
  const nodes = ports.map((clientPort, i) => {
    return { id: i + 1, host: '127.0.0.1', clientPort, peerPort: closedPort(50 + i), adminPort: closedPort(70 + i) };
  });
  const login = user === undefined ? {} : { authFile: tempFile(`${user}:${passwordOf(user)}\n`) };
  return tempFile(JSON.stringify({ cluster: CLUSTER, nodes, ...login }));
}

export function tempFile(contents: string | Buffer): string {
  const directory = mkdtempSync(join(tmpdir(), 'raftkv-cli-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, 'file'), contents, { mode: 0o600 });
  return join(directory, 'file');
}

/** Serves a store on one node. */
export async function serveCluster(options: FakeReplicaOptions = {}, serverOptions: { storeBytesMax?: number } = {}) {
  const replica = new FakeReplica(options);
  const { port } = await serveStore({}, replica, { cluster: CLUSTER, ...serverOptions });
  return {
    replica,
    port,
    run: commandFor([port]),
    /** Serves the same store on a port that requires a login, and returns that port. */
    async withUsers(users: UserTable, quotas: Record<string, number> = {}): Promise<number> {
      return (await serveStore({}, replica, { cluster: CLUSTER, credentials: credentialsOf(users, true, quotas) }))
        .port;
    },
    /** Sends latin1 requests and returns all replies. */
    async send(...requests: string[]): Promise<string> {
      const client = await newClient(port);
      client.send(`${requests.join('\r\n')}\r\nmn\r\n`);
      return (await client.reply('MN\r\n')).slice(0, -'MN\r\n'.length);
    },
  };
}

/** Starts a server that identifies as a node of the cluster, and leaves all other requests to `script`. */
export function serveScriptedNode(script: Script): Promise<number> {
  return serveScript((line, socket) => {
    if (line === 'mn operator') return 'MN\r\n';
    return line === 'stats raftkv' ? `STAT node_id 1\r\nSTAT cluster ${CLUSTER}\r\nEND\r\n` : script(line, socket);
  });
}
