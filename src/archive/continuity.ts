import { crc32 } from 'node:zlib';
import { RaftkvError } from '../base/errors.ts';
import type { LogFrame } from '../server/admin/log-frames.ts';
import { readSnapshotHeader, SNAPSHOT_HEADER_BYTES } from '../storage/snapshots/format.ts';
import { advance, digestsConflict, type Position, splitEntries } from './entries.ts';
import { SourceError, type SourceNode, type Survey } from './source.ts';

/**
 * Checks that a cluster's log continues an archive. A cluster whose disks were rolled back keeps its id and reuses
 * indexes, so only the digests tell the two apart. An entry's digest covers all earlier entries.
 */

export type Comparison =
  | { readonly kind: 'same' }
  | { readonly kind: 'diverged'; readonly error: RaftkvError }
  | { readonly kind: 'unknown'; readonly reason: string };

/**
 * Determines whether the cluster's log contains the archived entry at `position`. One node that has it is enough.
 * @param position must have been read before the survey, or a growing archive would seem to be ahead of the cluster
 */
export async function compareWithCluster({ nodes }: Survey, position: Position): Promise<Comparison> {
  const { index } = position;
  const lastIndex = Math.max(...nodes.map(({ lastLogIndex }) => lastLogIndex));
  if (lastIndex < index && nodes.some(({ isLeader }) => isLeader)) {
    const problem = `it ends at entry ${lastIndex}, but the archive reaches entry ${index}`;
    return { kind: 'diverged', error: divergedError(problem) };
  }
  let result: Comparison = { kind: 'unknown', reason: `no node has entry ${index} in its log` };
  for (const node of nodes) {
    if (node.firstLogIndex > index + 1 || node.appliedIndex < index) continue;
    const comparison = await compareWithNode(node, position);
    if (comparison.kind === 'same') return comparison;
    if (result.kind !== 'diverged') result = comparison;
  }
  return result;
}

async function compareWithNode(node: SourceNode, position: Position): Promise<Comparison> {
  const stream = new AbortController();
  try {
    for await (const { entries } of node.streamLog(overlapIndex(node, position), stream.signal)) {
      if (entries.length === 0) break;
      const end = advance(position, skipOverlap(node, position, entries), 0);
      return typeof end === 'string' ? { kind: 'diverged', error: divergedError(end) } : { kind: 'same' };
    }
    return await compareWithSnapshot(node, position, stream.signal);
  } catch (error) {
    if (error instanceof SourceError) return { kind: 'unknown', reason: `node ${node.id}: ${error.message}` };
    if (error instanceof RaftkvError && error.code === 'DIVERGED') return { kind: 'diverged', error };
    throw error;
  } finally {
    stream.abort();
  }
}

/** An idle node may have compacted its whole log. The header of its snapshot then has the last entry's digest. */
async function compareWithSnapshot(node: SourceNode, position: Position, signal: AbortSignal): Promise<Comparison> {
  let head = Buffer.alloc(0);
  for await (const chunk of node.downloadSnapshot('stored', signal)) {
    head = Buffer.concat([head, chunk]);
    if (head.length >= SNAPSHOT_HEADER_BYTES) break;
  }
  const header = readSnapshotHeader(head);
  if (header?.index !== position.index) return { kind: 'unknown', reason: `node ${node.id} has no entry to compare` };
  requireSameDigest(header.logDigest, position);
  return { kind: 'same' };
}

function requireSameDigest(found: number, { index, digest }: Position): void {
  if (digestsConflict(found, digest)) throw divergedError(`entry ${index} differs from the archived one`);
}

/**
 * Streams the entries after `position`. It first compares the entry at `position`, because an idle cluster sends no
 * later entry that would reveal a difference.
 * @throws RaftkvError DIVERGED; SourceError
 */
export async function* streamAfter(
  node: SourceNode,
  position: Position,
  signal: AbortSignal,
): AsyncGenerator<LogFrame> {
  let isCompared = false;
  for await (const frame of node.streamLog(overlapIndex(node, position), signal)) {
    yield isCompared ? frame : { ...frame, entries: skipOverlap(node, position, frame.entries) };
    isCompared ||= frame.entries.length > 0;
  }
}

/** The index to stream from: that of the last archived entry, unless the node has compacted it. */
function overlapIndex({ firstLogIndex }: SourceNode, { index }: Position): number {
  return firstLogIndex <= index ? index : index + 1;
}

/** Removes the last archived entry from the start of a stream. @throws RaftkvError DIVERGED if it differs */
function skipOverlap(node: SourceNode, position: Position, entries: Buffer): Buffer {
  const [first] = splitEntries(entries);
  if (first === undefined || overlapIndex(node, position) > position.index) return entries;
  requireSameDigest(crc32(first), position);
  return entries.subarray(first.length);
}

export function divergedError(problem: string): RaftkvError {
  return new RaftkvError(
    'DIVERGED',
    `the cluster's log does not continue the archive: ${problem}`,
    "If the nodes' disks were rolled back, the archive has writes that the cluster has lost. Restore from it, or " +
      "append `.old` to its folder's name so that the archiver starts a new one. Otherwise run `raftkv check`.",
  );
}
