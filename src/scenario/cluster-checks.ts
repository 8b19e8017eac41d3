import { type CoreSummary, checkCore, checkStep } from '../raft/invariants.ts';
import { decodeConfiguration, findMemberDetail } from '../raft/state/configuration.ts';
import { type Core, isQuorumOf } from '../raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../raft/state/entry.ts';
import type { Configuration, Effects, Entry, Message, NodeId } from '../raft/state/types.ts';
import { contentOf, describeMessage, describePayload, type EntryContent } from './describe.ts';
import type { SimulatedDisk, StoredSnapshot } from './simulated-disk.ts';
import { Violation } from './violations.ts';

export const UNKNOWN_CONTENT: EntryContent = { kind: 'data', payload: '' };

/** A node as the checks see it. `core` is null while the node is down. */
export interface CheckedNode {
  readonly id: NodeId;
  readonly core: Core | null;
  readonly disk: SimulatedDisk;
}

/**
 * Checks cluster-wide safety properties (Figure 3 and more), with access to every node's memory and disk:
 *
 * - Election Safety: one leader per term, and one vote per node and term.
 * - Log Matching: entries with the same index and term are identical, and so are the logs before them.
 * - Leader Completeness: a leader has every entry that was committed in an earlier term.
 * - State Machine Safety: a committed entry never changes, and was on a quorum's disks when it was committed.
 * - Linearizable reads: a read sees everything that was committed on any node before it was requested.
 * - Durability: the votes and entries that a message acknowledges are on the sender's disk when it is sent.
 * - Eligibility: a directory that may have lost data never votes, acknowledges entries or confirms reads, and a leader
 *   is elected by a quorum of the directories listed in its configuration.
 * - Snapshots: they contain only committed entries, and only entries covered by a snapshot are compacted.
 */
export class ClusterChecks {
  /** The terms of the entries committed on any node: `committed[i]` is the term of the entry at index i + 1. */
  readonly committed: number[] = [];
  /** The content of each committed entry, indexed like `committed`. */
  readonly committedContents: EntryContent[] = [];
  /** The term in which each entry was first committed, indexed like `committed`. */
  private readonly firstCommittedInTerm: number[] = [];
  private readonly leadersByTerm = new Map<number, NodeId>();
  private readonly termsWithTwoLeaders = new Set<number>();
  private readonly votes = new Map<string, NodeId>();
  private readonly entries = new Map<string, EntryContent & { readonly prevTerm: number }>();
  /** The decoded configuration entries, keyed by "index@term". */
  private readonly configurations = new Map<string, Configuration>();
  /** By read id, the highest index committed when the read was requested, which the read must observe. */
  private readonly minReadIndexes = new Map<number, number>();
  /** Set by tests that tamper with a node's log, so that a reported divergence is not a failure. */
  logsMayDiffer = false;
  private readonly nodes: readonly CheckedNode[];

  constructor(nodes: readonly CheckedNode[]) {
    this.nodes = nodes;
  }

  afterStart(node: CheckedNode, core: Core): void {
    checkCore(core);
    this.checkLogMatching(node, core, node.disk.entries);
    this.checkCommitted(node, core, 0, [core.configurations.current]);
  }

  afterStep(node: CheckedNode, core: Core, before: CoreSummary, effects: Effects): void {
    checkCore(core);
    checkStep(before, core);
    this.checkHardState(node, core, before, effects);
    if (effects.recovered) this.checkRecovered(node, core);
    this.checkLogMatching(node, core, effects.append);
    if (effects.difference !== null && !this.logsMayDiffer)
      fail(`node ${node.id} reports that its log diverges from that of node ${effects.difference.leader}`);
    if (core.role === 'leader') this.checkLeader(core, before.role !== 'leader' || before.term !== core.term);
    // If the step left a joint configuration, the commit may have been decided under either configuration.
    const inForce = [before.configuration, core.configurations.current];
    if (core.log.commitIndex > before.commitIndex) this.checkCommitted(node, core, before.commitIndex, inForce);
    for (const { id, index } of effects.reads) this.checkRead(node, id, index);
  }

  /** Records a read request, which must observe everything committed so far. */
  recordReadRequest(id: number): void {
    this.minReadIndexes.set(id, this.committed.length);
  }

  /** Whether serving read `id` at `index` would miss an entry that was committed before the read was requested. */
  isStaleRead(id: number, index: number): boolean {
    return index < (this.minReadIndexes.get(id) ?? 0);
  }

  /** Checks an outgoing message against the durable state on its sender's `disk`. */
  checkSent(message: Message, disk: SimulatedDisk): void {
    const { from, term } = message;
    // Pre-vote requests and grants carry a proposed term, which no node needs to have persisted.
    const hypothetical = message.kind === 'preVote' || (message.kind === 'preVoteReply' && message.granted);
    const durableTerm = disk.hardState.term;
    check(hypothetical || durableTerm >= term, message, 'carries a term that is not persisted');
    this.checkEligibility(message, disk);
    check(
      entryTermsIn(message).every((known) => known >= 0),
      message,
      'refers to an entry that is not in the log',
    );
    if (message.kind === 'vote') this.checkVote(message, from, from, disk);
    if (message.kind === 'voteReply' && message.granted) this.checkVote(message, from, message.to, disk);
    if (message.kind === 'appendReply' && message.success && durableTerm === term) {
      check(disk.lastIndex >= message.index, message, 'acknowledges entries that are not persisted');
    }
  }

  /** Checks that the entry applied by `node` is the one committed at that index. */
  checkApplied(node: CheckedNode, entry: Entry): void {
    const position = entry.index - 1;
    if (this.committed[position] === entry.term && this.committedContents[position]?.payload === describePayload(entry))
      return;
    throw new Violation(
      'safety',
      'state-machine safety',
      `node ${node.id} applies ${entry.index}@${entry.term} "${describePayload(entry)}", but a different entry was committed`,
    );
  }

  /** Checks a snapshot that `node` has stored against the committed log. */
  checkSnapshot(node: CheckedNode, snapshot: StoredSnapshot): void {
    const { index, term } = snapshot;
    if (this.committed[index - 1] !== term)
      fail(`node ${node.id} stores a snapshot of an uncommitted entry: ${index}@${term}`);
    const expected = this.configurationAsOf(index);
    if (expected === undefined || toCanonicalJson(snapshot.configuration) === toCanonicalJson(expected)) return;
    fail(`node ${node.id} stores a snapshot of ${index}@${term} with the wrong configuration`);
  }

  /** The latest committed configuration entry at or before `index`; undefined if there is none. */
  private configurationAsOf(index: number): Configuration | undefined {
    for (let at = index; at > 0; at--) {
      const configuration = this.configurations.get(`${at}@${this.committed[at - 1]}`);
      if (configuration !== undefined) return configuration;
    }
    return undefined;
  }

  private checkEligibility(message: Message, disk: SimulatedDisk): void {
    if (disk.lifecycle === 'normal') return;
    if ('cannotVote' in message)
      check(message.cannotVote, message, 'is from a node that may not vote, but does not say so');
    const isOfVoters = message.kind === 'vote' || message.kind === 'preVote' || message.kind === 'timeoutNow';
    check(!isOfVoters && !('granted' in message && message.granted), message, 'is from an ineligible directory');
  }

  private checkVote(message: Message, voter: NodeId, candidate: NodeId, disk: SimulatedDisk): void {
    const key = `${voter}.${disk.directoryId}:${message.term}`;
    const earlier = this.votes.get(key) ?? candidate;
    check(earlier === candidate, message, `is node ${voter}'s second vote in its term; the first was for ${earlier}`);
    this.votes.set(key, candidate);
    const { term, vote } = disk.hardState;
    check(term > message.term || vote === candidate, message, 'carries a vote that is not persisted');
  }

  private checkRecovered(node: CheckedNode, core: Core): void {
    const named = core.configurations.entries.findLast(({ index }) => index <= core.log.commitIndex);
    const isNamed =
      named !== undefined && findMemberDetail(named.configuration, node.id)?.directoryId === node.disk.directoryId;
    if (isNamed && node.disk.holds(named.index, core.log.termAt(named.index))) return;
    fail(`node ${node.id} reports recovery before a committed, persisted configuration lists it`);
  }

  private checkHardState(node: CheckedNode, core: Core, before: CoreSummary, effects: Effects): void {
    const { hardState, install } = effects;
    if (hardState === null) return;
    if (hardState.term !== core.term || hardState.vote !== core.vote)
      fail(`node ${node.id} writes a hard state that differs from its own`);
    // The hard state is persisted before this step's truncation and entries, but after a log reset.
    if (hardState.commitIndex <= (install?.resetLog === true ? install.index : before.commitIndex)) return;
    fail(`node ${node.id} persists commit index ${hardState.commitIndex} before the entries it covers`);
  }

  private checkLogMatching(node: CheckedNode, core: Core, entries: readonly Entry[]): void {
    for (const entry of entries) {
      const key = `${entry.index}@${entry.term}`;
      const mine = { prevTerm: core.log.termAt(entry.index - 1), ...contentOf(entry) };
      const known = this.entries.get(key);
      if (known === undefined) {
        this.entries.set(key, mine);
        if (entry.kind !== 'configuration') continue;
        this.configurations.set(key, decodeConfiguration(entry.bytes, ENTRY_HEADER_BYTES));
      } else if (known.prevTerm !== mine.prevTerm || known.payload !== mine.payload) {
        throw new Violation(
          'safety',
          'log matching',
          `node ${node.id} holds ${key} "${mine.payload}" after term ${mine.prevTerm}, another node holds "${known.payload}" after term ${known.prevTerm}`,
        );
      }
    }
  }

  private checkLeader(core: Core, isNew: boolean): void {
    const known = this.leadersByTerm.get(core.term);
    if (known !== undefined && known !== core.id) {
      this.termsWithTwoLeaders.add(core.term);
      throw new Violation('safety', 'election safety', `${known} and ${core.id} lead in term ${core.term}`);
    }
    this.leadersByTerm.set(core.term, core.id);
    if (!isNew) return;
    this.checkLeaderCompleteness(core, 0);
    this.checkElectedByQuorum(core);
  }

  /** Checks that a quorum of eligible directories voted for this leader, in both halves of a joint configuration. */
  private checkElectedByQuorum({ configurations, id: leader, term, eligibility }: Core): void {
    const configuration = configurations.current;
    const hasVoted = (id: NodeId) =>
      this.votes.get(`${id}.${findMemberDetail(configuration, id)?.directoryId}:${term}`) === leader;
    // A sole voter sends no vote requests, so its own vote was never recorded.
    const votesAlone = (id: NodeId) =>
      id === leader && findMemberDetail(configuration, id)?.directoryId === eligibility.directoryId;
    if (isQuorumOf(configuration, (id) => votesAlone(id) || hasVoted(id))) return;
    fail(`node ${leader} leads in term ${term} without the votes of a quorum`);
  }

  private checkLeaderCompleteness(core: Core, from: number): void {
    const { log } = core;
    // Compacted entries are covered by a snapshot, so it is enough to check the snapshot's last entry.
    for (let position = Math.max(from, log.snapshotIndex - 1); position < this.committed.length; position++) {
      // A node can win a delayed election for an old term, and need not have entries committed in later terms.
      const committedInTerm = this.firstCommittedInTerm[position] ?? 0;
      if (committedInTerm > core.term) continue;
      if (log.termAt(position + 1) === this.committed[position]) continue;
      const what = `${core.id} leads in term ${core.term} without ${position + 1}@${this.committed[position]}`;
      if (committedInTerm < core.term) throw new Violation('safety', 'leader completeness', what);
      // Leader Completeness covers only later terms. Within the term, either a second leader committed the entry, which
      // has been reported, or the only leader has lost it.
      if (!this.termsWithTwoLeaders.has(core.term)) throw new Violation('safety', 'leader append-only', what);
    }
  }

  private checkCommitted(node: CheckedNode, core: Core, from: number, inForce: readonly Configuration[]): void {
    const knownBefore = this.committed.length;
    const { snapshotIndex } = core.log;
    if (snapshotIndex > knownBefore)
      fail(`node ${node.id} has a snapshot up to ${snapshotIndex}, which no node has committed`);
    for (let index = Math.max(from + 1, snapshotIndex, 1); index <= core.log.commitIndex; index++) {
      const term = core.log.termAt(index);
      const known = this.committed[index - 1];
      if (known === undefined) {
        this.committed.push(term);
        this.firstCommittedInTerm.push(core.term);
        this.committedContents.push(this.entries.get(`${index}@${term}`) ?? UNKNOWN_CONTENT);
      } else if (known !== term) {
        throw new Violation(
          'safety',
          'state-machine safety',
          `node ${node.id} commits ${index}@${term}, but ${index}@${known} was committed`,
        );
      }
    }
    if (this.committed.length === knownBefore) return;
    this.checkCommitIsDurableOnQuorum(node, core, inForce);
    for (const other of this.nodes) {
      if (other.core?.role === 'leader' && other.core.term >= core.term)
        this.checkLeaderCompleteness(other.core, knownBefore);
    }
  }

  private checkCommitIsDurableOnQuorum(node: CheckedNode, core: Core, inForce: readonly Configuration[]): void {
    const index = core.log.commitIndex;
    const term = core.log.termAt(index);
    // A data directory that acknowledged the entry counts toward the quorum, even if it has since been wiped. The new
    // directory that replaced it on the same node does not count.
    const holds = (configuration: Configuration, id: NodeId) => {
      const directoryId = findMemberDetail(configuration, id)?.directoryId;
      const disk = this.nodes.find((each) => each.id === id)?.disk;
      return directoryId !== undefined && disk?.findByDirectoryId(directoryId)?.holds(index, term) === true;
    };
    if (inForce.some((configuration) => isQuorumOf(configuration, (id) => holds(configuration, id)))) return;
    const holders = this.nodes.filter(({ disk }) => disk.holds(index, term)).map(({ id }) => `node ${id}`);
    const where = holders.length === 0 ? 'on no disk' : `on disk only at ${holders.join(' and ')}`;
    fail(`node ${node.id} commits ${index}@${term} without a majority`, `it is ${where}`);
  }

  private checkRead(node: CheckedNode, id: number, index: number): void {
    const minIndex = this.minReadIndexes.get(id);
    if (this.isStaleRead(id, index))
      throw new Violation(
        'linearizability',
        'stale read',
        `node ${node.id} may serve read #${id} at ${index}; ${minIndex} was committed before`,
      );
    if (index > this.committed.length)
      fail(`node ${node.id} may serve read #${id} at ${index}, which no node has committed`);
  }
}

/** The entry terms that a message carries. A term of -1 means that the sender looked up an entry it does not have. */
function entryTermsIn(message: Message): number[] {
  switch (message.kind) {
    case 'append':
      return [message.prevTerm];
    case 'appendReply':
      return [message.hintTerm];
    case 'commit':
      return [message.indexTerm];
    case 'snapshotOffer':
      return [message.snapshotTerm];
    default:
      return [];
  }
}

/** Serializes a configuration with sorted keys, so that equal configurations produce equal strings. */
function toCanonicalJson(configuration: Configuration): string {
  return JSON.stringify(configuration, (_, value: unknown) =>
    typeof value === 'object' && value !== null && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).sort())
      : value,
  );
}

function check(holds: boolean, message: Message, what: string): void {
  if (!holds) fail(`"${describeMessage(message)}" ${what}`);
}

function fail(title: string, details?: string): never {
  throw new Violation('invariant', title, details);
}
