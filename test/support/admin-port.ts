import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import type { AdminPortOptions } from '../../src/server/admin/admin-port.ts';
import { fixedReadiness } from '../../src/server/admin/readiness.ts';
import type { NodeMetricsReading } from '../../src/server/feed/reading.ts';

/** Returns the metrics of a ready node, with `changes` applied. */
export function createMetricsReading(changes: Partial<NodeMetricsReading>): NodeMetricsReading {
  return {
    ...{ version: '1.2.3', build: '1.2.3 (0123456789ab)', uptimeSeconds: 0, ready: true, reason: '' },
    ...{ storeBytesMax: 1000, status: null, replica: null, members: null, transport: null, clients: null },
    ...{ certificateExpiryMs: null, disk: null },
    ...changes,
  };
}

/** Returns the options for an admin port of node 2 in the cluster `demo`, on any free local port. */
export function adminPortOptions(): AdminPortOptions {
  const { version, build } = createMetricsReading({});
  return {
    ...{ host: '127.0.0.1', port: 0, clock: systemClock, logger: silentLogger, listedNodes: [] },
    identity: {
      ...{ version, build, cluster: 'demo', nodeId: 2, pid: 4711 },
      addresses: { client: 'h:1', peer: 'h:2', admin: 'h:3' },
    },
    read: () => createMetricsReading({}),
    readiness: fixedReadiness({ ready: true, reason: '' }),
    feed: { watch: () => null },
    page: async () => Buffer.from('<!doctype html>'),
    getReplica: () => null,
  };
}
