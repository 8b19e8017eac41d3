import { sortedIds } from '../../base/format.ts';
import { isIneligible } from '../../raft/eligibility.ts';
import {
  DIRECTORY_UNKNOWN,
  decodeConfiguration,
  findMemberDetail,
  isJoint,
  isMember,
  isVoter,
} from '../../raft/state/configuration.ts';
import type { Core } from '../../raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { type Configuration, type Entry, NO_NODE } from '../../raft/state/types.ts';
import type { ClusterNode } from '../../scenario/cluster-node.ts';
import type { CoreCluster } from '../../scenario/core-cluster.ts';
import { describeDirectory, describePayload, nameDirectory } from '../../scenario/describe.ts';
import { describeSession, type Register } from '../../scenario/register.ts';
import type { DiskWrite } from '../../scenario/simulated-disk.ts';
import { describeNodeState, type Transcript } from '../../scenario/transcript.ts';
import { buildClientState, type ClientState } from './client-state.ts';
import { formatEntryRange, type LabeledMessage, labelMessage } from './messages.ts';

/** Converts the state of a simulated cluster into the data that the lesson board displays. */

/** What the board displays: one row per node and one column per log index. */
export interface BoardState {
  /** The first and last log indexes that have a column. */
  readonly from: number;
  readonly to: number;
  readonly committed: readonly CommittedEntry[];
  readonly client: ClientState | null;
  readonly nodes: readonly NodeRow[];
}

/** The first entry that any node committed at an index. */
interface CommittedEntry {
  /** The entry's term; -1 if nothing is committed at this index. */
  readonly term: number;
  /** Whether a different entry is now committed at this index. This can only happen when a line of code is deleted. */
  readonly isLost: boolean;
}

export interface NodeRow {
  readonly id: number;
  readonly role: 'down' | 'follower' | 'preCandidate' | 'candidate' | 'leader';
  readonly term: number;
  /** The node's term and vote, and any special status such as learner. */
  readonly details: string;
  /** The node's full state in transcript notation. */
  readonly state: string;
  readonly entryBoxes: readonly EntryBox[];
  readonly isStalled: boolean;
  /** What the node's leader knows about its log; null if no leader tracks it. */
  readonly progress: { readonly nextIndex: number; readonly matchIndex: number } | null;
  /** The node's voters, data directory and state machine, as far as they play a part in this run. */
  readonly facts: readonly string[];
  /** Says that the node's configuration lists another data directory for it; null if it does not. */
  readonly directoryMismatch: string | null;
  /** The nodes that a partition keeps this node's messages from reaching. */
  readonly unreachableIds: readonly number[];
  /** The contents of the snapshot on the node's disk, and the snapshot that it is fetching. */
  readonly snapshots: readonly string[];
  /** A summary of the node's pending disk writes; null if there are none. */
  readonly pendingWrites: string | null;
  /** Messages in flight to this node, oldest first. */
  readonly inbox: readonly LabeledMessage[];
  /** Copies of messages to this node that the network is holding back. */
  readonly duplicates: readonly LabeledMessage[];
  /** The node's pending client reads, and its latest read even if that has finished, oldest first. */
  readonly reads: readonly ClientRead[];
}

interface ClientRead {
  readonly status: 'pending' | 'served' | 'stale' | 'rejected';
  readonly label: string;
}

export interface EntryBox {
  /** The entry's term; -1 if the entry has been compacted into a snapshot. */
  readonly term: number;
  readonly payload: string;
  readonly isOnDisk: boolean;
  readonly isCommitted: boolean;
  /** Whether the state machine skipped the entry as a repeated request. */
  readonly isSkipped: boolean;
}

const COLUMNS_MIN = 6;
/** Enough for the lesson on Figure 7, and as many as fit on a phone. */
const COLUMNS_MAX = 15;
/** A running cluster scrolls its logs anyway, so it has fewer columns, which are wide enough for their payloads. */
const RUNNING_COLUMNS_MAX = 12;

export function buildBoardState(transcript: Transcript): BoardState {
  const { cluster, clock } = transcript;
  const nodes = [...cluster.nodes.values()];
  // One column past the longest log, where nextIndex points.
  const to = Math.max(COLUMNS_MIN, ...nodes.map(({ core, disk }) => (core?.log.lastIndex ?? disk.lastIndex) + 1));
  const from = Math.max(1, to - (clock.nowMs > 0 ? RUNNING_COLUMNS_MAX : COLUMNS_MAX) + 1);
  const topics = findTopics(transcript);
  const rows = nodes.map((node) => buildNodeRow(node, transcript, from, topics));
  const committed = Array.from({ length: to - from + 1 }, (_, i) => {
    const term = cluster.checks.committed[from + i - 1] ?? -1;
    const conflicts = (box?: EntryBox) => box?.isCommitted === true && box.term >= 0 && box.term !== term;
    return { term, isLost: rows.some(({ entryBoxes }) => conflicts(entryBoxes[i])) };
  });
  return { from, to, committed, client: buildClientState(transcript), nodes: rows };
}

function buildNodeRow(node: ClusterNode, transcript: Transcript, from: number, topics: Topics): NodeRow {
  const { cluster, stalled, duplicatedMessages } = transcript;
  const { id, core, disk } = node;
  const register = cluster.registerAt(node, core?.log.commitIndex ?? 0);
  const ownLeader = cluster.nodes.get(core?.leader ?? NO_NODE)?.core;
  const progress = (ownLeader?.leading ?? cluster.leader()?.leading)?.progress.get(id);
  return {
    id,
    role: core?.role ?? 'down',
    term: (core ?? disk.hardState).term,
    details: describeDetails(node),
    state: describeNodeState(node),
    entryBoxes: buildEntryBoxes(node, from, register),
    isStalled: stalled.has(id),
    progress: progress === undefined ? null : { nextIndex: progress.nextIndex, matchIndex: progress.matchIndex },
    facts: [...describeFacts(node, topics, register), ...describeLostCommitIndex(node, transcript)],
    directoryMismatch: describeDirectoryMismatch(node),
    unreachableIds: sortedIds([...cluster.nodes.keys()]).filter((other) => cluster.partitions.has(`${id}->${other}`)),
    snapshots: describeSnapshots(node, cluster),
    pendingWrites: describePendingWrites([...disk.completed, ...disk.pending]),
    inbox: cluster.wire.filter(({ to }) => to === id).map((message) => labelMessage(message, cluster.wire)),
    duplicates: duplicatedMessages.filter(({ to }) => to === id).map((message) => labelMessage(message, [])),
    reads: buildClientReads(node, transcript),
  };
}

function describeDetails({ id, core, disk }: ClusterNode): string {
  const { term, vote } = core ?? disk.hardState;
  const parts = [`term ${term}`, vote === NO_NODE ? '' : `voted for ${vote}`, core ? describeMembership(core, id) : ''];
  return parts.filter((text) => text !== '').join(', ');
}

/** What plays a part in this run. Showing the rest would only distract from a lesson's subject. */
interface Topics {
  readonly directories: boolean;
  readonly voters: boolean;
  readonly counter: boolean;
  readonly value: boolean;
}

function findTopics({ cluster, showsValues }: Transcript): Topics {
  const nodes = [...cluster.nodes.values()];
  const { committedContents } = cluster.checks;
  const hasOtherVoters = ({ core, initialConfiguration }: ClusterNode): boolean =>
    core !== null && describeVoters(core.configurations.current) !== describeVoters(initialConfiguration);
  return {
    directories: nodes.some(({ disk }) => disk.directoryId !== 0),
    voters:
      committedContents.some(({ kind }) => kind === 'configuration') ||
      nodes.some((node) => node.initialConfiguration.learners.length > 0 || hasOtherVoters(node)),
    counter: committedContents.some(({ payload }) => payload.startsWith('+1')),
    value: showsValues || nodes.some(({ disk }) => disk.snapshot !== null),
  };
}

function describeFacts({ id, core, disk }: ClusterNode, topics: Topics, { value, session }: Register): string[] {
  const facts = topics.directories ? [describeDirectory(id, disk.directoryId)] : [];
  if (core === null) return facts;
  if (topics.directories) facts.push(describeListedDirectories(core.configurations.current));
  else if (topics.voters) facts.push(describeVoters(core.configurations.current));
  if (topics.counter) facts.push(`counter ${value ?? 0}`);
  else if (topics.value) facts.push(`value ${value ?? 'none'}`);
  return session === null ? facts : [...facts, describeSession(session)];
}

/** Explains why the committed entries of a crashed node are no longer filled. */
function describeLostCommitIndex({ id, core, disk }: ClusterNode, { commitIndexesAtCrash }: Transcript): string[] {
  const isLost = core === null && (commitIndexesAtCrash.get(id) ?? 0) > disk.hardState.commitIndex;
  return isLost && disk.entries.length > 0 ? ['commitIndex is volatile; raftkv saves it lazily'] : [];
}

function describeDirectoryMismatch({ id, core, disk }: ClusterNode): string | null {
  const listed = core === null ? undefined : findMemberDetail(core.configurations.current, id)?.directoryId;
  if (listed === undefined || listed === DIRECTORY_UNKNOWN || listed === disk.directoryId) return null;
  const mismatch = `${nameDirectory(id, listed)} is listed, not ${nameDirectory(id, disk.directoryId)}`;
  // Only an experiment makes a node unaware of its directory.
  return core?.eligibility.directoryId === disk.directoryId ? mismatch : `ignores that ${mismatch}`;
}

/** Names each member by the data directory that the configuration lists for it, such as 3A. */
function describeListedDirectories(configuration: Configuration): string {
  const nameOf = (id: number): string => {
    const directoryId = findMemberDetail(configuration, id)?.directoryId ?? DIRECTORY_UNKNOWN;
    return directoryId === DIRECTORY_UNKNOWN ? String(id) : nameDirectory(id, directoryId);
  };
  const learners = configuration.learners.map((id) => `, learner ${nameOf(id)}`).join('');
  return `configuration: ${describeVoters(configuration, nameOf)}${learners}`;
}

function describeVoters(configuration: Configuration, nameOf: (id: number) => string = String): string {
  const voters = configuration.voters.map(nameOf).join(' ') || 'unknown';
  const old = configuration.votersOutgoing.map(nameOf).join(' ');
  return isJoint(configuration) ? `voters: old ${old}, new ${voters}` : `voters ${voters}`;
}

function describeSnapshots(node: ClusterNode, cluster: CoreCluster): string[] {
  const { snapshot } = node.disk;
  const { transfer } = node;
  const labels: string[] = [];
  if (snapshot !== null) {
    const { value, session } = cluster.registerAt(node, snapshot.index);
    const state = [`value ${value ?? 'none'}`, ...(session === null ? [] : [describeSession(session)])].join(', ');
    labels.push(`snapshot to ${snapshot.index}@${snapshot.term}: ${state}, ${describeVoters(snapshot.configuration)}`);
  }
  if (transfer === null || transfer.index === snapshot?.index) return labels;
  return [...labels, `fetching snapshot ${transfer.index}@${transfer.term}`];
}

function describeMembership(core: Core, id: number): string {
  const { current } = core.configurations;
  if (isIneligible(core)) return 'cannot vote';
  if (isVoter(current, id)) return '';
  return isMember(current, id) ? 'learner' : 'not a member';
}

function buildEntryBoxes(node: ClusterNode, from: number, { outcomes }: Register): EntryBox[] {
  const { core, disk } = node;
  const start = core?.log.snapshotIndex ?? disk.start.index;
  const end = core?.log.lastIndex ?? disk.start.index + disk.entries.length;
  const committed = core?.log.commitIndex ?? disk.hardState.commitIndex;
  return Array.from({ length: Math.max(0, end - from + 1) }, (_, i) => {
    const index = from + i;
    const entry = index > start ? (core?.log.cachedEntryAt(index) ?? disk.entryAt(index)) : undefined;
    return {
      term: entry?.term ?? -1,
      payload: entry === undefined ? '' : payloadText(entry, node),
      isOnDisk: index <= (core?.log.persistedIndex ?? end),
      isCommitted: index <= committed,
      isSkipped: outcomes.get(index)?.kind === 'duplicate',
    };
  });
}

function buildClientReads(node: ClusterNode, { reads, cluster }: Transcript): ClientRead[] {
  const { core } = node;
  if (core === null) return [];
  const describe = (id: number): ClientRead => {
    const index = node.readResults.get(id);
    if (index === undefined) return { status: 'pending', label: `read #${id}: waiting` };
    if (index < 0) return { status: 'rejected', label: `read #${id}: rejected` };
    if (index > core.log.commitIndex) return { status: 'pending', label: `read #${id}: waiting for entry ${index}` };
    const label = `read #${id}: returns ${cluster.registerAt(node, index).value ?? 'nothing'}`;
    return cluster.checks.isStaleRead(id, index)
      ? { status: 'stale', label: `${label} (stale)` }
      : { status: 'served', label };
  };
  const all = reads.filter((read) => read.core === core).map(({ id }) => describe(id));
  return all.filter((read) => read.status === 'pending' || read === all.at(-1));
}

/** Names the two entries of joint consensus, which the paper calls C-old,new and C-new. */
function payloadText(entry: Entry, { core, disk }: ClusterNode): string {
  if (entry.kind !== 'configuration') return describePayload(entry);
  const isJointEntry = ({ bytes }: Entry): boolean => isJoint(decodeConfiguration(bytes, ENTRY_HEADER_BYTES));
  if (isJointEntry(entry)) return 'old,new';
  for (let index = entry.index - 1; index > disk.start.index; index--) {
    const earlier = core?.log.cachedEntryAt(index) ?? disk.entryAt(index);
    if (earlier?.kind === 'configuration') return isJointEntry(earlier) ? 'new' : 'config';
  }
  return 'config';
}

function describePendingWrites(writes: readonly DiskWrite[]): string | null {
  if (writes.length === 0) return null;
  const hardState = writes.findLast((write) => write.hardState !== null)?.hardState ?? null;
  const parts = [
    hardState === null ? '' : `term ${hardState.term}${hardState.vote === NO_NODE ? '' : ', vote'}`,
    formatEntryRange(writes.flatMap((write) => write.entries)),
  ];
  return parts.filter((text) => text !== '').join(', ') || 'snapshot';
}
