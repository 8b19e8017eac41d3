/**
 * Reserves ports for a temporary cluster. A free port chosen by the OS could be taken before the node binds it, so each
 * cluster claims a block of ports instead, and keeps listening on the block's first port as a lock.
 *
 * The blocks lie below the default ephemeral port range. If that range is configured to start lower, an outgoing
 * connection can take a reserved port, and the cluster fails to start with PORT_UNAVAILABLE.
 */
import { createServer, type Server } from 'node:net';
import { RaftkvError } from '../base/errors.ts';

const BLOCK_PORTS = 25;
const FIRST_PORT = 20_000;
const BLOCKS = 480;
const HOST = '127.0.0.1';

export interface PortBlock {
  readonly ports: readonly number[];
  release(): void;
}

/** @throws RaftkvError PORT_UNAVAILABLE if all blocks are in use */
export async function reservePorts(count: number): Promise<PortBlock> {
  if (count >= BLOCK_PORTS) throw new RangeError(`a block has ${BLOCK_PORTS - 1} ports, not ${count}`);
  // Spread concurrent processes over different blocks.
  const start = (process.pid * 7) % BLOCKS;
  for (let i = 0; i < BLOCKS; i++) {
    const base = FIRST_PORT + ((start + i) % BLOCKS) * BLOCK_PORTS;
    const guard = await listen(base);
    if (guard === null) continue;
    const ports = Array.from({ length: count }, (_, at) => base + 1 + at);
    if (await allFree(ports)) return { ports, release: () => void guard.close() };
    guard.close();
  }
  const last = FIRST_PORT + BLOCKS * BLOCK_PORTS - 1;
  throw new RaftkvError('PORT_UNAVAILABLE', `no block of ${BLOCK_PORTS} ports from ${FIRST_PORT} to ${last} is free`);
}

async function allFree(ports: readonly number[]): Promise<boolean> {
  for (const port of ports) {
    const server = await listen(port);
    if (server === null) return false;
    await new Promise((resolve) => server.close(resolve));
  }
  return true;
}

function listen(port: number): Promise<Server | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(null));
    server.listen({ host: HOST, port }, () => {
      server.unref();
      resolve(server);
    });
  });
}
