import type { SimNode } from './node.ts';
import type { Plan } from './plan.ts';
import type { World } from './world.ts';

/**
 * Checks disk usage: once a node has been idle for a while, its disk holds a snapshot, the log after it, and little
 * else.
 */

/**
 * WAL blocks are padded to 512-byte sectors, and few entries are so small that padding multiplies their size by more.
 */
const PADDING_FACTOR = 12;
/** How many election timeouts to wait for an unused snapshot to be released, or for a snapshot to be retried. */
const CLEANUP_TIMEOUTS = 25;
const CLEANUP_MS = 30_000;

export function checkDiskUsage(world: World, plan: Plan, nodes: readonly SimNode[]): void {
  const limitMs = world.nowMs + CLEANUP_TIMEOUTS * plan.timing.electionTimeoutMs + CLEANUP_MS;
  world.stabilize(limitMs, () => nodes.every((node) => describeExcess(plan, node) === ''));
  for (const node of nodes) {
    const what = describeExcess(plan, node);
    if (what !== '') world.fail('bounded disk usage', `node ${node.id} ${what}`);
  }
}

/** Describes what a node keeps on disk unnecessarily; empty if there is nothing. */
function describeExcess(plan: Plan, { disk, running }: SimNode): string {
  if (running === null) return '';
  const paths = disk.memory.paths().filter((path) => !path.includes('/damaged/'));
  const snapshots = paths.filter((path) => path.includes('/snapshots/') && !path.endsWith('.part'));
  if (snapshots.length > 1) return `keeps ${snapshots.join(', ')}`;
  const logBytes = disk.bytesOf((path) => paths.includes(path) && path.includes('/wal/'));
  const { snapshotBytes, commitIndex, snapshotIndex, firstLogIndex } = running.replica.status();
  const max = logBytesMax(plan, snapshotBytes);
  if (logBytes <= max) return '';
  const what = `committed to ${commitIndex}, snapshot to ${snapshotIndex}, log from ${firstLogIndex}`;
  return `has a log of ${logBytes} bytes, at most ${max} expected: ${what}`;
}

function logBytesMax({ limits }: Plan, snapshotBytes: number): number {
  const { walSegmentBytes = 0, walFillAheadBytes = 0, snapshotLogBytes, logTailBytes = 0 } = limits;
  const entries = Math.max(snapshotLogBytes, snapshotBytes) + logTailBytes;
  // The first retained segment, the active segment, and the preallocated spares.
  return entries * PADDING_FACTOR + 3 * walSegmentBytes + walFillAheadBytes;
}
