import { LeaderPlacement } from '../placement/leader-placement.ts';
import { type CoreSummary, summarize } from '../raft/invariants.ts';
import { acceptsProposals } from '../raft/own-log.ts';
import { Raft } from '../raft/raft.ts';
import { EMPTY_CONFIGURATION, members } from '../raft/state/configuration.ts';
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
import { ClusterChecks } from './cluster-checks.ts';
import { batchOf, type ClusterNode, isFromSecondLeader, makeNode, type Transfer } from './cluster-node.ts';
import { describeInput, describeMessage } from './describe.ts';
import type { SimulatedDisk, StoredSnapshot } from './simulated-disk.ts';

/**
 * A cluster of pure cores, moved by hand: nothing happens unless it is called for, and after every step everything is
 * checked. What is under way lies open: messages in `wire`, writes in each node's `disk`, reads from disk in
 * `readBacks`, snapshots being written in `saving` and being fetched in `transfer`.
 *
 *   step(node, input) ─▶ Raft.step ─▶ checks ─▶ disk.pending, wire, readBacks, reads
 */
export interface ClusterOptions extends Omit<CoreOptions, 'random'> {
  readonly configuration: Configuration;
  /** Nodes that are no members yet. They don't run until they are started. */
  readonly newcomers?: readonly NodeId[];
  readonly cacheBytesMax: number;
  readonly randomOf: (id: NodeId) => () => number;
  /** Gets every input and every message sent, as text. */
  readonly trace?: (line: string) => void;
  /** Sees every step once its effects are known, before anything comes of them. */
  readonly observe?: (core: Core, before: CoreSummary, effects: Effects) => void;
  /**
   * Gets what a check or a core has found wrong. Then the cluster goes on, so that one sees what comes of it; a core
   * that fails ends, as its process would. Without this, the error is thrown.
   */
  readonly onViolation?: (what: string) => void;
}

/** The nominal length of a tick. Only leader placement needs one, for its windows. */
export const TICK_MS = 10;

export class CoreCluster {
  readonly nodes: ReadonlyMap<NodeId, ClusterNode>;
  readonly checks: ClusterChecks;
  /** Messages under way, oldest first. */
  wire: Message[] = [];
  /** Directions in which messages are lost, as "from->to". */
  readonly partitions = new Set<string>();
  /** Links that are down lose what is sent over them, too. */
  isDisconnected: (from: NodeId, to: NodeId) => boolean = () => false;
  private readonly options: ClusterOptions;
  private lastReadId = 0;
  private lastDirectoryId = 0;

  constructor(options: ClusterOptions) {
    this.options = options;
    const { configuration, newcomers = [] } = options;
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

  /** The node that leads in the newest term, if one does. */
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
      configurations: node.disk.configurations(node.initial),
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

  /** The disk of `id`, which does not run, is lost; it starts again with an empty one. */
  wipe(id: NodeId, lifecycle: 'uninitialized' | 'recovering' = 'recovering'): void {
    const node = this.node(id);
    node.disk.wipe(++this.lastDirectoryId, lifecycle);
    // Links carry nothing from one incarnation of a node to another.
    this.wire = this.wire.filter(({ from, to }) => from !== id && to !== id);
    this.options.trace?.(`${id} has lost its disk and begins directory ${this.lastDirectoryId}, ${lifecycle}`);
  }

  /** The disk of `id`, which does not run, gives way to one that it had before. */
  restoreDisk(id: NodeId, lostDisk: SimulatedDisk): void {
    const node = this.node(id);
    node.disk.restore(lostDisk);
    this.wire = this.wire.filter(({ from, to }) => from !== id && to !== id);
    this.options.trace?.(`${id} has its old disk back, of directory ${node.disk.directoryId}`);
  }

  /** Asks `id` for a change of members. Returns why it has refused, if it has; undefined if the node is down. */
  change(id: NodeId, change: MemberChange): { refusal: MemberRefusal | null; text: string } | undefined {
    const refused = this.step(id, { kind: 'changeMembers', change })?.changeRefused;
    return refused === undefined ? undefined : { refusal: refused?.code ?? null, text: refused?.text ?? '' };
  }

  /** Ends the node's process; see `SimulatedDisk.crash` for `recordsKept`. What it had sent is still under way. */
  crash(id: NodeId, recordsKept = 0): void {
    const node = this.node(id);
    node.raft = null;
    node.placement = null;
    node.readBacks = [];
    node.saving = null;
    node.transfer = null;
    node.recoveryWrite = null;
    node.disk.crash(recordsKept);
    this.options.trace?.(`${id} crashes, its disk holds the log up to ${node.disk.lastIndex}`);
  }

  step(id: NodeId, input: Input): Effects | null {
    const node = this.node(id);
    if (node.raft === null) return null;
    this.options.trace?.(`${id} ${describeInput(input)}`);
    if (input.kind === 'receive' && isFromSecondLeader(node.raft.core, input.message)) {
      this.options.trace?.(`  refuses it, because node ${node.raft.core.leader} leads in term ${input.message.term}`);
      return null;
    }
    return this.runStep(node, node.raft, input);
  }

  private runStep(node: ClusterNode, raft: Raft, input: Input): Effects | null {
    const before = summarize(raft.core);
    const effects = this.verify(() => raft.step(input), `node ${node.id} ends: `);
    if (effects === undefined) {
      this.crash(node.id);
      return null;
    }
    this.options.observe?.(raft.core, before, effects);
    this.afterStep(node, raft, before, effects, input);
    node.placement?.afterStep();
    return effects;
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
    // A transfer that has begun goes to its end, whatever else is offered meanwhile.
    const { wantSnapshot } = effects;
    if (wantSnapshot !== null && (node.transfer?.source ?? null) === null) {
      node.transfer = { ...wantSnapshot, source: null, stored: false };
    }
  }

  /** Returns undefined if `check` failed and the cluster is to go on. */
  private verify<T>(check: () => T, prefix = ''): T | undefined {
    const { onViolation } = this.options;
    try {
      return check();
    } catch (error) {
      if (onViolation === undefined) throw error;
      onViolation(`${prefix}${error instanceof Error ? error.message : String(error)}`);
      return undefined;
    }
  }

  propose(id: NodeId, ...payloads: readonly string[]): boolean {
    const { raft } = this.node(id);
    const accepts = raft !== null && acceptsProposals(raft.core);
    this.step(id, { kind: 'propose', batches: payloads.map(batchOf) });
    return accepts;
  }

  /** Asks `id` for a read; the answer comes into the node's `answers` under the number returned. */
  read(id: NodeId): number {
    const readId = ++this.lastReadId;
    this.checks.recordReadRequest(readId);
    this.step(id, { kind: 'read', id: readId });
    return readId;
  }

  /** Takes the message at `place` off the wire and hands it to its receiver. */
  deliver(position: number): void {
    const [message] = this.wire.splice(position, 1);
    if (message !== undefined) this.step(message.to, { kind: 'receive', message });
  }

  /** The oldest write of `id` becomes durable. */
  persist(id: NodeId): boolean {
    return this.node(id).disk.persistNext();
  }

  /** The core of `id` hears of its oldest durable write, and what waited for it goes out. */
  complete(id: NodeId): boolean {
    const node = this.node(id);
    const write = node.disk.completed.shift();
    if (write === undefined) return false;
    const last = write.entries.at(-1);
    const { hardState } = write;
    const input: Input = { kind: 'persisted', term: last?.term ?? 0, index: last?.index ?? 0, hardState };
    // Printed first, because the messages leave for this reason.
    this.options.trace?.(`${id} ${describeInput(input)}`);
    for (const message of write.messages) this.send(node, message);
    if (node.raft !== null) this.runStep(node, node.raft, input);
    return true;
  }

  /** All of the node's writes become durable, and those that come of it. True if there were any. */
  flushDisk(id: NodeId): boolean {
    let moved = false;
    while (this.persist(id) || this.complete(id)) moved = true;
    return moved;
  }

  /** The oldest read from the disk of `id` is done. */
  serveReadBack(id: NodeId): boolean {
    const node = this.node(id);
    const readBack = node.readBacks.shift();
    const log = node.raft?.core.log;
    if (readBack === undefined || log === undefined) return false;
    const entries = node.disk.read(readBack.fromIndex, log.firstCachedIndex - 1, readBack.bytesMax);
    this.step(id, { kind: 'readBack', peer: readBack.peer, entries });
    return true;
  }

  /** That `id` is a member now gets one step on: it is durable, its core hears of it. False if nothing moves. */
  advanceRecovery(id: NodeId): boolean {
    const node = this.node(id);
    const { recoveryWrite: remembering, disk } = node;
    if (remembering === null) return false;
    node.recoveryWrite = remembering === 'pending' ? 'durable' : null;
    if (remembering === 'pending') disk.lifecycle = 'normal';
    else this.step(id, { kind: 'lifecycle', lifecycle: 'normal', directoryId: disk.directoryId });
    return true;
  }

  /** The state machine of `id` applies all that is committed. */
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

  /** A snapshot of all that `id` has applied begins to be written, unless it is no news. */
  startSnapshot(id: NodeId): boolean {
    const node = this.node(id);
    const { core } = node;
    if (core === null || node.saving !== null) return false;
    const index = core.log.appliedIndex;
    if (index <= (node.disk.snapshot?.index ?? 0)) return false;
    const { log, configurations } = core;
    const logDigest = log.digestAt(index);
    node.saving = { index, term: log.termAt(index), configuration: configurations.asOf(index), logDigest };
    this.options.trace?.(`${id} begins a snapshot of ${index}@${node.saving.term}`);
    return true;
  }

  /** The snapshot that `id` is writing becomes durable, and its core may hear of it. */
  finishSnapshot(id: NodeId, notifiesCore = true): boolean {
    const node = this.node(id);
    const { saving } = node;
    if (saving === null) return false;
    node.saving = null;
    this.store(node, saving);
    if (notifiesCore) this.step(id, { kind: 'snapshotStored', index: saving.index, term: saving.term });
    return true;
  }

  /** `id` takes a snapshot and lets its log go up to `index`. */
  snapshot(id: NodeId, compactTo = 0): void {
    this.startSnapshot(id);
    this.finishSnapshot(id);
    this.compact(id, compactTo);
  }

  /** `id` compacts its log up to `index`, as far as it may; what the core no longer has, the disk need not keep. */
  compact(id: NodeId, index: number): void {
    const node = this.node(id);
    this.step(id, { kind: 'compact', index });
    node.disk.compact(node.core?.log.snapshotIndex ?? 0);
  }

  /** The transfer to `id` goes one step on: it begins, is all here, is told. False if nothing moves. */
  advanceTransfer(id: NodeId): boolean {
    const node = this.node(id);
    const { transfer } = node;
    if (transfer === null || node.core === null) return false;
    if (transfer.source === null) return this.startTransfer(node, transfer);
    if (!transfer.stored) {
      transfer.stored = true;
      this.store(node, transfer.source);
      return true;
    }
    node.transfer = null;
    this.step(id, { kind: 'snapshotReceived', ...transfer.source });
    return true;
  }

  private startTransfer(node: ClusterNode, transfer: Transfer): boolean {
    const { from, index, term } = transfer;
    const sender = this.node(from);
    if (sender.core === null || this.isLost(from, node.id) || this.isLost(node.id, from)) {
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

  private store(node: ClusterNode, snapshot: StoredSnapshot): void {
    this.options.trace?.(`${node.id} has the snapshot of ${snapshot.index}@${snapshot.term} on disk`);
    this.verify(() => this.checks.checkSnapshot(node, snapshot));
    node.disk.storeSnapshot(snapshot);
  }

  /** The entry at `index` as the node itself would find it: in memory, or else on its disk. */
  entryAt(node: ClusterNode, index: number): Entry {
    const entry = node.core?.log.cached(index) ?? node.disk.entryAt(index);
    if (entry === undefined) throw new Error(`node ${node.id} has lost entry ${index}`);
    return entry;
  }

  /**
   * Refuses the links of removed nodes, as the transport does: a node learns of its removal when a majority of the
   * voters that it knows refuse it.
   */
  private detectRemovedNodes(): void {
    for (const node of this.nodes.values()) {
      const { id, core } = node;
      if (core === null || node.isRemoved) continue;
      if (core.rights.lifecycle !== 'normal') continue;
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

  private send(node: ClusterNode, message: Message): void {
    this.verify(() => this.checks.checkSent(message, node.disk));
    const { from, to } = message;
    const lost = this.isLost(from, to);
    this.options.trace?.(`  ${describeMessage(message)}${lost ? ' (lost)' : ''}`);
    if (!lost) this.wire.push(message);
  }

  private isLost(from: NodeId, to: NodeId): boolean {
    return !this.nodes.has(to) || this.partitions.has(`${from}->${to}`) || this.isDisconnected(from, to);
  }
}
