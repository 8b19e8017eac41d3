import { crc32 } from 'node:zlib';
import { CLOCK_BATCH_PROPOSER_ID, readBatchHeader } from '../../src/kv/operations/batch.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import { type CoreSummary, checkCore, checkStep, summarize } from '../../src/raft/invariants.ts';
import type { Core, PendingRead } from '../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../../src/raft/state/entry.ts';
import { entryMemoryBytes } from '../../src/raft/state/log.ts';
import type { Progress } from '../../src/raft/state/progress.ts';
import {
  type Effects,
  type Entry,
  type Input,
  type LifecycleStatus,
  NO_NODE,
  type NodeId,
} from '../../src/raft/state/types.ts';
import type { ReplicaView } from '../../src/replica/observer.ts';
import { findTruncationIndex } from '../../src/scenario/truncation.ts';
import { AuthorChecks } from './author-checks.ts';
import { BatchChecks } from './batch-checks.ts';
import type { SimDisk } from './disk.ts';
import { Durability } from './durability.ts';
import { describe, type Incarnation } from './incarnation.ts';
import { LevelChecks } from './level-checks.ts';
import { isIneligible, MemberChecks } from './member-checks.ts';
import { MirrorChecks } from './mirror-checks.ts';
import type { Network } from './network.ts';
import type { Plan } from './plan.ts';
import { ReadChecks } from './read-checks.ts';
import { SnapshotChecks } from './snapshot-checks.ts';
import { TimeChecks } from './time-checks.ts';
import type { World } from './world.ts';

/**
 * Invariants that must hold at all times, for each Raft core and for the cluster. Each replica reports its steps to an
 * observer (observed-replica.ts), and they are compared with everything seen before, on any node and in any
 * incarnation.
 *
 * - Election safety: there is at most one leader per term.
 * - Log matching: an index and a term identify one entry.
 * - Leader completeness: a leader has every committed entry.
 * - A committed entry stays committed, and is the same on all nodes.
 * - State machine safety: all nodes have the same state after the same entry.
 *
 * Other checks cover membership (member-checks.ts), write batches (batch-checks.ts), cluster levels (level-checks.ts),
 * snapshots (snapshot-checks.ts), durability (durability.ts), cluster time (time-checks.ts), mirrors
 * (mirror-checks.ts), and reads on the leader (read-checks.ts) and as clients see them (checked-reads.ts).
 */

/**
 * Called for every step of a live Raft core, for targeted faults and the trace. `truncated` is whether the step
 * truncated the log.
 */
export type StepListener = (
  incarnation: Incarnation,
  core: Core,
  input: Input,
  effects: Effects,
  truncated: boolean,
) => void;

/** The core's state before a step, for comparison afterwards. */
export interface StateBefore {
  readonly summary: CoreSummary;
  /** See `RaftLog`. */
  readonly unpersistedBytes: number;
  readonly matched: ReadonlyMap<Progress, number>;
  readonly rounds: ReadonlyMap<PendingRead, number>;
  readonly wasIneligible: boolean;
  readonly lifecycle: LifecycleStatus;
  /** Whether the log contains the last entry of the received snapshot. */
  readonly hasSnapshotEntry: boolean;
}

interface SeenEntry {
  readonly crc: number;
  readonly previousTerm: number;
}

export class ClusterChecks {
  elections = 0;
  /** How often a leader transferred leadership because its disk was stalled or slow. */
  slowDiskTransfers = 0;
  entriesCommitted = 0;
  truncations = 0;
  /** The node whose in-memory log a scenario corrupted most recently. */
  flippedNode: NodeId = NO_NODE;
  /** The node whose disk was rolled back, and how often a leader has reported that. */
  rolledBackNode: NodeId = NO_NODE;
  rollbacksReported = 0;
  onStep: StepListener = () => {};
  readonly members: MemberChecks;
  readonly levels: LevelChecks;
  readonly authors: AuthorChecks;
  readonly snapshots: SnapshotChecks;
  readonly #world: World;
  readonly #hashInterval: number;
  readonly durability: Durability;
  readonly time: TimeChecks;
  readonly mirrors: MirrorChecks;
  readonly #reads: ReadChecks;
  readonly #batches: BatchChecks;
  readonly #leaders = new Map<number, NodeId>();
  /** By index, then term. */
  readonly #entries: Map<number, SeenEntry>[] = [];
  /** The term of the committed entry, by index. */
  readonly #committed: number[] = [];
  /** The term of the first core that was seen to commit the entry, by index. */
  readonly #committedIn: number[] = [];
  /** The cluster time on each node, as of its last applied entry. */
  readonly #timesMs = new WeakMap<Incarnation, number>();
  /** The state after each entry, by index. */
  readonly #states: (string | undefined)[] = [];

  constructor(world: World, plan: Plan, network: Network) {
    this.#world = world;
    this.members = new MemberChecks(world, plan.nodeIds, (index) => this.#committed[index]);
    this.levels = new LevelChecks(world, network, plan);
    this.authors = new AuthorChecks(world, plan);
    this.snapshots = new SnapshotChecks(world, (index) => this.#committed[index]);
    this.durability = new Durability(world);
    this.time = new TimeChecks(world, plan);
    this.mirrors = new MirrorChecks(world);
    this.#reads = new ReadChecks(world);
    this.#batches = new BatchChecks(world);
    this.#hashInterval = plan.hashInterval;
  }

  get lastCommitted(): number {
    return Math.max(0, this.#committed.length - 1);
  }

  /**
   * Called when a replica has opened, before its first step. `isStateChecked` is whether its state must match that of
   * the other nodes.
   */
  opened(incarnation: Incarnation, { core, stateMachine }: ReplicaView, isStateChecked: boolean): void {
    this.#guard('Raft core invariants', () => checkCore(core));
    this.#checkCommitted(core, 0);
    this.durability.started(core);
    this.time.opened(incarnation);
    this.members.checkActiveConfiguration(core);
    this.levels.opened(incarnation, core, stateMachine);
    if (!isStateChecked) return;
    this.authors.observe(stateMachine);
    this.snapshots.recovered(incarnation, stateMachine, core.log.appliedIndex);
    this.#checkRecovered(incarnation, core, stateMachine);
  }

  /** Must be called before each step. Pass the result to `stepped`. */
  stepping(core: Core, input: Input): StateBefore {
    this.#reads.recordInput(core, input);
    return {
      summary: summarize(core),
      unpersistedBytes: core.log.unpersistedBytes,
      matched: matchesOf(core),
      rounds: roundsOf(core),
      wasIneligible: isIneligible(core),
      lifecycle: core.eligibility.lifecycle,
      hasSnapshotEntry: input.kind === 'snapshotReceived' && core.log.termAt(input.index) === input.term,
    };
  }

  /** Must be called after each step, before any of its effects is carried out. */
  stepped(
    incarnation: Incarnation,
    disk: SimDisk,
    core: Core,
    input: Input,
    effects: Effects,
    { summary: before, unpersistedBytes, matched, rounds, wasIneligible, lifecycle, hasSnapshotEntry }: StateBefore,
  ): void {
    this.#guard('Raft core invariants', () => {
      checkCore(core);
      checkStep(before, core);
    });
    if (before.role === 'leader' && core.role === 'leader') {
      this.#checkLeading(core, input, before.commitIndex, matched);
      this.#reads.check(core, input, effects, before.round, rounds);
      if (input.kind === 'propose') this.#checkBacklog(core, effects, unpersistedBytes);
      this.time.appended(incarnation, core, effects.append);
    }
    const truncated = findTruncationIndex(before, effects);
    if (truncated > 0) this.truncations++;
    for (const entry of effects.append) this.#checkEntry(core, entry.index, entry.term, entry.bytes);
    if (effects.difference !== null && this.flippedNode === NO_NODE)
      this.#world.fail('log matching', `node ${core.id} reports that its log differs from the leader's`);
    if (effects.lostEntries) this.#checkLostEntries(core, effects.lostEntries.peer);
    this.members.stepped(core, effects, wasIneligible);
    this.levels.stepped(incarnation, core, effects);
    this.members.checkHeartbeat(core, input, before.commitIndex);
    if (core.eligibility.lifecycle !== lifecycle) this.members.checkEligibilityPersisted(core, disk.durable());
    if (core.role === 'leader' && before.role !== 'leader') this.#checkElected(core);
    if (effects.transferStarted?.reason === 'slowDisk') this.#checkSlowDiskTransfer(core, effects.transferStarted.to);
    this.#checkVote(core, before, input, effects);
    this.#checkCommitted(core, before.commitIndex);
    this.durability.stepped(core, input, effects, before);
    this.snapshots.stepped(incarnation, core, input, effects, hasSnapshotEntry);
    this.onStep(incarnation, core, input, effects, truncated > 0);
  }

  /** Checks that after a committed batch all nodes have the same state, and that cluster time advances. */
  applied(incarnation: Incarnation, machine: StateMachine, entry: Entry): void {
    if (machine.timeMs < (this.#timesMs.get(incarnation) ?? 0)) {
      this.#world.fail('cluster time advances', `cluster time went backward on node ${incarnation.nodeId}`);
    }
    this.#timesMs.set(incarnation, machine.timeMs);
    this.levels.applied(machine, entry);
    this.#checkApplied(incarnation, machine, entry);
  }

  /** Checks the invariants that a leader must maintain from one step to the next. */
  #checkLeading(core: Core, input: Input, committedBefore: number, matchedBefore: ReadonlyMap<Progress, number>): void {
    const { log, leading, id } = core;
    if (log.commitIndex > committedBefore && log.termAt(log.commitIndex) !== core.term) {
      this.#world.fail(
        'current-term commit rule',
        `leader ${id} commits entry ${log.commitIndex} of an earlier term by counting replicas`,
      );
    }
    // A different data directory has its own progress object, and a new connection starts over.
    const reconnected = input.kind === 'linkUp' ? leading?.progress.get(input.peer) : undefined;
    if ([...matchedBefore].some(([progress, match]) => progress !== reconnected && progress.matchIndex < match)) {
      this.#world.fail('monotonic match index', `leader ${id} decreased a follower's match index`);
    }
    if ((leading?.transfer?.deadline ?? Infinity) < core.now) {
      this.#world.fail(
        'leadership transfer timeout',
        `leader ${id} has been transferring leadership for more than an election timeout`,
      );
    }
  }

  /**
   * Checks that a leader's unsynced backlog is bounded, however slow its disk is. The entries that the leader creates
   * itself are few and small.
   */
  #checkBacklog({ id, options }: Core, { append }: Effects, unpersistedBefore: number): void {
    let unpersistedBytes = unpersistedBefore;
    for (const { bytes } of append) {
      const isOwn = readBatchHeader(bytes, ENTRY_HEADER_BYTES).proposer === CLOCK_BATCH_PROPOSER_ID;
      if (!isOwn && unpersistedBytes >= options.flow.inflightBytesMax)
        this.#world.fail(
          'bounded queues',
          `leader ${id} accepts a batch despite an unsynced backlog of ${unpersistedBytes} bytes`,
        );
      unpersistedBytes += entryMemoryBytes(bytes);
    }
  }

  /** A vote goes to a log that is at least as up-to-date as the voter's (§3.6.1). */
  #checkVote(core: Core, before: CoreSummary, input: Input, effects: Effects): void {
    if (input.kind !== 'receive' || input.message.kind !== 'vote') return;
    const granted = effects.sendAfterPersist.some((reply) => reply.kind === 'voteReply' && reply.granted);
    const { lastTerm, lastIndex, from } = input.message;
    if (!granted || lastTerm > before.lastTerm) return;
    if (lastTerm === before.lastTerm && lastIndex >= before.lastIndex) return;
    const own = `${before.lastIndex}@${before.lastTerm}`;
    this.#world.fail('election restriction', `node ${core.id} (${own}) votes for ${from} (${lastIndex}@${lastTerm})`);
  }

  /**
   * Checks that a leader with a slow disk transfers leadership only to a node that has persisted more, or that lacks
   * entries which only the leader's disk could read back.
   */
  #checkSlowDiskTransfer({ id, log, leading }: Core, to: NodeId): void {
    this.slowDiskTransfers++;
    const progress = leading?.progress.get(to);
    // What the node acknowledged before it reconnected shows the speed of its disk just as well.
    const acknowledgedIndex = Math.max(progress?.matchIndex ?? 0, progress?.earlierMatchIndex ?? 0);
    if (leading?.transfer?.force !== true && acknowledgedIndex <= log.persistedIndex)
      this.#world.fail(
        'leadership transfer target',
        `leader ${id} transfers leadership to node ${to}, whose disk is no faster`,
      );
  }

  /** Checks that no crash, reconnect or delayed message is mistaken for a rolled-back disk. */
  #checkLostEntries({ id }: Core, peer: NodeId): void {
    if (peer === this.rolledBackNode) this.rollbacksReported++;
    else this.#world.fail('no false rollback reports', `leader ${id} reports that node ${peer} has lost entries`);
  }

  #checkElected(core: Core): void {
    const { id } = core;
    this.elections++;
    this.durability.elected(core);
    const other = this.#leaders.get(core.term);
    if (other !== undefined && other !== id) {
      this.#world.fail('election safety', `nodes ${other} and ${id} were both elected in term ${core.term}`);
    }
    this.#leaders.set(core.term, id);
    // An election for an earlier term may finish late. Its winner need not have the entries that later leaders
    // committed.
    let last = this.lastCommitted;
    while (last > 0 && (this.#committedIn[last] ?? 0) >= core.term) last--;
    const term = core.log.termAt(last);
    // The entries covered by a snapshot are committed and unchanged (snapshot-checks.ts).
    if (last < core.log.snapshotIndex) return;
    if (last > 0 && term !== this.#committed[last]) {
      const has = term === -1 ? `ends at ${core.log.lastIndex}` : `has term ${term} there`;
      this.#world.fail(
        'leader completeness',
        `node ${id}, elected in term ${core.term}, lacks entry ${last} of term ${this.#committed[last]}: its log ${has}`,
      );
    }
  }

  #checkEntry(core: Core, index: number, term: number, bytes: Buffer): void {
    const seen = { crc: crc32(bytes), previousTerm: core.log.termAt(index - 1) };
    this.#entries[index] ??= new Map();
    const known = this.#entries[index].get(term);
    if (known === undefined) {
      this.#entries[index].set(term, seen);
      return;
    }
    if (known.crc !== seen.crc || known.previousTerm !== seen.previousTerm) {
      this.#world.fail(
        'log matching',
        `node ${core.id} has an entry ${index} of term ${term} that differs from the one seen before`,
      );
    }
  }

  #checkCommitted(core: Core, from: number): void {
    const { commitIndex } = core.log;
    for (let index = Math.max(from + 1, core.log.snapshotIndex); index <= commitIndex; index++) {
      if (index === 0) continue;
      const term = core.log.termAt(index);
      const known = this.#committed[index];
      if (known === undefined && index > this.lastCommitted + 1) {
        this.#world.fail('commit stability', `node ${core.id} holds a snapshot up to ${index}, never committed`);
      } else if (known === undefined) {
        this.#committed[index] = term;
        this.#committedIn[index] = core.term;
        this.entriesCommitted++;
        this.#world.hash(index);
      } else if (known !== term) {
        this.#world.fail(
          'commit stability',
          `node ${core.id} commits entry ${index} of term ${term}; one of term ${known} was committed there`,
        );
      }
    }
  }

  #checkApplied(incarnation: Incarnation, machine: StateMachine, { index, term, bytes }: Entry): void {
    const header = readBatchHeader(bytes, ENTRY_HEADER_BYTES);
    const { proposer } = header;
    this.#batches.applied(header, index, machine);
    this.mirrors.applied(machine, index);
    const state = this.#stateOf(machine, term, index, proposer);
    const known = this.#states[index];
    this.#states[index] ??= state;
    if (known !== undefined && known !== state) {
      const what = `after entry ${index} from node ${proposer}`;
      this.#world.fail(
        'state-machine safety',
        `node ${incarnation.nodeId} has state ${state} ${what}, but another replica had ${known}`,
      );
    }
  }

  #stateOf(machine: StateMachine, term: number, index: number, proposer: NodeId): string {
    const session = machine.session(proposer);
    const hash = index % this.#hashInterval === 0 ? machine.hash() : '';
    const counters = `${machine.items} ${machine.storeBytes} ${machine.totalItems} ${machine.casCounter}`;
    const times = `${machine.timeMs} ${machine.flushAtMs}`;
    return `${term} ${machine.level} ${counters} ${times} ${session?.sessionId} ${session?.lastSequence} ${hash}`;
  }

  /**
   * Checks the state recovered from disk at startup: the entries match those seen before, and the commit index is not
   * ahead of what was committed.
   */
  #checkRecovered(incarnation: Incarnation, core: Core, machine: StateMachine): void {
    const { log } = core;
    for (let index = Math.max(1, log.firstCachedIndex); index <= log.lastIndex; index++) {
      const entry = log.cachedEntryAt(index);
      if (entry !== undefined) this.#checkEntry(core, entry.index, entry.term, entry.bytes);
    }
    this.#checkCommitted(core, 0);
    const last = log.cachedEntryAt(log.appliedIndex);
    const known = this.#states[log.appliedIndex];
    if (last === undefined || last.kind !== 'data' || known === undefined) return;
    const { proposer } = readBatchHeader(last.bytes, ENTRY_HEADER_BYTES);
    const state = this.#stateOf(machine, last.term, last.index, proposer);
    if (state === known) return;
    const message = `node ${incarnation.nodeId} recovered entry ${last.index} to state ${state}, but another replica had ${known}`;
    this.#world.fail('state-machine safety', message);
  }

  #guard(check: string, action: () => void): void {
    try {
      action();
    } catch (error) {
      this.#world.fail(check, describe(error));
    }
  }
}

/** The match index that the leader has recorded for each follower. */
function matchesOf(core: Core): ReadonlyMap<Progress, number> {
  if (core.leading === null) return NO_MATCHES;
  const matches = new Map<Progress, number>();
  for (const progress of core.leading.progress.values()) matches.set(progress, progress.matchIndex);
  return matches;
}

const NO_MATCHES: ReadonlyMap<Progress, number> = new Map();

/** The pending reads on a leader, each with its current heartbeat round. */
function roundsOf(core: Core): ReadonlyMap<PendingRead, number> {
  if (core.leading === null || core.leading.reads.length === 0) return NO_READS;
  return new Map(core.leading.reads.map((read) => [read, read.round]));
}

const NO_READS: ReadonlyMap<PendingRead, number> = new Map();
