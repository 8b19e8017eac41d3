import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { constants, type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { RaftkvError } from '../base/errors.ts';
import { OPEN_FILE_LIMIT_REMEDY } from '../base/file-errors.ts';
import { type Platform, thisPlatform } from '../base/platform.ts';
import { PENDING_HANDSHAKES_MAX } from '../base/tls.ts';
import type { Config } from '../config/schema.ts';
import { DEFAULT_CLIENT_LIMITS } from '../server/sharing/limits.ts';

/**
 * Process resources: checks at startup that the open file limit is high enough for the configuration, and tunes the
 * garbage collector.
 */

/** Descriptors for WAL files, peer connections and their handshakes, the admin port, operators, and Node.js itself. */
const RESERVED_DESCRIPTORS = 256;
/** Clients get at least this fraction of the descriptors, even if the open file limit is very low. */
const CLIENT_FRACTION_MIN = 1 / 8;

/** How much the heap may grow between full garbage collections, relative to the live heap (10 MiB or more). */
const HEAP_GROWTH_PERCENT_MIN = 50;
/** Must exceed the 32 MiB of young buffers that V8 lets accumulate, or those alone trigger full collections. */
const HEAP_GROWTH_PERCENT_MAX = 400;
/** More frequent full collections would take a noticeable share of the CPU. */
const FULL_GC_INTERVAL_MS_MIN = 1_000;
/** The size of each half of the young generation. Node.js 24 would let it grow to 64 MiB, even under light load. */
const SEMI_SPACE_BYTES_MAX = 8 * 1024 * 1024;

type GcEntry = PerformanceEntry & { readonly detail: { readonly kind: number } };

/**
 * Keeps the heap small under light load, and full collections rare under heavy load. The flags are process-wide, so
 * call this only in a process dedicated to one node.
 *
 * V8 starts a full collection when the heap has grown by some factor. A node's heap is small, but request buffers count
 * toward the growth, so a low factor causes several collections per second under heavy load. A high factor lets a
 * lightly loaded node fill with dead buffers. The factor therefore follows the frequency of full collections. The flags
 * are set at run time, so that they work however the node is started.
 */
export function tuneGarbageCollector(): void {
  const userSizesSemiSpace = /semi[-_]space/.test(`${process.execArgv} ${process.env['NODE_OPTIONS']}`);
  let growthPercent = HEAP_GROWTH_PERCENT_MIN;
  let lastFullGcAt = Number.NEGATIVE_INFINITY;
  const applyGrowth = () => setFlagsFromString(`--heap-growing-percent=${growthPercent}`);
  applyGrowth();
  new PerformanceObserver((collections) => {
    if (!userSizesSemiSpace) limitSemiSpace();
    for (const { detail, startTime } of collections.getEntries() as GcEntry[]) {
      if (detail.kind !== constants.NODE_PERFORMANCE_GC_MAJOR) continue;
      growthPercent =
        startTime - lastFullGcAt < FULL_GC_INTERVAL_MS_MIN
          ? Math.min(growthPercent * 2, HEAP_GROWTH_PERCENT_MAX)
          : Math.max(growthPercent / 2, HEAP_GROWTH_PERCENT_MIN);
      lastFullGcAt = startTime;
    }
    applyGrowth();
  }).observe({ type: 'gc' });
}

/** V8 reads `--max-semi-space-size` only at startup, but reads the growth factor whenever the space is due to grow. */
function limitSemiSpace(): void {
  const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
  const bytes = (space?.space_used_size ?? 0) + (space?.space_available_size ?? 0);
  setFlagsFromString(`--semi-space-growth-factor=${bytes * 2 > SEMI_SPACE_BYTES_MAX ? 1 : 2}`);
}

/** The CPU time that all threads of this process have used. */
export function processCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

export function resourceWarnings(config: Config, openFilesMax: number): string[] {
  const connectionsMax = clientConnectionsMax(config, openFilesMax);
  if (connectionsMax === config.limits.connectionsMax) return [];
  const descriptors = config.limits.connectionsMax + reservedDescriptors(config);
  return [
    `limits.connectionsMax: needs ${descriptors} open files, but the limit of this process is ${openFilesMax}: ` +
      `accepting ${connectionsMax} clients; raise ulimit -n, or lower the limit`,
  ];
}

/** The file descriptors that a node needs for its files and peer connections, even without clients. */
const OPEN_FILES_MIN = 64;

/** @throws TOO_MANY_OPEN_FILES if a node would run out of file descriptors during startup */
export function requireOpenFiles(openFilesMax: number): void {
  if (openFilesMax >= OPEN_FILES_MIN) return;
  const message = `this process may open ${openFilesMax} files, but a node needs at least ${OPEN_FILES_MIN}`;
  throw new RaftkvError('TOO_MANY_OPEN_FILES', message, OPEN_FILE_LIMIT_REMEDY);
}

/**
 * Returns how many client connections this process can accept. Each needs a file descriptor, and a node that runs out
 * cannot write its log, so descriptors for files, peers and the admin port are reserved first.
 */
export function clientConnectionsMax(config: Config, openFilesMax: number): number {
  const available = Math.max(
    openFilesMax - reservedDescriptors(config),
    Math.floor(openFilesMax * CLIENT_FRACTION_MIN),
  );
  return Math.min(config.limits.connectionsMax, available);
}

/** Returns how many connections beyond the limit are kept for operators. They use reserved descriptors. */
export function reservedConnections(openFilesMax: number): number {
  return Math.min(DEFAULT_CLIENT_LIMITS.reservedConnections, Math.floor(openFilesMax * CLIENT_FRACTION_MIN));
}

function reservedDescriptors({ tls, nodes }: Config): number {
  const encryptsClients = tls !== undefined && tls.clients !== 'plain';
  const ports = nodes.some(({ httpPort }) => httpPort !== undefined) ? 2 : 1;
  return RESERVED_DESCRIPTORS + (encryptsClients ? ports * PENDING_HANDSHAKES_MAX : 0);
}

/**
 * Returns this process's open file limit, or Infinity if it is unknown or unlimited. Node.js raises the soft limit to
 * the hard limit at startup, and a child shell inherits the raised limit.
 */
export function readOpenFilesMax({ openFilesLimitSource }: Platform = thisPlatform): number {
  if (openFilesLimitSource === 'nothing') return Number.POSITIVE_INFINITY;
  try {
    const soft =
      openFilesLimitSource === 'proc'
        ? /^Max open files\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]
        : /^\d+/.exec(execFileSync('/bin/sh', ['-c', 'ulimit -n'], { encoding: 'utf8' }))?.[0];
    return soft === undefined ? Number.POSITIVE_INFINITY : Number(soft);
  } catch {
    // The limit cannot be determined, so treat it as unlimited.
    return Number.POSITIVE_INFINITY;
  }
}

/** Covers the buffers of Node.js and OpenSSL, and the packet with which Linux may exceed its limit. */
const SOCKET_BUFFER_MARGIN_BYTES = 1024 * 1024;

/** Returns how much unread input a TCP socket can hold, or Infinity if that is unknown, as it is outside Linux. */
export function readSocketBufferBytesMax(): number {
  try {
    const sizes = readFileSync('/proc/sys/net/ipv4/tcp_rmem', 'utf8').match(/\d+/g);
    return sizes === null ? Number.POSITIVE_INFINITY : Math.max(...sizes.map(Number)) + SOCKET_BUFFER_MARGIN_BYTES;
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}
