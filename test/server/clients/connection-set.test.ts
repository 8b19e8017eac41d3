import { expect, it } from 'vitest';
import type { Connection } from '../../../src/server/clients/connection.ts';
import { ConnectionSet } from '../../../src/server/clients/connection-set.ts';
import { collectGarbage } from '../../support/garbage.ts';

const HELD_BYTES = 8 * 1024;
const CLOSED = 5_000;

/** Creates a connection that retains as much memory as a real one. */
function connect(clients: ConnectionSet): Connection {
  const held = new Array(HELD_BYTES / 8).fill(0.5);
  const connection = { id: 0, held } as unknown as Connection;
  clients.add(connection);
  return connection;
}

it('keeps no closed connection in memory until the next full garbage collection', () => {
  const clients = new ConnectionSet();
  const lasting = connect(clients);
  collectGarbage();
  const before = process.memoryUsage().heapUsed;
  let last = connect(clients);
  for (let i = 1; i <= CLOSED; i++) {
    const next = connect(clients);
    clients.markEstablished(next);
    clients.remove(last);
    last = next;
    if (i % 100 === 0) collectGarbage({ type: 'minor' });
  }
  clients.remove(last);
  collectGarbage({ type: 'minor' });
  expect([...clients]).toEqual([lasting]);
  expect(process.memoryUsage().heapUsed - before).toBeLessThan((CLOSED * HELD_BYTES) / 10);
});
