import { onTestFinished } from 'vitest';
import { systemClock, systemRandom } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import type { ConnectOptions, RaftkvClient } from '../../src/client/api.ts';
import { createClient } from '../../src/client/client.ts';
import { type ClientPort, openClientPort } from '../../src/server/clients/client-port.ts';
import type { ClientPortOptions } from '../../src/server/clients/connection-host.ts';
import type { ClientLimits } from '../../src/server/sharing/limits.ts';
import { FakeReplica } from './fake-replica.ts';
import { connectText, type TextClient, turn } from './text-client.ts';

const HOUR_MS = 3_600_000;

export interface ServedStore {
  readonly port: number;
  readonly server: ClientPort;
  readonly replica: FakeReplica;
}

/**
 * Starts a client port with its own store on a free port. It is closed after the test. The port reads the time of day
 * from the store's clock: with two clocks, TTLs would depend on the date of the run.
 */
export async function serveStore(
  limits: Partial<ClientLimits> = {},
  replica = new FakeReplica(),
  options: Partial<ClientPortOptions> = {},
): Promise<ServedStore> {
  const server = await openClientPort({
    host: '127.0.0.1',
    port: 0,
    clock: replica.realTimerClock,
    logger: silentLogger,
    replica,
    version: '9.8.7',
    storeBytesMax: 1024 ** 3,
    // Only a hang reaches the drain timeout, so a test of a shutdown gets its replies however slow the machine is.
    limits: { lingerMsMax: 100, drainMsMax: 60_000, ...limits },
    ...options,
  });
  onTestFinished(() => {
    replica.release();
    return server.stop(() => {}, true);
  });
  return { port: server.port, server, replica };
}

/** The latest connection attempt, which the next one waits for. */
let lastAttempt: Promise<unknown> = Promise.resolve();

/**
 * Connects a client that is closed after the test. Clients connect one at a time, because a server in this process
 * cannot accept during a burst, and its listen backlog holds only 128 connections on macOS, and about 200 on Windows.
 */
export async function newClient(port: number): Promise<TextClient> {
  const attempt = lastAttempt.then(() => connectText(port));
  lastAttempt = attempt.then(turn, turn);
  const client = await attempt;
  onTestFinished(() => client.destroy());
  return client;
}

/**
 * Like `connect`, for a client that never takes a pause of the test's process for a slow node. It would then probe the
 * node on another connection, or fail over and repeat its requests.
 */
export function connectPatiently(options: ConnectOptions, random = systemRandom, clock = systemClock): RaftkvClient {
  return createClient({ nodeTimeoutMs: HOUR_MS, ...options }, clock, random, { probeDelayMs: HOUR_MS });
}

/** Connects the client library to its own store. Both are closed after the test. */
export async function newLibraryClient(): Promise<RaftkvClient> {
  const client = connectPatiently({ nodes: [`127.0.0.1:${(await serveStore()).port}`] });
  onTestFinished(() => client.close());
  return client;
}
