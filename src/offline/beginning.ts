import { join } from 'node:path';
import type { Clock } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import { silentLogger } from '../base/logger.ts';
import { COUNT_MAX } from '../base/uint64.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import {
  configurationOf,
  DIRECTORY_UNKNOWN,
  encodeConfiguration,
  simple,
  withDetail,
} from '../raft/state/configuration.ts';
import { NO_DIGEST } from '../raft/state/entry.ts';
import { type ClusterId, type Configuration, NO_NODE, type NodeId } from '../raft/state/types.ts';
import { encodeHardState } from '../replica/log/hard-state.ts';
import { newClusterId, newDirectoryId } from '../replica/membership/new-ids.ts';
import type { InitialMember } from '../replica/parts.ts';
import type { Disk } from '../storage/disk/disk.ts';
import { openMeta, SNAPSHOTS_FOLDER, WAL_FOLDER } from '../storage/meta.ts';
import { snapshotName } from '../storage/snapshots/files.ts';
import { writeSnapshotFile } from '../storage/snapshots/writer.ts';
import { openWal } from '../storage/wal/wal.ts';
import { chooseCasStart } from './cas-counter.ts';

/**
 * Makes the data directory of the node with which a new history begins (docs/why/members.md, "A restore fills one
 * node"): by a restore, or by a recovery.
 */

export interface InitialState {
  /** The last entry in the state that the new history begins with. */
  readonly index: number;
  readonly term: number;
  /** The term to begin with; a vote in it has not been given. At least `term`. */
  readonly currentTerm: number;
  /** Its sessions are dropped: each was of a process of the old history. */
  readonly state: StateMachine;
}

export interface BeginningNode {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Uniform in [0, 1). */
  readonly random: () => number;
  /** To fill a directory, it must be empty. */
  readonly directory: string;
  readonly clusterName: string;
  readonly nodeId: NodeId;
  /** All nodes that the cluster is to have, this one among them. */
  readonly members: readonly InitialMember[];
  readonly walSegmentBytes: number;
}

/** The size of one slice of the state. It bounds the memory; nothing else waits for a slice. */
const SLICE_BYTES = 256 * 1024;

export interface NewHistory {
  readonly clusterId: ClusterId;
  /** What the operator should know about the new cluster's CAS values, as a line of text. Usually empty. */
  readonly warning: string;
}

const COUNTER_AHEAD_WARNING =
  "Warning: the data's CAS values are ahead of this machine's clock. Either this clock is slow, or the clock of an " +
  'earlier restore was fast. New CAS values and fencing tokens exceed those of the cluster that the data came from, ' +
  'but may repeat those of another restore.\n';

/**
 * Fills the data directory, which is valid once this has returned.
 * @throws RaftkvError BACKUP_INVALID if a counter in the state is about to overflow; CLOCK_WRONG. Nothing was written.
 */
export async function beginHistory(initial: InitialState, node: BeginningNode): Promise<NewHistory> {
  const { index, currentTerm, state } = initial;
  const { nodeId, members, random, clock } = node;
  checkCounterHeadroom({ index, currentTerm, casCounter: state.casCounter, totalItems: state.totalItems });
  const { casCounter, isAheadOfClock } = chooseCasStart(state.casCounter, clock.wallMs());
  state.beginHistory(casCounter);
  const directoryId = newDirectoryId(random);
  const configuration = initialConfiguration(nodeId, directoryId, members, random);
  await buildNode(node, initial, configuration, directoryId);
  return { clusterId: configuration.clusterId, warning: isAheadOfClock ? COUNTER_AHEAD_WARNING : '' };
}

function checkCounterHeadroom(counters: Readonly<Record<string, number>>): void {
  for (const [name, value] of Object.entries(counters)) {
    // It grows with each write, and is exact only up to twice this: a
    // file that was made to harm could leave no room for the first.
    if (value <= COUNT_MAX) continue;
    throw new RaftkvError(
      'BACKUP_INVALID',
      `the ${name} is ${value}, which no cluster reaches by itself: the data was forged or damaged`,
      'Nothing was written. Use another backup, from a source that you trust.',
    );
  }
}

/**
 * The configuration with which one node begins a history of its own. It is the only voter. The other members start
 * empty: the leader brings them in, and promotes each once it has caught up.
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
  const singleVoter = configurationOf([nodeId], [self], newClusterId(random));
  return others.reduce(
    (configuration, { id, address: memberAddress }) =>
      withDetail(simple(configuration, [{ op: 'learner', id }]), {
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
 * Makes the data directory of a member out of a state:
 *
 *   snapshot with the state and who the members are ─▶ a log begun behind it, with the term ─▶ meta: a member
 */
export async function buildNode(
  node: Omit<BeginningNode, 'members'>,
  initial: InitialState,
  configuration: Configuration,
  directoryId: number,
): Promise<void> {
  const { disk, directory, clusterName, nodeId } = node;
  const { index, term, state } = initial;
  await disk.makeDirectory(directory);
  const newDirectoryId = () => directoryId;
  const meta = await openMeta({ disk, directory, clusterName, nodeId, newDirectoryId });
  const snapshots = join(directory, SNAPSHOTS_FOLDER);
  await disk.makeDirectory(snapshots);
  // The log of a new history names no entry of the old one.
  const logDigest = NO_DIGEST;
  const head = { index, term, logDigest, clusterName, configuration: encodeConfiguration(configuration, 0) };
  await writeSnapshotFile(disk, join(snapshots, snapshotName(index, term)), head, async (write) => {
    const iterator = state.beginSnapshot();
    for (let chunk = iterator.next(SLICE_BYTES); chunk !== null; chunk = iterator.next(SLICE_BYTES)) await write(chunk);
  });
  await createLog(node, initial);
  const { clusterId, voters } = configuration;
  await meta.persist({ logCreated: true, lifecycle: 'normal', clusterId, onlyVoter: voters.length === 1 });
}

async function createLog(node: Omit<BeginningNode, 'members'>, initial: InitialState): Promise<void> {
  const { disk, clock, random, directory, clusterName, walSegmentBytes } = node;
  const { index, term, currentTerm } = initial;
  let fail = (_error: unknown) => {};
  const failed = new Promise<never>((_resolve, reject) => {
    fail = reject;
  });
  // Heard below; a failure after that has been reported there already.
  failed.catch(() => {});
  const { wal } = await openWal({
    disk,
    clock,
    random,
    clusterName,
    directory: join(directory, WAL_FOLDER),
    mustExist: false,
    onDamage: null,
    onFatal: fail,
    onFull() {},
    logger: silentLogger,
    newSink: async () => ({ begin: { index, term }, onLogReset() {}, onEntry() {}, onHardState() {} }),
    limits: { walSegmentBytes },
  });
  const hardState = encodeHardState({ term: currentTerm, vote: NO_NODE, commitIndex: index });
  const written = new Promise<void>((done) => {
    wal.append({ reset: null, hardState, firstIndex: 0, entries: [], done });
  });
  await Promise.race([written, failed]);
  await wal.close();
}
