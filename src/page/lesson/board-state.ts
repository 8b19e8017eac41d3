import { isIneligible } from '../../raft/eligibility.ts';
import { isMember, isVoter } from '../../raft/state/configuration.ts';
import type { Core } from '../../raft/state/core.ts';
import { type Entry, type Message, NO_NODE } from '../../raft/state/types.ts';
import type { ClusterNode } from '../../scenario/cluster-node.ts';
import { describeMessage, describePayload } from '../../scenario/describe.ts';
import type { DiskWrite } from '../../scenario/simulated-disk.ts';
import { describeNodeState, type Transcript } from '../../scenario/transcript.ts';

/** Converts the state of a simulated cluster into the data that the lesson board displays. */

/** What the board displays: one row per node and one column per log index. */
export interface BoardState {
  /** The first and last log indexes that have a column. */
  readonly from: number;
  readonly to: number;
  readonly committed: readonly CommittedEntry[];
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
  /**
   * Lines shown under the node's name: its role or leader, its term and vote, and any special status such as learner.
   */
  readonly details: readonly string[];
  /** The node's full state in transcript notation. */
  readonly state: string;
  readonly entryBoxes: readonly EntryBox[];
  readonly isStalled: boolean;
  /** Whether the node is partitioned from all other nodes in both directions. */
  readonly isCutOff: boolean;
  readonly otherNodeIds: readonly number[];
  /** The nodes that a partition keeps this node's messages from reaching. */
  readonly unreachableIds: readonly number[];
  /** Labels for the snapshot on the node's disk and the one that it is fetching. */
  readonly snapshots: readonly string[];
  /** A summary of the node's pending disk writes; null if there are none. */
  readonly pendingWrites: string | null;
  /** Messages in flight to this node, oldest first. */
  readonly inbox: readonly InFlightMessage[];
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
}

export interface InFlightMessage {
  readonly from: number;
  readonly label: string;
  readonly term: number;
  readonly text: string;
  /** The argument that selects this message in the `deliver` and `drop` commands. */
  readonly name: string;
}

const COLUMNS_MIN = 5;
const COLUMNS_MAX = 12;

export function buildBoardState(transcript: Transcript): BoardState {
  const { cluster, stalled } = transcript;
  const nodes = [...cluster.nodes.values()];
  const to = Math.max(COLUMNS_MIN, ...nodes.map(({ core, disk }) => core?.log.lastIndex ?? disk.lastIndex));
  const from = Math.max(1, to - COLUMNS_MAX + 1);
  const messages = inFlightMessages(cluster.wire);
  const othersOf = (id: number) => nodes.flatMap((other) => (other.id === id ? [] : [other.id]));
  const isPartitioned = (one: number, other: number) =>
    cluster.partitions.has(`${one}->${other}`) && cluster.partitions.has(`${other}->${one}`);
  const rows = nodes.map((node): NodeRow => {
    const isCutOff = othersOf(node.id).every((other) => isPartitioned(node.id, other));
    return {
      id: node.id,
      otherNodeIds: othersOf(node.id),
      isCutOff,
      role: node.core?.role ?? 'down',
      unreachableIds: othersOf(node.id).filter((other) => cluster.partitions.has(`${node.id}->${other}`)),
      snapshots: describeSnapshots(node),
      details: nodeDetailLines(node).filter((text) => text !== ''),
      state: describeNodeState(node),
      entryBoxes: buildEntryBoxes(node, from),
      isStalled: stalled.has(node.id),
      pendingWrites: describePendingWrites([...node.disk.completed, ...node.disk.pending]),
      inbox: messages.filter(({ to }) => to === node.id),
      reads: buildClientReads(node, transcript),
    };
  });
  const committed = Array.from({ length: to - from + 1 }, (_, i) => {
    const term = cluster.checks.committed[from + i - 1] ?? -1;
    const conflicts = (box?: EntryBox) => box?.isCommitted === true && box.term >= 0 && box.term !== term;
    return { term, isLost: rows.some(({ entryBoxes }) => conflicts(entryBoxes[i])) };
  });
  return { from, to, committed, nodes: rows };
}

function nodeDetailLines({ id, core, disk }: ClusterNode): string[] {
  const { term, vote } = core ?? disk.hardState;
  const follows = core?.role === 'follower' && core.leader !== NO_NODE;
  return [
    follows ? `follows node ${core.leader}` : (core?.role ?? 'down'),
    `term ${term}${vote === NO_NODE ? '' : `, vote ${vote}`}`,
    [disk.lifecycle === 'normal' ? '' : disk.lifecycle, core === null ? '' : describeMembership(core, id)]
      .filter((text) => text !== '')
      .join(', '),
  ];
}

function describeSnapshots({ disk: { snapshot }, transfer }: ClusterNode): string[] {
  const stored = snapshot === null ? [] : [`snapshot ${snapshot.index}@${snapshot.term}`];
  if (transfer === null || transfer.index === snapshot?.index) return stored;
  return [...stored, `fetching snapshot ${transfer.index}@${transfer.term}`];
}

function describeMembership(core: Core, id: number): string {
  const { current } = core.configurations;
  if (isIneligible(core)) return 'cannot vote';
  if (isVoter(current, id)) return '';
  return isMember(current, id) ? 'learner' : 'not a member';
}

function buildEntryBoxes({ core, disk }: ClusterNode, from: number): EntryBox[] {
  const start = core?.log.snapshotIndex ?? disk.start.index;
  const end = core?.log.lastIndex ?? disk.start.index + disk.entries.length;
  const committed = core?.log.commitIndex ?? disk.hardState.commitIndex;
  return Array.from({ length: Math.max(0, end - from + 1) }, (_, i) => {
    const index = from + i;
    const entry = index > start ? (core?.log.cachedEntryAt(index) ?? disk.entryAt(index)) : undefined;
    return {
      term: entry?.term ?? -1,
      payload: entry === undefined ? '' : payloadText(entry),
      isOnDisk: index <= (core?.log.persistedIndex ?? end),
      isCommitted: index <= committed,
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
    const label = `read #${id}: returns ${lastWrittenValueAt(node, index)}`;
    return cluster.checks.isStaleRead(id, index)
      ? { status: 'stale', label: `${label} (stale)` }
      : { status: 'served', label };
  };
  const all = reads.filter((read) => read.core === core).map(({ id }) => describe(id));
  return all.filter((read) => read.status === 'pending' || read === all.at(-1));
}

/** The last write at or before `index`. The lessons treat the store as a single value that each write replaces. */
function lastWrittenValueAt({ core, disk }: ClusterNode, index: number): string {
  for (let at = index; at > 0; at--) {
    const entry = core?.log.cachedEntryAt(at) ?? disk.entryAt(at);
    if (entry === undefined) return 'a value from the snapshot';
    if (entry.kind === 'data') return describePayload(entry) || `entry ${at}`;
  }
  return 'nothing';
}

function payloadText(entry: Entry): string {
  return entry.kind === 'configuration' ? 'config' : describePayload(entry);
}

function describePendingWrites(writes: readonly DiskWrite[]): string | null {
  const states = writes.flatMap(({ hardState }) => (hardState === null ? [] : [`term ${hardState.term}`]));
  const entries = writes.flatMap((write) => write.entries);
  if (writes.length === 0) return null;
  return [...new Set(states), ...(entries.length === 0 ? [] : [formatEntryRange(entries)])].join(', ') || 'snapshot';
}

function formatEntryRange(entries: readonly Entry[]): string {
  const [first, last] = [entries[0], entries.at(-1)];
  if (first === undefined || last === undefined) return '';
  return first === last ? `${first.index}@${first.term}` : `${first.index} to ${last.index}@${last.term}`;
}

function inFlightMessages(wire: readonly Message[]): (InFlightMessage & { readonly to: number })[] {
  const kindOf = ({ from, to, kind }: Message) => `${from}->${to} ${kind}`;
  return wire.map((message) => {
    const { from, to, term } = message;
    const same = wire.filter((other) => kindOf(other) === kindOf(message));
    const name = `${kindOf(message)}${same.length > 1 ? ` ${same.indexOf(message) + 1}` : ''}`;
    return { from, to, term, label: shortLabel(message), text: describeMessage(message), name };
  });
}

/** Returns a label for a message that is short enough to fit on the board. */
function shortLabel(message: Message): string {
  switch (message.kind) {
    case 'append':
      return `append ${formatEntryRange(message.entries)}`.trim();
    case 'appendReply':
      return `${message.success ? 'accept' : 'reject'} ${message.index}`;
    case 'vote':
      return 'vote request';
    case 'preVoteReply':
    case 'voteReply':
      return `${message.kind === 'voteReply' ? 'vote' : 'preVote'}: ${message.granted ? 'yes' : 'no'}`;
    case 'commit':
      return `commit ${message.commitIndex}`;
    case 'snapshotOffer':
      return `offer ${message.snapshotIndex}@${message.snapshotTerm}`;
    case 'heartbeat':
      return `heartbeat ${message.round}`;
    case 'heartbeatReply':
      return `heartbeat ${message.round}: ack`;
    case 'readIndexReply':
      return `read at ${message.index}`;
    default:
      return message.kind;
  }
}
