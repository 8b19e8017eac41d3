import { readFileSync } from 'node:fs';
import { turn } from './text-client.ts';

const ESTABLISHED = '01';
/** The timers of a connection, as the kernel of Linux numbers them. */
const RETRANSMISSION = '01';
const PROBE = '02';

/**
 * Whether the system asks a silent peer whether it is there, for each
 * connection with this port of 127.0.0.1. Only on Linux.
 */
export async function probesAt(port: number, end: 'server' | 'client'): Promise<boolean[]> {
  for (;;) {
    const timers = timersAt(port, end);
    // What was sent last is not acknowledged yet, and has the only timer until it is.
    if (!timers.includes(RETRANSMISSION)) return timers.map((timer) => timer === PROBE);
    await turn();
  }
}

function timersAt(port: number, end: 'server' | 'client'): string[] {
  const address = `0100007F:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  const rows = readFileSync('/proc/net/tcp', 'utf8').split('\n').slice(1, -1);
  const timers = rows
    .map((row) => row.trim().split(/\s+/))
    .filter(([, local, remote, state]) => state === ESTABLISHED && (end === 'server' ? local : remote) === address)
    .map(([, local, remote, , , timer = '']) => [`${local} ${remote}`, timer.slice(0, 2)] as const);
  // The file is not an atomic snapshot: a row can appear twice while other processes open and close connections.
  return [...new Map(timers).values()];
}
