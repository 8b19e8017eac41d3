/**
 * Reserves ports for a temporary cluster. A free port chosen by the OS could be taken before the node binds it, so each
 * cluster claims blocks of ports instead, and keeps listening on each block's first port as a lock.
 *
 * The blocks lie below the default ephemeral port range. If that range is configured to start lower, an outgoing
 * connection can take a reserved port, and the cluster fails to start with PORT_UNAVAILABLE.
 */
import { isPortFree, occupyPort } from '../base/addresses.ts';
import { RaftkvError } from '../base/errors.ts';

const PORTS_PER_BLOCK = 25;
const FIRST_PORT = 20_000;
const PORT_BLOCK_COUNT = 480;
const HOST = '127.0.0.1';

export interface PortBlock {
  readonly ports: readonly number[];
  release(): void;
}

/** @throws RaftkvError PORT_UNAVAILABLE if all blocks are in use */
export async function reservePorts(count: number): Promise<PortBlock> {
  const first = await reserveBlock(Math.min(count, PORTS_PER_BLOCK - 1));
  if (first.ports.length === count) return first;
  const rest = await reservePorts(count - first.ports.length).catch((error: unknown) => {
    first.release();
    throw error;
  });
  const release = () => {
    first.release();
    rest.release();
  };
  return { ports: [...first.ports, ...rest.ports], release };
}

async function reserveBlock(count: number): Promise<PortBlock> {
  // Spread concurrent processes over different blocks.
  const start = (process.pid * 7) % PORT_BLOCK_COUNT;
  for (let i = 0; i < PORT_BLOCK_COUNT; i++) {
    const base = FIRST_PORT + ((start + i) % PORT_BLOCK_COUNT) * PORTS_PER_BLOCK;
    const guard = await occupyPort(HOST, base);
    if (guard === null) continue;
    const ports = Array.from({ length: count }, (_, at) => base + 1 + at);
    if (await areAllPortsFree(ports)) return { ports, release: () => void guard.close() };
    guard.close();
  }
  const last = FIRST_PORT + PORT_BLOCK_COUNT * PORTS_PER_BLOCK - 1;
  throw new RaftkvError(
    'PORT_UNAVAILABLE',
    `no block of ${PORTS_PER_BLOCK} ports from ${FIRST_PORT} to ${last} is free`,
  );
}

async function areAllPortsFree(ports: readonly number[]): Promise<boolean> {
  for (const port of ports) if (!(await isPortFree(HOST, port))) return false;
  return true;
}
