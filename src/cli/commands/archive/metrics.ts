import type { ArchiverStatus } from '../../../archive/archiver.ts';
import { listen } from '../../../base/addresses.ts';
import { systemClock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';

/** The archiver's Prometheus metrics, and the port that serves them. */

/** Loaded with `getBuiltinModule` rather than imported; server/admin/admin-port.ts explains why. */
const { createServer } = process.getBuiltinModule('node:http');

interface Metric {
  readonly help: string;
  /** Returns undefined if the metric currently has no value. */
  readonly read: (status: ArchiverStatus) => number | undefined;
}

/** Names that end in `_total` are counters, and all others are gauges. */
export const ARCHIVE_METRICS: Readonly<Record<string, Metric>> = {
  raftkv_archive_lag_seconds: {
    help: 'Time since the archive last held every committed entry. Stays below a few seconds, even on an idle cluster.',
    read: ({ lagMs }) => Math.round(lagMs) / 1000,
  },
  raftkv_archive_lag_entries: {
    help: "Number of entries by which the archive is behind the cluster's last known commit index.",
    read: ({ commitIndex, archivedIndex }) => Math.max(0, commitIndex - archivedIndex),
  },
  raftkv_archive_last_index: { help: 'Index of the last archived entry.', read: ({ archivedIndex }) => archivedIndex },
  raftkv_archive_restorable_from_timestamp_seconds: {
    help: "Start of the newest restorable range, in Unix time; 0 if it starts with the cluster's first write.",
    read: ({ range }) => (range ? range.firstTimeMs / 1000 : undefined),
  },
  raftkv_archive_restorable_to_timestamp_seconds: {
    help: 'Cluster time of the last archived entry, in Unix time.',
    read: ({ range }) => (range ? range.lastTimeMs / 1000 : undefined),
  },
  raftkv_archive_bytes: { help: "Size of the current cluster id's archive.", read: ({ bytes }) => bytes },
  raftkv_archive_bytes_max: { help: 'The `archive.bytesMax` setting.', read: ({ bytesMax }) => bytesMax },
  raftkv_archive_bases: { help: 'Number of bases that a restore can start from.', read: ({ bases }) => bases },
  raftkv_archive_gaps_total: {
    help: 'Number of times that entries were skipped because the nodes had already compacted them.',
    read: ({ gaps }) => gaps,
  },
  raftkv_archive_damage_total: {
    help: 'Number of problems found with missing or damaged files, including those that were repaired.',
    read: ({ damage }) => damage,
  },
  raftkv_archive_errors_total: {
    help: 'Number of failed attempts to reach the nodes, write to the archive or take a base snapshot.',
    read: ({ errors }) => errors,
  },
};

function formatMetrics(status: ArchiverStatus): string {
  const formatted = Object.entries(ARCHIVE_METRICS).map(([name, { help, read }]) => {
    const value = read(status);
    const type = name.endsWith('_total') ? 'counter' : 'gauge';
    return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${value === undefined ? '' : `${name} ${value}\n`}`;
  });
  return formatted.join('\n');
}

/** Enough for several scrapers, and low enough to leave file descriptors for the archive. */
const CONNECTIONS_MAX = 32;
const IDLE_MS_MAX = 10_000;

/**
 * Serves `/metrics`, and `/livez` for container probes. Returns a function that closes the port.
 * @throws RaftkvError PORT_UNAVAILABLE
 */
export async function openMetricsPort(host: string, port: number, status: () => ArchiverStatus, logger: Logger) {
  const server = createServer((request, response) => {
    const path = request.url?.split('?', 1)[0];
    const body = path === '/metrics' ? formatMetrics(status()) : path === '/livez' ? 'ok\n' : null;
    response.writeHead(body === null ? 404 : 200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' });
    response.end(body ?? 'This port serves /metrics and /livez.\n');
  });
  server.maxConnections = CONNECTIONS_MAX;
  server.timeout = IDLE_MS_MAX;
  const names = { portName: "archiver's metrics port", setting: 'archive.metricsPort' };
  await listen(server, { host, port, ...names, clock: systemClock, logger });
  server.on('error', (err) => logger.error({ err }, 'the metrics port failed'));
  return () => server.close().closeAllConnections();
}
