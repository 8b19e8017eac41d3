import { readFileSync } from 'node:fs';
import { turn } from './text-client.ts';

const ESTABLISHED = '01';
/** TCP timer codes, as the Linux kernel reports them. */
const RETRANSMISSION = '01';
const PROBE = '02';

/** Returns whether TCP keepalive is enabled, for each connection with this port on 127.0.0.1. Linux only. */
export async function probesAt(port: number, end: 'server' | 'client'): Promise<boolean[]> {
  for (;;) {
    const timers = timersAt(port, end);
    // While data is unacknowledged, the retransmission timer hides the keepalive timer.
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
