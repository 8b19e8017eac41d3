import { LeaderPlacement } from '../placement/leader-placement.ts';
import { type CoreSummary, summarize } from '../raft/invariants.ts';
import { acceptsProposals } from '../raft/local-log.ts';
import { Raft } from '../raft/raft.ts';
import { EMPTY_CONFIGURATION, findMemberDetail, members, NO_DIRECTORY } from '../raft/state/configuration.ts';
import type { Core, CoreOptions } from '../raft/state/core.ts';
import type {
  Configuration,
  Effects,
  Entry,
  Input,
  MemberChange,
  MemberRefusal,
  Message,
  NodeId,
} from '../raft/state/types.ts';
import { ClusterChecks, UNKNOWN_CONTENT } from './cluster-checks.ts';
import {
  type ClusterNode,
  createProposal,
  type IncomingSnapshotTransfer,
  isFromSecondLeader,
  makeNode,
} from './cluster-node.ts';
import { contentOf, describeDirectory, describeInput, describeMessage, NO_HINT_TERM } from './describe.ts';
import { applyPayloads, type Register } from './register.ts';
import type { SimulatedDisk, StoredSnapshot } from './simulated-disk.ts';
import { Violation, violationOf } from './violations.ts';

/**
 * An in-memory cluster of Raft cores that the caller drives one step at a time, with safety checks after every step.
 * All pending work is exposed: messages in `wire`, and on each node, writes in `disk`, disk reads in `readBacks`, a
 * snapshot being written in `saving`, and one being fetched in `transfer`.
 *
 *   step(node, input) ─▶ Raft.step ─▶ checks ─▶ disk.pending, wire, readBacks, reads
 */
export interface ClusterOptions extends Omit<CoreOptions, 'random'> {
  readonly configuration: Configuration;
  /** Nodes that are not members yet. They stay down until explicitly started. */
  readonly nonMemberIds?: readonly NodeId[];
  readonly cacheBytesMax: number;
  readonly randomOf: (id: NodeId) => () => number;
  /** Receives a line of text for every input and every message sent. */
  readonly trace?: (line: string) => void;
  /** Called after each step, before its effects are carried out. */
  readonly observe?: (core: Core, before: CoreSummary, effects: Effects, input: Input) => void;
  /** Receives each message that is dropped as it is sent. */
  readonly observeLoss?: (message: Message) => void;
  /**
   * Receives invariant violations, which are thrown if this is not set. The cluster keeps running so that the
   * consequences can be seen, but a node whose core throws crashes, as its process would.
   */
  readonly onViolation?: (violation: Violation) => void;
}

/** The duration of a tick, for `ClusterClock` and for the measurement windows of leader placement. */
export const TICK_MS = 10;

export class CoreCluster {
  readonly nodes: ReadonlyMap<NodeId, ClusterNode>;
  readonly checks: ClusterChecks;
  /** Messages in flight, oldest first. */
  wire: Message[] = [];
  /** The directions in which messages are dropped, as "from->to". */
  readonly partitions = new Set<string>();
  /** Whether the connection between two nodes is down, which also drops messages. */
  isDisconnected: (from: NodeId, to: NodeId) => boolean = () => false;
  /**
   * Leaves out PreVote and CheckQuorum, which the paper does not have, without modifying the core. A pre-vote is
   * granted at once instead of being sent, so a node that times out becomes a candidate in the same step. The quorum
   * check never falls due, so an isolated leader leads until it sees a higher term.
   */
  skipsPreVote = false;
  /** Removes the hint from each rejected append, so that the unmodified leader decrements nextIndex as in Figure 2. */
  stripsHints = false;
  private readonly options: ClusterOptions;
  private lastReadId = 0;
  private lastDirectoryId = 0;

  constructor(options: ClusterOptions) {
    this.options = options;
    const { configuration, nonMemberIds: newcomers = [] } = options;
    this.nodes = new Map([
      ...members(configuration).map((id) => [id, makeNode(id, configuration)] as const),
      ...newcomers.map((id) => [id, makeNode(id, EMPTY_CONFIGURATION)] as const),
    ]);
    for (const id of newcomers)
      Object.assign(this.node(id).disk, { lifecycle: 'recovering', directoryId: ++this.lastDirectoryId });
    this.checks = new ClusterChecks([...this.nodes.values()]);
    for (const id of members(configuration)) this.start(id);
  }

  node(id: NodeId): ClusterNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  /** The leader with the highest term, if there is one. */
  leader(): Core | undefined {
    const leaders = [...this.nodes.values()].flatMap(({ core }) => (core?.role === 'leader' ? [core] : []));
    return leaders.sort((a, b) => b.term - a.term)[0];
  }

  start(id: NodeId): void {
    const node = this.node(id);
    const log = node.disk.recover(this.options.cacheBytesMax);
    const { snapshot, hardState, lifecycle, directoryId } = node.disk;
    node.isRemoved = false;
    node.raft = new Raft({
      ...this.options,
      id,
      configurations: node.disk.configurations(node.initialConfiguration),
      log,
      snapshot,
      hardState,
      lifecycle,
      directoryId,
      random: this.options.randomOf(id),
    });
    this.options.trace?.(`${id} starts with ${log.lastIndex}@${log.lastTerm}, term ${node.disk.hardState.term}`);
    const { core } = node.raft;
    node.placement = new LeaderPlacement(core, TICK_MS, (request) => this.step(id, request));
    this.verify(() => this.checks.afterStart(node, core));
  }

  /** Replaces the disk of a stopped node with an empty one. */
  wipe(id: NodeId, lifecycle: 'uninitialized' | 'recovering' = 'recovering'): void {
    const node = this.node(id);
    node.disk.wipe(++this.lastDirectoryId, lifecycle);
    // Real connections never deliver messages across incarnations of a node.
    this.wire = this.wire.filter(({ from, to }) => from !== id && to !== id);
    this.options.trace?.(
      `${id} loses its disk and creates ${describeDirectory(id, node.disk.directoryId)}, ${lifecycle}`,
    );
  }

  /** Replaces the disk of a stopped node with one that it lost earlier. */
  restoreDisk(id: NodeId, lostDisk: SimulatedDisk): void {
    const node = this.node(id);
    node.disk.restore(lostDisk);
    this.wire = this.wire.filter(({ from, to }) => from !== id && to !== id);
    this.options.trace?.(`${id} gets its old disk back, with ${describeDirectory(id, node.disk.directoryId)}`);
  }

  /** Requests a membership change on node `id`. Returns the rejection, if any, or undefined if the node is down. */
  change(id: NodeId, change: MemberChange): { refusal: MemberRefusal | null; text: string } | undefined {
    const refused = this.step(id, { kind: 'changeMembers', change })?.changeRefused;
    return refused === undefined ? undefined : { refusal: refused?.code ?? null, text: refused?.text ?? '' };
  }

  /** Crashes a node; see `SimulatedDisk.crash` for `recordsKept`. Messages that it has already sent stay in flight. */
  crash(id: NodeId, recordsKept = 0): void {
    const node = this.node(id);
    node.raft = null;
    node.placement = null;
    node.readBacks = [];
    node.snapshotBeingWritten = null;
    node.transfer = null;
    node.recoveryWrite = null;
    node.disk.crash(recordsKept);
    this.options.trace?.(`${id} crashes with its log persisted up to ${node.disk.lastIndex}`);
  }

  step(id: NodeId, input: Input): Effects | null {
    const node = this.node(id);
    if (node.raft === null) return null;
    this.options.trace?.(`${id} ${describeInput(id, input)}`);
    if (input.kind === 'receive' && isFromSecondLeader(node.raft.core, input.message)) {
      this.options.trace?.(`  rejects it, because node ${node.raft.core.leader} leads in term ${input.message.term}`);
      return null;
    }
    return this.runStep(node, node.raft, input);
  }

  private runStep(node: ClusterNode, raft: Raft, input: Input): Effects | null {
    const { leading, now, options } = raft.core;
    if (this.skipsPreVote && leading !== null) leading.quorumCheckDueAt = now + options.electionTimeoutTicks;
    const before = summarize(raft.core);
    const effects = this.verify(() => raft.step(input), `node ${node.id} exits`);
    if (effects === undefined) {
      this.crash(node.id);
      return null;
    }
    this.options.observe?.(raft.core, before, effects, input);
    this.afterStep(node, raft, before, effects, input);
    node.placement?.afterStep();
    if (this.skipsPreVote) this.grantPreVotes(node, raft, effects.sendNow);
    return effects;
  }

  private grantPreVotes(node: ClusterNode, raft: Raft, sent: readonly Message[]): void {
    for (const { kind, from, to, term } of sent) {
      if (kind !== 'preVote' || raft.core.role !== 'preCandidate') continue;
      const directoryId = findMemberDetail(raft.core.configurations.current, to)?.directoryId ?? NO_DIRECTORY;
      const grant = { from: to, to: from, term, granted: true, directoryId, cannotVote: false };
      this.runStep(node, raft, { kind: 'receive', message: { kind: 'preVoteReply', ...grant } });
    }
  }

  private afterStep(node: ClusterNode, raft: Raft, before: CoreSummary, effects: Effects, input: Input): void {
    this.verify(() => this.checks.afterStep(node, raft.core, before, effects));
    if (input.kind === 'lifecycle')
      Object.assign(node.disk, { lifecycle: input.lifecycle, directoryId: input.directoryId });
    if (effects.recovered) node.recoveryWrite = 'pending';
    this.detectRemovedNodes();
    for (const message of node.disk.submit(effects)) this.send(node, message);
    for (const message of effects.sendNow) this.send(node, message);
    node.readBacks.push(...effects.readBacks);
    for (const read of effects.reads) node.readResults.set(read.id, read.index);
    for (const read of effects.readsRejected) node.readResults.set(read, -1);
    // A transfer that has started runs to completion, even if another snapshot is offered.
    const { wantSnapshot } = effects;
    if (wantSnapshot !== null && (node.transfer?.source ?? null) === null) {
      node.transfer = { ...wantSnapshot, source: null, stored: false };
    }
  }

  /** Runs `check`. If it throws and `onViolation` is set, reports the error and returns undefined. */
  private verify<T>(check: () => T, outcome?: string): T | undefined {
    const { onViolation } = this.options;
    try {
      return check();
    } catch (error) {
      if (onViolation === undefined) throw error;
      const violation = violationOf(error);
      onViolation(outcome === undefined ? violation : new Violation(violation.kind, outcome, violation.message));
      return undefined;
    }
  }

  propose(id: NodeId, ...payloads: readonly string[]): boolean {
    const { raft } = this.node(id);
    const accepts = raft !== null && acceptsProposals(raft.core);
    this.step(id, { kind: 'propose', batches: payloads.map(createProposal) });
    return accepts;
  }

  /** Starts a read on node `id`. Returns the read's id, under which the result appears in the node's `readResults`. */
  read(id: NodeId): number {
    const readId = ++this.lastReadId;
    this.checks.recordReadRequest(readId);
    this.step(id, { kind: 'read', id: readId });
    return readId;
  }

  /** Removes the message at `position` from the wire and delivers it. */
  deliver(position: number): void {
    const [message] = this.wire.splice(position, 1);
    if (message !== undefined) this.step(message.to, { kind: 'receive', message });
  }

  /** Makes the node's oldest pending write durable. Returns false if there is none. */
  persist(id: NodeId): boolean {
    return this.node(id).disk.persistNext();
  }

  /** Notifies the node's core of its oldest durable write, and sends the messages that were waiting for it. */
  notifyOldestDurableWrite(id: NodeId): boolean {
    const node = this.node(id);
    const write = node.disk.completed.shift();
    if (write === undefined) return false;
    const last = write.entries.at(-1);
    const { hardState } = write;
    const input: Input = { kind: 'persisted', term: last?.term ?? 0, index: last?.index ?? 0, hardState };
    // Traced first, because the completion is what causes the messages to be sent.
    this.options.trace?.(`${id} ${describeInput(id, input)}`);
    for (const message of write.messages) this.send(node, message);
    if (node.raft !== null) this.runStep(node, node.raft, input);
    return true;
  }

  /**
   * Persists and completes all of the node's writes, including any that they trigger. Returns whether there were any.
   */
  flushDisk(id: NodeId): boolean {
    let moved = false;
    while (this.persist(id) || this.notifyOldestDurableWrite(id)) moved = true;
    return moved;
  }

  /** Completes the node's oldest pending disk read. */
  serveReadBack(id: NodeId): boolean {
    const node = this.node(id);
    const readBack = node.readBacks.shift();
    const log = node.raft?.core.log;
    if (readBack === undefined || log === undefined) return false;
    const entries = node.disk.read(readBack.fromIndex, log.firstCachedIndex - 1, readBack.bytesMax);
    this.step(id, { kind: 'readBack', peer: readBack.peer, entries });
    return true;
  }

  /**
   * Advances a recovered node by one step: persists its `normal` status, or notifies its core. False if neither is due.
   */
  advanceRecovery(id: NodeId): boolean {
    const node = this.node(id);
    const { recoveryWrite, disk } = node;
    if (recoveryWrite === null) return false;
    node.recoveryWrite = recoveryWrite === 'pending' ? 'durable' : null;
    if (recoveryWrite === 'pending') disk.lifecycle = 'normal';
    else this.step(id, { kind: 'lifecycle', lifecycle: 'normal', directoryId: disk.directoryId });
    return true;
  }

  /** Applies all committed entries on the node. */
  apply(id: NodeId): boolean {
    const node = this.node(id);
    const log = node.raft?.core.log;
    if (log === undefined || log.appliedIndex === log.commitIndex) return false;
    for (let index = log.appliedIndex + 1; index <= log.commitIndex; index++) {
      this.verify(() => this.checks.checkApplied(node, this.entryAt(node, index)));
    }
    this.step(id, { kind: 'applied', index: log.commitIndex });
    return true;
  }

  /** Starts a snapshot at the node's applied index, unless one is in progress or already covers that index. */
  startSnapshot(id: NodeId): boolean {
    const node = this.node(id);
    const { core } = node;
    if (core === null || node.snapshotBeingWritten !== null) return false;
    const index = core.log.appliedIndex;
    if (index <= (node.disk.snapshot?.index ?? 0)) return false;
    const { log, configurations } = core;
    const logDigest = log.digestAt(index);
    node.snapshotBeingWritten = {
      index,
      term: log.termAt(index),
      configuration: configurations.asOf(index),
      logDigest,
    };
    this.options.trace?.(`${id} starts a snapshot of ${index}@${node.snapshotBeingWritten.term}`);
    return true;
  }

  /** Makes the node's in-progress snapshot durable, and optionally notifies its core. */
  finishSnapshot(id: NodeId, notifiesCore = true): boolean {
    const node = this.node(id);
    const { snapshotBeingWritten } = node;
    if (snapshotBeingWritten === null) return false;
    node.snapshotBeingWritten = null;
    this.saveSnapshotToDisk(node, snapshotBeingWritten);
    if (notifiesCore)
      this.step(id, { kind: 'snapshotStored', index: snapshotBeingWritten.index, term: snapshotBeingWritten.term });
    return true;
  }

  /** Takes a snapshot on the node, and compacts its log up to `compactTo`. */
  snapshot(id: NodeId, compactTo = 0): void {
    this.startSnapshot(id);
    this.finishSnapshot(id);
    this.compact(id, compactTo);
  }

  /** Compacts the node's log up to `index`, as far as its core allows, both in memory and on disk. */
  compact(id: NodeId, index: number): void {
    const node = this.node(id);
    this.step(id, { kind: 'compact', index });
    node.disk.compact(node.core?.log.snapshotIndex ?? 0);
  }

  /**
   * Advances a snapshot transfer to the node by one step: start, store, or notify the core. False if nothing happened.
   */
  advanceTransfer(id: NodeId): boolean {
    const node = this.node(id);
    const { transfer } = node;
    if (transfer === null || node.core === null) return false;
    if (transfer.source === null) return this.startTransfer(node, transfer);
    if (!transfer.stored) {
      transfer.stored = true;
      this.saveSnapshotToDisk(node, transfer.source);
      return true;
    }
    node.transfer = null;
    this.step(id, { kind: 'snapshotReceived', ...transfer.source });
    return true;
  }

  private startTransfer(node: ClusterNode, transfer: IncomingSnapshotTransfer): boolean {
    const { from, index, term } = transfer;
    const sender = this.node(from);
    if (sender.core === null || this.isMessageDropped(from, node.id) || this.isMessageDropped(node.id, from)) {
      node.transfer = null;
      return false;
    }
    const newest = sender.disk.snapshot;
    if (newest?.index === index && newest.term === term) {
      transfer.source = newest;
      this.options.trace?.(`${node.id} fetches the snapshot of ${index}@${term} from ${from}`);
      return true;
    }
    node.transfer = null;
    this.step(from, { kind: 'snapshotStalled', peer: node.id });
    return true;
  }

  private saveSnapshotToDisk(node: ClusterNode, snapshot: StoredSnapshot): void {
    this.options.trace?.(`${node.id} has the snapshot of ${snapshot.index}@${snapshot.term} on disk`);
    this.verify(() => this.checks.checkSnapshot(node, snapshot));
    node.disk.storeSnapshot(snapshot);
  }

  /** Reads the node's entry at `index` from memory, or else from its disk. */
  entryAt(node: ClusterNode, index: number): Entry {
    const entry = node.core?.log.cachedEntryAt(index) ?? node.disk.entryAt(index);
    if (entry === undefined) throw new Error(`node ${node.id} has lost entry ${index}`);
    return entry;
  }

  /** The node's state machine once it has applied its log up to `index`, which must be committed. */
  registerAt({ core, disk }: ClusterNode, index: number): Register {
    const payloads = Array.from({ length: index }, (_, position) => {
      const entry = core?.log.cachedEntryAt(position + 1) ?? disk.entryAt(position + 1);
      // A simulated snapshot stores no state, but the checks have verified that it covers the committed entries.
      return entry === undefined ? (this.checks.committedContents[position] ?? UNKNOWN_CONTENT) : contentOf(entry);
    });
    return applyPayloads(payloads);
  }

  /**
   * Simulates the transport refusing connections from removed nodes. A node learns of its removal when a majority of
   * the other voters in its configuration refuse it.
   */
  private detectRemovedNodes(): void {
    for (const node of this.nodes.values()) {
      const { id, core } = node;
      if (core === null || node.isRemoved) continue;
      if (core.eligibility.lifecycle !== 'normal') continue;
      const others = core.configurations.current.voters.filter((voter) => voter !== id);
      const refusing = others.filter((other) => {
        const known = this.nodes.get(other)?.core?.configurations;
        const isRemoved = known?.committed.configuration.removed.includes(id) && !known.possibleMembers().has(id);
        return isRemoved && !this.partitions.has(`${id}->${other}`) && !this.partitions.has(`${other}->${id}`);
      });
      if (refusing.length * 2 <= others.length) continue;
      node.isRemoved = true;
      this.options.trace?.(`${id} is refused by ${refusing.join(', ')}: it was removed`);
    }
  }

  private send(node: ClusterNode, sent: Message): void {
    if (this.skipsPreVote && sent.kind === 'preVote') return;
    this.verify(() => this.checks.checkSent(sent, node.disk));
    const isStripped = this.stripsHints && sent.kind === 'appendReply' && !sent.success;
    const message = isStripped ? { ...sent, hintIndex: sent.index, hintTerm: NO_HINT_TERM } : sent;
    const { from, to } = message;
    const lost = this.isMessageDropped(from, to);
    this.options.trace?.(`  ${describeMessage(message)}${lost ? ' (lost)' : ''}`);
    if (lost) this.options.observeLoss?.(message);
    else this.wire.push(message);
  }

  isMessageDropped(from: NodeId, to: NodeId): boolean {
    return !this.nodes.has(to) || this.partitions.has(`${from}->${to}`) || this.isDisconnected(from, to);
  }
}
