import { join } from 'node:path';
import { createDeferred } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import { silentLogger } from '../base/logger.ts';
import { COUNTER_VALUE_MAX } from '../base/uint64.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import {
  createVoterConfiguration,
  DIRECTORY_UNKNOWN,
  encodeConfiguration,
  simpleChange,
  withMemberDetail,
} from '../raft/state/configuration.ts';
import { NO_DIGEST } from '../raft/state/entry.ts';
import { type ClusterId, type Configuration, NO_NODE, type NodeId } from '../raft/state/types.ts';
import type { InitialMember } from '../replica/context.ts';
import { encodeHardState } from '../replica/log/hard-state.ts';
import { newClusterId, newDirectoryId } from '../replica/membership/new-ids.ts';
import type { Disk } from '../storage/disk/disk.ts';
import { openMeta, SNAPSHOTS_DIRECTORY, WAL_DIRECTORY } from '../storage/meta.ts';
import { snapshotName } from '../storage/snapshots/names.ts';
import { writeSnapshotFile } from '../storage/snapshots/writer.ts';
import { openWal } from '../storage/wal/wal.ts';
import { chooseInitialCasCounter } from './cas-counter.ts';

/**
 * Builds the data directory of the first node of a new cluster, from a restored backup or recovered data
 * (docs/internals/design/membership.md, "A restore seeds one node").
 */

export interface InitialState {
  /** The index and term of the last entry applied to `state`. */
  readonly index: number;
  readonly term: number;
  /** The term in which the new cluster starts. At least `term`, and no vote has been cast in it. */
  readonly currentTerm: number;
  /** The initial state. Its sessions are discarded, because they belong to processes of the old cluster. */
  readonly state: StateMachine;
}

export interface BootstrapTarget {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Uniform in [0, 1). */
  readonly random: () => number;
  /** The data directory to populate. It must be empty. */
  readonly directory: string;
  readonly clusterName: string;
  readonly nodeId: NodeId;
  /** All intended members of the new cluster, including this node. */
  readonly members: readonly InitialMember[];
  readonly walSegmentBytes: number;
}

/** How much state is serialized at a time. This only bounds memory, as no requests are being served. */
const SNAPSHOT_CHUNK_BYTES = 256 * 1024;

export interface BootstrapResult {
  readonly clusterId: ClusterId;
  /** A warning for the operator about the new cluster's CAS values. Usually empty. */
  readonly warning: string;
}

const CAS_AHEAD_OF_CLOCK_WARNING =
  "Warning: the data's CAS values are ahead of this machine's clock. Either this clock is slow, or the clock of an " +
  'earlier restore was fast. New CAS values and fencing tokens exceed those of the cluster that the data came from, ' +
  'but may repeat those of another restore.\n';

/**
 * Populates the data directory as the first node of a cluster with a new id. It is valid once the promise resolves.
 * @param serves whether the node may serve before a majority of `node.members` has joined it
 * @throws RaftkvError BACKUP_INVALID if a counter is close to overflowing, or CLOCK_WRONG, before writing anything
 */
export async function bootstrapCluster(
  initial: InitialState,
  node: BootstrapTarget,
  serves: 'alone' | 'withMajority' = 'alone',
): Promise<BootstrapResult> {
  const { index, currentTerm, state } = initial;
  const { nodeId, members, random, clock } = node;
  checkCounterHeadroom({ index, currentTerm, casCounter: state.casCounter, totalItems: state.totalItems });
  const { casCounter, isAheadOfClock } = chooseInitialCasCounter(state.casCounter, clock.wallMs());
  state.resetForNewCluster(casCounter);
  const directoryId = newDirectoryId(random);
  const configuration = initialConfiguration(nodeId, directoryId, members, random);
  const lifecycle = serves === 'withMajority' && members.length > 1 ? 'recovering' : 'normal';
  await buildDataDirectory(node, initial, configuration, directoryId, lifecycle);
  return { clusterId: configuration.clusterId, warning: isAheadOfClock ? CAS_AHEAD_OF_CLOCK_WARNING : '' };
}

function checkCounterHeadroom(counters: Readonly<Record<string, number>>): void {
  for (const [name, value] of Object.entries(counters)) {
    // Counters grow with every write and are exact only up to twice COUNTER_VALUE_MAX. A maliciously crafted file could
    // otherwise make the very first write overflow.
    if (value <= COUNTER_VALUE_MAX) continue;
    throw new RaftkvError(
      'BACKUP_INVALID',
      `the ${name} is ${value}, which no cluster reaches in normal operation: the data is forged or corrupt`,
      'Nothing was written. Use another backup, from a source that you trust.',
    );
  }
}

/**
 * Builds the new cluster's first configuration, with this node as the only voter. The other members start as empty
 * learners, and the leader promotes each one once it has caught up.
 */
function initialConfiguration(
  nodeId: NodeId,
  directoryId: number,
  members: readonly InitialMember[],
  random: () => number,
): Configuration {
  const others = members.filter(({ id }) => id !== nodeId);
  const address = members.find(({ id }) => id === nodeId)?.address ?? null;
  const self = { id: nodeId, address, directoryId, joins: false, replaces: NO_NODE };
  const singleVoter = createVoterConfiguration([nodeId], [self], newClusterId(random));
  return others.reduce(
    (configuration, { id, address: memberAddress }) =>
      withMemberDetail(simpleChange(configuration, [{ op: 'learner', id }]), {
        id,
        address: memberAddress,
        directoryId: DIRECTORY_UNKNOWN,
        joins: true,
        replaces: NO_NODE,
      }),
    singleVoter,
  );
}

/**
 * Builds a member's data directory from a state machine, in this order:
 *
 *   snapshot (state and configuration) ─▶ empty log after it, with the current term ─▶ meta, marked as a member
 */
export async function buildDataDirectory(
  node: Omit<BootstrapTarget, 'members'>,
  initial: InitialState,
  configuration: Configuration,
  directoryId: number,
  lifecycle: 'normal' | 'recovering' = 'normal',
): Promise<void> {
  const { disk, directory, clusterName, nodeId } = node;
  const { index, term, state } = initial;
  await disk.makeDirectory(directory);
  const newDirectoryId = () => directoryId;
  const meta = await openMeta({ disk, directory, clusterName, nodeId, newDirectoryId });
  const snapshots = join(directory, SNAPSHOTS_DIRECTORY);
  await disk.makeDirectory(snapshots);
  // The new cluster's log digests do not continue from the old cluster's entries.
  const logDigest = NO_DIGEST;
  const head = { index, term, logDigest, clusterName, configuration: encodeConfiguration(configuration, 0) };
  await writeSnapshotFile(disk, join(snapshots, snapshotName(index, term)), head, (write) => writeState(state, write));
  await createLog(node, initial);
  const { clusterId, voters } = configuration;
  await meta.persist({ logCreated: true, lifecycle, clusterId, onlyVoter: voters.length === 1 });
}

async function createLog(node: Omit<BootstrapTarget, 'members'>, initial: InitialState): Promise<void> {
  const { disk, clock, random, directory, clusterName, walSegmentBytes } = node;
  const { index, term, currentTerm } = initial;
  const written = createDeferred();
  const { wal } = await openWal({
    disk,
    clock,
    random,
    clusterName,
    directory: join(directory, WAL_DIRECTORY),
    mustExist: false,
    onDamage: null,
    onFatal: written.reject,
    onFull() {},
    logger: silentLogger,
    newSink: async () => ({ snapshotBase: { index, term }, onLogReset() {}, onEntry() {}, onHardState() {} }),
    limits: { walSegmentBytes },
  });
  const hardState = encodeHardState({ term: currentTerm, vote: NO_NODE, commitIndex: index });
  wal.append({ reset: null, hardState, firstIndex: 0, entries: [], done: written.resolve });
  await written.promise;
  await wal.close();
}

export async function writeState(state: StateMachine, write: (chunk: Buffer) => Promise<void>): Promise<void> {
  const iterator = state.beginSnapshot();
  for (let chunk = iterator.next(SNAPSHOT_CHUNK_BYTES); chunk !== null; chunk = iterator.next(SNAPSHOT_CHUNK_BYTES))
    await write(chunk);
}
