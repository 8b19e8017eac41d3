// Replica startup: opens the data directory, restores the state from the snapshot and the WAL, and starts the
// transport.

import { join } from 'node:path';
import { BackgroundScheduler } from '../../base/background-scheduler.ts';
import { RaftkvError } from '../../base/errors.ts';
import { describeVersion } from '../../base/package.ts';
import { StateMachine } from '../../kv/state-machine.ts';
import { Raft } from '../../raft/raft.ts';
import { EMPTY_CONFIGURATION, isMember } from '../../raft/state/configuration.ts';
import { NO_DIGEST } from '../../raft/state/entry.ts';
import type { ClusterId } from '../../raft/state/types.ts';
import { damagedFolderAt } from '../../storage/damaged.ts';
import type { Disk } from '../../storage/disk/disk.ts';
import { type Meta, openMeta, SNAPSHOTS_DIRECTORY, WAL_DIRECTORY } from '../../storage/meta.ts';
import { openSnapshots } from '../../storage/snapshots/files.ts';
import type { Snapshots } from '../../storage/snapshots/types.ts';
import type { Wal } from '../../storage/wal/types.ts';
import { openWal, type WalLimits } from '../../storage/wal/wal.ts';
import type { Transport } from '../../transport/types.ts';
import { DIVERGED_REMEDY } from '../admin/state-check.ts';
import type { MutableContext, ReplicaContext, ReplicaTiming } from '../context.ts';
import { DEFAULT_LIMITS, type LimitOptions, type ReplicaLimits } from '../limits.ts';
import { LogRecovery, type RecoveredState, type RecoveryBase } from '../log/recovery.ts';
import { newDirectoryId, newIncarnation } from '../membership/new-ids.ts';
import { ReplicaMetrics } from '../metrics.ts';
import { StateLoader } from '../snapshots/state-loader.ts';
import { NodeReplica } from './node-replica.ts';

export interface OpenReplicaOptions extends Omit<ReplicaContext, FieldsCreatedOnOpen | 'timing' | 'limits'> {
  readonly clusterName: string;
  /** The node's data directory. The caller must ensure that no other process is using it. */
  readonly directory: string;
  readonly disk: Disk;
  /** Timeouts and intervals. Only simulations override `tickMs`. */
  readonly timing: Omit<ReplicaTiming, 'tickMs'> & Partial<ReplicaTiming>;
  readonly limits: LimitOptions & Partial<WalLimits>;
  /** Called after the data directory has been opened, because the peer handshake needs both arguments. */
  readonly createTransport: (incarnation: number, clusterId: ClusterId) => Transport;
}

/** The context fields that `openReplica` creates itself instead of taking them as options. */
type FieldsCreatedOnOpen =
  | 'incarnation'
  | 'scheduler'
  | 'meta'
  | 'wal'
  | 'snapshots'
  | 'transport'
  | 'stateMachine'
  | 'metrics';

/**
 * Duration of a Raft tick: short enough for elections within tens of milliseconds, long enough for negligible overhead.
 */
const TICK_MS = 10;

export interface OpenedReplica {
  readonly replica: NodeReplica;
  readonly metrics: ReplicaMetrics;
  /** See `NodeReplica.close`. */
  close(): Promise<void>;
}

/**
 * Starts a replica from its data directory. Both the server and the simulator use this function, each with its own
 * disk, clock and transport.
 *
 *   metadata ─▶ newest valid snapshot ─▶ replay the WAL ─▶ replica ─▶ peer connections
 *
 * If the WAL is corrupt or leaves a gap after the snapshot, the node first durably marks itself as `recovering`, then
 * moves the corrupt files aside and keeps the valid prefix.
 *
 * @throws RaftkvError DIVERGED if the node previously took itself out of service, and the errors of `openMeta`,
 * `openSnapshots`, `openWal` and `Transport.start`. On failure, everything opened so far is closed.
 */
export async function openReplica(options: OpenReplicaOptions): Promise<OpenedReplica> {
  const { clock, random } = options;
  const limits = { ...DEFAULT_LIMITS, ...options.limits };
  let replica: NodeReplica | null = null;
  const { meta, snapshots, wal, recovery } = await openDataDirectory(options, limits, () => replica);
  try {
    const recovered = recovery.finish();
    // Update the metadata only after recovery has succeeded: a startup that rejects the log must leave the files
    // unchanged.
    if (!meta.logCreated || meta.writer !== describeVersion()) await meta.persist({ logCreated: true });
    warnAboutNonMembers(options, recovered);
    const incarnation = newIncarnation(random);
    const transport = options.createTransport(incarnation, meta.clusterId);
    const metrics = new ReplicaMetrics(clock, wal.writeTimes);
    const { stateMachine } = recovered;
    const timing = { tickMs: TICK_MS, ...options.timing };
    const scheduler = new BackgroundScheduler(clock, limits.longWorkMs, () => replica?.isWriting() === true);
    const created = { incarnation, scheduler, meta, wal, snapshots, transport, stateMachine, metrics };
    const context: MutableContext = { ...options, timing, limits, ...created };
    const opened = new NodeReplica(context, createCore(context, recovered), recovered.bytesAfterBase);
    replica = opened;
    await opened.start(recovered);
    return { replica: opened, metrics, close: () => opened.close() };
  } catch (error) {
    await (replica ?? wal).close();
    throw error;
  }
}

/**
 * Opens the metadata, the snapshots and the WAL, and replays the WAL.
 *
 * @param replica returns the replica that uses the WAL, or null until it has been created
 */
async function openDataDirectory(
  options: OpenReplicaOptions,
  limits: ReplicaLimits & Partial<WalLimits>,
  replica: () => NodeReplica | null,
): Promise<{ meta: Meta; snapshots: Snapshots; wal: Wal; recovery: LogRecovery }> {
  const { disk, clock, random, logger, directory, clusterName, nodeId, onFatal } = options;
  const quarantine = (error: RaftkvError) => quarantineDirectoryFor(error, options);
  const meta = await openMeta({
    disk,
    directory,
    clusterName,
    nodeId,
    onDamage: isOnlyNode(options) ? null : quarantine,
    newDirectoryId: () => newDirectoryId(random),
  });
  if (meta.divergence !== '') throw new RaftkvError('DIVERGED', meta.divergence, DIVERGED_REMEDY);
  const isOnlyVoter = meta.onlyVoter ?? isOnlyNode(options);
  const snapshots = await openSnapshots({
    disk,
    clusterName,
    logger,
    directory: join(directory, SNAPSHOTS_DIRECTORY),
    // Losing a snapshot does not affect voting eligibility, because a snapshot only duplicates committed entries.
    onDamage: isOnlyVoter ? null : quarantine,
  });
  const hasLostEntries = () => meta.lifecycle === 'recovering';
  const { wal, sink: recovery } = await openWal({
    disk,
    clock,
    clusterName,
    random,
    logger,
    newSink: async () =>
      new LogRecovery(await loadRecoveryBase(options, meta, snapshots), limits.logCacheBytesMax, hasLostEntries),
    directory: join(directory, WAL_DIRECTORY),
    mustExist: meta.logCreated,
    writer: meta.writer,
    onDamage: isOnlyVoter ? null : (error) => revokeVotingEligibility(meta, random).then(() => quarantine(error)),
    onFatal(error) {
      onFatal(error);
      replica()?.onWalFailed();
    },
    onFull: (full) => replica()?.setDiskFull(full),
    limits,
  });
  return { meta, snapshots, wal, recovery };
}

/** Creates the Raft core from the recovered state. */
function createCore(
  { nodeId, meta, snapshots, timing, limits, random }: ReplicaContext,
  { configurations, log, hardState }: RecoveredState,
): Raft {
  const ticksIn = (ms: number) => Math.max(1, Math.round(ms / timing.tickMs));
  return new Raft({
    id: nodeId,
    lifecycle: meta.lifecycle,
    directoryId: meta.directoryId,
    snapshot: snapshots.newest,
    configurations,
    log,
    hardState,
    electionTimeoutTicks: ticksIn(timing.electionTimeoutMs),
    heartbeatIntervalTicks: ticksIn(timing.heartbeatIntervalMs),
    appendBytesMax: limits.appendBytesMax,
    flow: limits.flow,
    random,
  });
}

/** Loads the newest valid snapshot, or returns an empty state if there is none. */
async function loadRecoveryBase(options: OpenReplicaOptions, meta: Meta, snapshots: Snapshots): Promise<RecoveryBase> {
  const { logger, clock } = options;
  for (let info = snapshots.newest; info !== null; info = snapshots.newest) {
    const startedMs = clock.monotonicMs();
    const loader = new StateLoader(meta.clusterId);
    // A corrupt snapshot has been moved aside, so the next iteration tries the previous snapshot.
    if (!(await tryLoadSnapshot(snapshots, loader))) continue;
    const { index, term, byteLength, logDigest } = info;
    const { configuration, stateMachine } = loader.loaded;
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    logger.info({ index, items: stateMachine.items, bytes: byteLength, tookMs }, 'loaded a snapshot');
    return { index, term, logDigest, configuration, stateMachine };
  }
  const configuration = meta.first ?? EMPTY_CONFIGURATION;
  return { index: 0, term: 0, logDigest: NO_DIGEST, configuration, stateMachine: new StateMachine() };
}

async function tryLoadSnapshot(snapshots: Snapshots, loader: StateLoader): Promise<boolean> {
  const attempted = snapshots.newest;
  try {
    await snapshots.load(loader);
    return true;
  } catch (error) {
    const wasQuarantined =
      error instanceof RaftkvError && error.code === 'SNAPSHOT_DAMAGED' && snapshots.newest !== attempted;
    if (!wasQuarantined) throw error;
    return false;
  }
}

function warnAboutNonMembers(
  { initial, nodeId, logger }: OpenReplicaOptions,
  { configurations }: RecoveredState,
): void {
  const configuration = configurations.at(-1)?.configuration;
  if (configuration === undefined || !isMember(configuration, nodeId)) return;
  const nonMembers = initial.nodes.map(({ id }) => id).filter((id) => !isMember(configuration, id));
  if (nonMembers.length === 0) return;
  logger.warn(
    { nonMembers },
    `the configuration file lists nodes that are not members of the cluster; \`raftkv member add ${nonMembers[0]}\` adds the first`,
  );
}

/**
 * Whether the configuration file describes a single-node cluster. No peer could restore such a node's data, so on
 * corruption it fails to start and leaves its files unchanged. The configuration file is only a fallback for when
 * `meta.onlyVoter` is unset or unreadable.
 */
function isOnlyNode({ initial }: OpenReplicaOptions): boolean {
  return initial.kind === 'bootstrap' && initial.nodes.length === 1;
}

/**
 * Marks the data directory as having lost votes or acknowledged entries. It gets a new directory id even if it is
 * already recovering, because the cluster may have made the old id eligible to vote based on the log it had then.
 */
function revokeVotingEligibility(meta: Meta, random: () => number): Promise<void> {
  return meta.persist({ lifecycle: 'recovering', directoryId: newDirectoryId(random) });
}

async function quarantineDirectoryFor(
  error: RaftkvError,
  { directory, clock, logger }: OpenReplicaOptions,
): Promise<string> {
  const quarantineDirectory = damagedFolderAt(directory, clock.wallMs());
  const remedy = 'Keep the moved files until `raftkv status` shows this node as ready: they may be the last copy.';
  logger.error({ code: error.code, movedTo: quarantineDirectory, remedy }, `${error.message}; moving it aside`);
  return quarantineDirectory;
}
