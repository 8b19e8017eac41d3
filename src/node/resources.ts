import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { setFlagsFromString } from 'node:v8';
import { RaftkvError } from '../base/errors.ts';
import { DESCRIPTORS_REMEDY } from '../base/file-errors.ts';
import { type Platform, thisPlatform } from '../base/platform.ts';
import { HANDSHAKES_UNFINISHED_MAX } from '../base/tls.ts';
import type { Config } from '../config/schema.ts';

/**
 * Whether this process may use what its configuration allows it to: better said at the start than found at the limit.
 */

/** Files of the log, links to peers and their handshakes, the admin port, and Node's own. */
const RESERVED_DESCRIPTORS = 256;
/** A process with very few descriptors still gives this share of them to clients. */
const CLIENT_FRACTION_MIN = 1 / 8;

/**
 * Between two full garbage collections the heap may grow by this part of what was alive, which is 10 MiB and more. That
 * must be more than the 32 MiB of young buffers that V8 lets gather: otherwise these alone bring full collections.
 */
const HEAP_GROWTH_PERCENT = 400;

/**
 * Makes full garbage collections rare (docs/why/speed.md, "Full garbage collections are rare"). V8 sets their pace by
 * the heap, which is small, but also counts the buffers of requests and messages. The flag holds for the whole process,
 * so this is only for one that runs nothing but a node.
 */
export function collectGarbageRarely(): void {
  setFlagsFromString(`--heap-growing-percent=${HEAP_GROWTH_PERCENT}`);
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

/** A node opens so many files and links before it has a client. */
const OPEN_FILES_MIN = 64;

/** @throws TOO_MANY_OPEN_FILES if a node would run out of file descriptors before it serves */
export function requireOpenFiles(openFilesMax: number): void {
  if (openFilesMax >= OPEN_FILES_MIN) return;
  const message = `this process may open ${openFilesMax} files, but a node needs at least ${OPEN_FILES_MIN}`;
  throw new RaftkvError('TOO_MANY_OPEN_FILES', message, DESCRIPTORS_REMEDY);
}

/**
 * The number of clients that this process can accept. Each takes a file descriptor, and a node without descriptors
 * cannot write its log. So the files, the peers and the admin port come first.
 */
export function clientConnectionsMax(config: Config, openFilesMax: number): number {
  const available = Math.max(
    openFilesMax - reservedDescriptors(config),
    Math.floor(openFilesMax * CLIENT_FRACTION_MIN),
  );
  return Math.min(config.limits.connectionsMax, available);
}

function reservedDescriptors({ tls, nodes }: Config): number {
  const encryptsClients = tls !== undefined && tls.clients !== 'plain';
  const ports = nodes.some(({ httpPort }) => httpPort !== undefined) ? 2 : 1;
  return RESERVED_DESCRIPTORS + (encryptsClients ? ports * HANDSHAKES_UNFINISHED_MAX : 0);
}

/**
 * How many files this process may open; Infinity if that is unknown or unlimited. Node has raised the soft limit to the
 * hard one when it started, and a shell inherits it.
 */
export function readOpenFilesMax({ openFilesLimitSource: openFilesBy }: Platform = thisPlatform): number {
  try {
    const soft =
      openFilesBy === 'proc'
        ? /^Max open files\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]
        : /^\d+/.exec(execFileSync('/bin/sh', ['-c', 'ulimit -n'], { encoding: 'utf8' }))?.[0];
    return soft === undefined ? Number.POSITIVE_INFINITY : Number(soft);
  } catch {
    // The system does not tell: nothing to compare with.
    return Number.POSITIVE_INFINITY;
  }
}
