import { onTestFinished } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import type { RaftkvClient } from '../../src/client/api.ts';
import { connect } from '../../src/client/main.ts';
import { type ClientPort, openClientPort } from '../../src/server/clients/client-port.ts';
import type { ClientPortOptions } from '../../src/server/clients/connection-host.ts';
import type { ClientLimits } from '../../src/server/sharing/limits.ts';
import { FakeReplica } from './fake-replica.ts';
import { connectText, type TextClient } from './text-client.ts';

export interface ServedStore {
  readonly port: number;
  readonly server: ClientPort;
  readonly replica: FakeReplica;
}

/** Starts a client port with its own store on a free port. It is closed after the test. */
export async function serveStore(
  limits: Partial<ClientLimits> = {},
  replica = new FakeReplica(),
  options: Partial<ClientPortOptions> = {},
): Promise<ServedStore> {
  const server = await openClientPort({
    host: '127.0.0.1',
    port: 0,
    clock: systemClock,
    logger: silentLogger,
    replica,
    version: '9.8.7',
    storeBytesMax: 1024 ** 3,
    limits: { lingerMsMax: 100, drainMsMax: 1000, ...limits },
    ...options,
  });
  onTestFinished(() => {
    replica.release();
    return server.stop();
  });
  return { port: server.port, server, replica };
}

/** Connects a client that is closed after the test. */
export async function newClient(port: number): Promise<TextClient> {
  const client = await connectText(port);
  onTestFinished(() => client.destroy());
  return client;
}

/** Connects the client library to its own store. Both are closed after the test. */
export async function newLibraryClient(): Promise<RaftkvClient> {
  const client = connect({ nodes: [`127.0.0.1:${(await serveStore()).port}`] });
  onTestFinished(() => client.close());
  return client;
}
