import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import { LongWork } from '../../base/long-work.ts';
import { describeVersion } from '../../base/package.ts';
import { FIRST_LEVEL } from '../../base/versions.ts';
import { StateMachine } from '../../kv/state-machine.ts';
import { Raft } from '../../raft/raft.ts';
import { EMPTY_CONFIGURATION, isMember } from '../../raft/state/configuration.ts';
import { NO_DIGEST } from '../../raft/state/entry.ts';
import type { ClusterId } from '../../raft/state/types.ts';
import type { Disk } from '../../storage/disk/disk.ts';
import { type Meta, openMeta, SNAPSHOTS_DIRECTORY, WAL_DIRECTORY } from '../../storage/meta.ts';
import { openSnapshots } from '../../storage/snapshots/files.ts';
import type { Snapshots } from '../../storage/snapshots/types.ts';
import type { Wal } from '../../storage/wal/types.ts';
import { openWal, type WalLimits } from '../../storage/wal/wal.ts';
import type { Transport } from '../../transport/types.ts';
import { DEFAULT_LIMITS, type LimitOptions, type ReplicaLimits } from '../limits.ts';
import { LogRecovery, type Recovered, type RecoveryBase } from '../log/recovery.ts';
import { newDirectoryId, newIncarnation } from '../membership/new-ids.ts';
import { ReplicaMetrics } from '../metrics.ts';
import { DIVERGED_REMEDY } from '../operators/state-check.ts';
import type { MutableContext, Parts, ReplicaTiming } from '../parts.ts';
import { StateLoader } from '../snapshots/state-loader.ts';
import { NodeReplica } from './node-replica.ts';

export interface OpenReplicaOptions extends Omit<Parts, CreatedOnOpen | 'timing' | 'limits'> {
  readonly clusterName: string;
  /** The node's own data directory. The caller has made sure that no other process uses it. */
  readonly directory: string;
  readonly disk: Disk;
  /** `tickMs` is given only if time is simulated. */
  readonly timing: Omit<ReplicaTiming, 'tickMs'> & Partial<ReplicaTiming>;
  readonly limits: LimitOptions & Partial<WalLimits>;
  /** Called when the data directory is open, because the handshake of a link names both arguments. */
  readonly createTransport: (incarnation: number, clusterId: ClusterId) => Transport;
}

/** The parts that `openReplica` makes itself. */
type CreatedOnOpen =
  | 'incarnation'
  | 'longWork'
  | 'meta'
  | 'wal'
  | 'snapshots'
  | 'transport'
  | 'stateMachine'
  | 'metrics';

/** Fine enough for an election within tens of milliseconds, coarse enough to cost nothing. */
const TICK_MS = 10;

export interface OpenedReplica {
  readonly replica: NodeReplica;
  readonly metrics: ReplicaMetrics;
  /** See `NodeReplica.close`. */
  close(): Promise<void>;
}

/**
 * Brings a replica up from its data directory: who it is, its newest snapshot, what its log holds, then its links. The
 * program and the simulator start their nodes through here, on their own disk, clock and transport.
 *
 *   meta ─▶ newest snapshot that verifies ─▶ log after it ──▶ replica ─▶ links
 *     ▲                                           │ damaged, or does not reach back to the snapshot
 *     └── "recovering", durable, before ◀─────────┴── damaged files are moved aside; the good prefix stays
 *
 * @throws RaftkvError DIVERGED if the node took itself out of service; as `openMeta`, `openSnapshots`, `openWal` and
 * `Transport.start` do; what was opened is closed again.
 */
export async function openReplica(options: OpenReplicaOptions): Promise<OpenedReplica> {
  const { clock, random } = options;
  const limits = { ...DEFAULT_LIMITS, ...options.limits };
  let replica: NodeReplica | null = null;
  const { meta, snapshots, wal, recovery } = await openDataDirectory(options, limits, () => replica);
  try {
    const recovered = recovery.finish();
    // Only now, because a start that refuses the log promises that it has changed nothing.
    if (!meta.logCreated || meta.writer !== describeVersion()) await meta.persist({ logCreated: true });
    warnAboutNonMembers(options, recovered);
    const incarnation = newIncarnation(random);
    const transport = options.createTransport(incarnation, meta.clusterId);
    const metrics = new ReplicaMetrics(clock, wal.writeTimes);
    const { stateMachine } = recovered;
    const timing = { tickMs: TICK_MS, ...options.timing };
    const longWork = new LongWork(clock, limits.longWorkMs, () => replica?.isWriting() === true);
    const created = { incarnation, longWork, meta, wal, snapshots, transport, stateMachine, metrics };
    const parts: MutableContext = { ...options, timing, limits, ...created };
    const opened = new NodeReplica(parts, createCore(parts, recovered), recovered.bytesAfterBase);
    replica = opened;
    await opened.start(recovered);
    return { replica: opened, metrics, close: () => opened.close() };
  } catch (error) {
    await (replica ?? wal).close();
    throw error;
  }
}

/**
 * Opens the metadata, the snapshots and the log, and replays the log.
 * @param replica returns the replica that uses the log, or null until it exists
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
    // To lose a snapshot breaks no promise: it only repeats committed entries.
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
      new LogRecovery(await loadBase(options, meta, snapshots), limits.logCacheBytesMax, hasLostEntries),
    directory: join(directory, WAL_DIRECTORY),
    mustExist: meta.logCreated,
    writer: meta.writer,
    onDamage: isOnlyVoter ? null : (error) => revokeVotingEligibility(meta, random).then(() => quarantine(error)),
    onFatal(error) {
      onFatal(error);
      replica()?.logFailed();
    },
    onFull: (full) => replica()?.diskFull(full),
    // At the first level, every node may go back to an older program, which reads only version 1.
    version: () => ((replica()?.stateMachine.level ?? FIRST_LEVEL) > FIRST_LEVEL ? 2 : 1),
    limits,
  });
  return { meta, snapshots, wal, recovery };
}

/** The core as the data directory has it. */
function createCore(
  { nodeId, meta, snapshots, timing, limits, random }: Parts,
  { configurations, log, hardState }: Recovered,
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

/** The newest snapshot that verifies, loaded; or nothing. */
async function loadBase(options: OpenReplicaOptions, meta: Meta, snapshots: Snapshots): Promise<RecoveryBase> {
  const { logger, clock } = options;
  for (let info = snapshots.newest; info !== null; info = snapshots.newest) {
    const startedMs = clock.monotonicMs();
    const loader = new StateLoader(meta.clusterId);
    // If it is damaged, it was moved aside, and the one before it is the newest now.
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

function warnAboutNonMembers({ initial, nodeId, logger }: OpenReplicaOptions, { configurations }: Recovered): void {
  const configuration = configurations.at(-1)?.configuration;
  if (configuration === undefined || !isMember(configuration, nodeId)) return;
  const nonMembers = initial.nodes.map(({ id }) => id).filter((id) => !isMember(configuration, id));
  if (nonMembers.length === 0) return;
  logger.warn(
    { nodes: nonMembers },
    'the configuration file lists nodes that are not members of the cluster; `raftkv member add` adds one',
  );
}

/**
 * No other node could restore what a node without others lost, so it refuses to start on damage and changes nothing.
 * Who its others are, the configuration file says only if the node itself has not recorded it, or can't read that any
 * more.
 */
function isOnlyNode({ initial }: OpenReplicaOptions): boolean {
  return initial.kind === 'bootstrap' && initial.nodes.length === 1;
}

/**
 * The directory has lost promises. It gets a new id, also if it is recovering already: the cluster may have given it
 * rights for the log that it had.
 */
function revokeVotingEligibility(meta: Meta, random: () => number): Promise<void> {
  return meta.persist({ lifecycle: 'recovering', directoryId: newDirectoryId(random) });
}

async function quarantineDirectoryFor(
  error: RaftkvError,
  { directory, clock, logger }: OpenReplicaOptions,
): Promise<string> {
  const quarantineDirectory = join(directory, 'damaged', new Date(clock.wallMs()).toISOString().replaceAll(':', '-'));
  logger.error({ code: error.code, movedTo: quarantineDirectory }, `${error.message}; moving it aside`);
  return quarantineDirectory;
}
