import type { Clock } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import type { Logger } from '../base/logger.ts';
import { compareWithCluster, streamAfter } from './continuity.ts';
import { EMPTY_BASE } from './files.ts';
import { commitIndexOf, type Source, SourceError, type SourceNode, type Survey } from './source.ts';
import type { ArchiveWriter } from './writer.ts';

/** How often the nodes are surveyed while copying. A stalled node is abandoned after one to two intervals. */
const SURVEY_INTERVAL_MS = 1_000;

export interface CopierOptions {
  readonly source: Source;
  readonly writer: ArchiveWriter;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Ends the copying. */
  readonly signal: AbortSignal;
  /** Called after each frame is durable, and at least once a second on an idle stream. Calls do not overlap. */
  onFrame(node: SourceNode): void | Promise<void>;
  /** Called when entries had to be skipped because no node had them anymore. */
  onGap?(): void;
}

/**
 * Copies the cluster's log into a writer from one node at a time, and fails over when a node fails or falls behind.
 * Resolves when the signal is aborted or the cluster id has changed.
 * @throws RaftkvError PEER_UNREACHABLE once every node has failed in a row, or DIVERGED; errors from the writer
 */
export async function copyLog(options: CopierOptions): Promise<void> {
  const { source, writer, signal } = options;
  const failures = new Map<number, SourceError>();
  while (!signal.aborted) {
    const survey = await source.survey();
    if (isOtherCluster(survey, writer)) return;
    const { nodes, needsBase } = chooseNodes(survey.nodes, writer.position?.index ?? null);
    const node = nodes.find(({ id }) => !failures.has(id));
    if (node === undefined) throw await noSourceError(survey, failures, writer);
    const before = writer.position;
    try {
      if (needsBase) await startFromBase(node, options);
      else await streamFrom(node, options);
    } catch (error) {
      if (signal.aborted) return;
      if (writer.position !== before) failures.clear();
      failures.set(node.id, asSourceError(error));
      options.logger.info({ node: node.id, reason: failures.get(node.id)?.message }, 'trying another node');
    }
  }
}

function isOtherCluster({ clusterId }: Survey, { cluster }: ArchiveWriter): boolean {
  return clusterId !== '' && clusterId !== cluster.clusterId;
}

/** Rethrows errors that another node would not fix, such as those of the archive's disk. */
function asSourceError(error: unknown): SourceError {
  if (error instanceof SourceError) return error;
  if (error instanceof RaftkvError && (error.code === 'DIVERGED' || error.code === 'SNAPSHOT_DAMAGED'))
    return new SourceError(`${error.message}. ${error.remedy}`);
  throw error;
}

/** Returns the nodes that can continue the archive after `index`, best first. */
function chooseNodes(all: readonly SourceNode[], index: number | null) {
  if (index !== null) {
    const wanted = Math.min(index + 1, commitIndexOf({ nodes: all }));
    const nodes = all.filter(
      (node) => node.firstLogIndex <= index + 1 && node.appliedIndex >= wanted && node.lastLogIndex >= index,
    );
    // Prefer followers, because the leader limits the cluster's throughput.
    nodes.sort((a, b) => Number(a.isLeader) - Number(b.isLeader) || b.appliedIndex - a.appliedIndex);
    if (nodes.length > 0) return { nodes, needsBase: false };
  }
  // The oldest snapshot reaches back furthest. It is usable only if the node's log continues it.
  const nodes = all.filter(
    (node) =>
      node.firstLogIndex > (index ?? -1) + 1 && node.snapshotIndex + 1 >= node.firstLogIndex && node.appliedIndex > 0,
  );
  return { nodes: nodes.sort((a, b) => baseIndexOf(a) - baseIndexOf(b)), needsBase: true };
}

/** A node that still has the first entry can rebuild every state, even if it also has a snapshot. */
export function baseIndexOf({ firstLogIndex, snapshotIndex }: SourceNode): number {
  return firstLogIndex === 1 ? 0 : snapshotIndex;
}

async function startFromBase(node: SourceNode, { writer, logger, signal, onGap }: CopierOptions): Promise<void> {
  const previous = writer.position;
  if (baseIndexOf(node) === 0) return writer.startEmpty();
  const staged = await writer.stageBase(node.downloadSnapshot('stored', signal));
  await writer.addBase(staged).finally(() => staged.file.discard());
  const { index } = staged.base.position;
  logger.info({ node: node.id, index, bytes: staged.base.bytes }, 'archived a base snapshot');
  if (previous === null) return;
  const gap = { firstIndex: previous.index + 1, lastIndex: index };
  logger.warn(gap, 'the archive has a gap: the nodes compacted these entries before they were archived');
  onGap?.();
}

/** Resolves when the signal is aborted or the cluster id has changed. */
async function streamFrom(node: SourceNode, options: CopierOptions): Promise<void> {
  const { writer, logger } = options;
  const position = writer.position ?? EMPTY_BASE.position;
  const fromIndex = position.index + 1;
  const stream = new AbortController();
  const abort = () => stream.abort();
  options.signal.addEventListener('abort', abort);
  const stopWatching = watchProgress(node.id, options, (reason) => stream.abort(reason));
  let isConnected = false;
  try {
    options.signal.throwIfAborted();
    for await (const { entries, timeMs } of streamAfter(node, position, stream.signal)) {
      if (!isConnected) logger.info({ node: node.id, fromIndex }, `archiving the log from node ${node.id}`);
      isConnected = true;
      if (entries.length > 0) await writer.append(entries, timeMs);
      await options.onFrame(node);
      if (options.signal.aborted) return;
    }
    throw new SourceError('the node ended the log stream');
  } catch (error) {
    throw error instanceof SourceError && stream.signal.reason instanceof SourceError ? stream.signal.reason : error;
  } finally {
    stopWatching();
    options.signal.removeEventListener('abort', abort);
    abort();
  }
}

/**
 * Calls `abandon` if the node stops delivering what the cluster has committed. A partitioned follower keeps sending
 * heartbeats, so only a comparison with the other nodes reveals it.
 */
function watchProgress(nodeId: number, { source, writer, clock }: CopierOptions, abandon: (why: SourceError) => void) {
  let previous = { commitIndex: 0, archivedIndex: 0 };
  let isStopped = false;
  const check = async () => {
    const survey = await source.survey();
    if (isStopped) return;
    const archivedIndex = writer.position?.index ?? 0;
    const appliedIndex = survey.nodes.find(({ id }) => id === nodeId)?.appliedIndex ?? 0;
    const isStalled = archivedIndex === previous.archivedIndex || appliedIndex < previous.commitIndex;
    if (isOtherCluster(survey, writer)) return abandon(new SourceError('the cluster id has changed'));
    if (archivedIndex < previous.commitIndex && isStalled)
      return abandon(new SourceError('the node has fallen behind'));
    previous = { commitIndex: commitIndexOf(survey), archivedIndex };
    cancel = clock.after(SURVEY_INTERVAL_MS, check);
  };
  let cancel = clock.after(SURVEY_INTERVAL_MS, check);
  return () => {
    isStopped = true;
    cancel();
  };
}

async function noSourceError(survey: Survey, failures: ReadonlyMap<number, SourceError>, writer: ArchiveWriter) {
  const comparison = writer.position && (await compareWithCluster(survey, writer.position));
  if (comparison?.kind === 'diverged') return comparison.error;
  const index = writer.position?.index ?? 0;
  const lines = survey.nodes.map(({ id, appliedIndex }) => {
    const reason =
      failures.get(id)?.message ?? `it has applied entry ${appliedIndex}, and the archive is at entry ${index}`;
    return `  node ${id}: ${reason}`;
  });
  return unreachableSourceError([...lines, ...survey.failures]);
}

export function unreachableSourceError(lines: readonly string[]): RaftkvError {
  return new RaftkvError(
    'PEER_UNREACHABLE',
    `no node can send its log:\n${lines.join('\n')}`,
    'Check that the nodes are running, and that cluster.json matches theirs. Reading the log requires full admin access. ' +
      'Restart a running archiver after you change cluster.json, as when you enable TLS or passwords.',
  );
}
