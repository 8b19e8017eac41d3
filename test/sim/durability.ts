import type { CoreSummary } from '../../src/raft/invariants.ts';
import type { Core } from '../../src/raft/state/core.ts';
import { jointVoteResult } from '../../src/raft/state/quorum.ts';
import {
  type Configuration,
  type Effects,
  type Entry,
  type HardState,
  type Input,
  NO_NODE,
  type NodeId,
} from '../../src/raft/state/types.ts';
import { findTruncationIndex } from '../../src/scenario/truncation.ts';
import type { LogBase } from '../../src/storage/wal/types.ts';
import type { World } from './world.ts';

/**
 * Durability invariants: a vote or acknowledgment is sent only once it is durable; a leader is elected by durable
 * votes, including its own; and a committed entry is durable on a quorum. The checks use the write completions that the
 * WAL reported, not the core's own bookkeeping.
 *
 * Voting eligibility belongs to a data directory. A directory's durable state is kept under its id even after its disk
 * is wiped, because its messages may still be in flight. It counts only in configurations that include that directory.
 */
interface DurableState {
  core: Core;
  term: number;
  vote: NodeId;
  /** The last index that is durable in the log. */
  index: number;
  /**
   * While the WAL has not yet been reset to start after an installed snapshot: the previous value of `index`.
   * Otherwise null. The snapshot must not be acknowledged before the reset.
   */
  indexBeforeInstall: number | null;
}

export class Durability {
  readonly #world: World;
  /** The durable state of each node's current data directory. */
  readonly #nodes = new Map<NodeId, DurableState>();
  /** The durable state of every directory that is or was eligible to vote, by node id and directory id. */
  readonly #directories = new Map<string, DurableState>();
  /** The last term that each core has submitted to its WAL. */
  readonly #submittedTerms = new WeakMap<Core, number>();
  /** Which directories have written a vote, by term and candidate. */
  readonly #votes = new Map<string, Set<string>>();

  constructor(world: World) {
    this.#world = world;
  }

  /**
   * Checks that durable state survives a restart. Whatever a node recovers at startup, it also makes durable. A node
   * with a corrupt disk may have lost data, but must then have a new directory id.
   */
  started(core: Core): void {
    const written = { core, term: core.term, vote: core.vote, index: core.log.lastIndex, indexBeforeInstall: null };
    this.#nodes.set(core.id, written);
    this.#submittedTerms.set(core, core.term);
    this.#adopt(written);
  }

  /** Forgets what a directory has persisted, because an earlier copy of it is put back. */
  rolledBack({ id, eligibility }: Core): void {
    this.#directories.delete(keyOf(id, eligibility.directoryId));
  }

  /** Entries must not reach the disk before their term does, or a restarted node could take part in that term again. */
  writing(core: Core, reset: LogBase | null, hardState: HardState | null, entries: readonly Entry[]): void {
    const term = hardState?.term ?? this.#submittedTerms.get(core) ?? 0;
    this.#submittedTerms.set(core, term);
    const lastTerm = entries.at(-1)?.term ?? reset?.term ?? 0;
    if (lastTerm > term) this.#fail(`node ${core.id} writes log data of term ${lastTerm}; its disk has term ${term}`);
  }

  /**
   * From now on the directory may become eligible to vote. An uninitialized directory is not, and must not have voted
   * or acknowledged anything.
   */
  #adopt(written: DurableState): void {
    const { core } = written;
    if (core.eligibility.lifecycle === 'uninitialized') {
      if (written.term > 0 && core.vote !== NO_NODE) this.#fail(`node ${core.id} is uninitialized and has voted`);
      return;
    }
    const key = keyOf(core.id, core.eligibility.directoryId);
    const before = this.#directories.get(key);
    if (before !== undefined) this.#compare(before, written);
    this.#directories.set(key, written);
    this.#voted(core, written.term, written.vote);
  }

  /** Records a completed write. It is durable even if the process has just died. */
  wrote(core: Core, input: Input): void {
    const written = this.#nodes.get(core.id);
    if (written === undefined || written.core !== core || input.kind !== 'persisted') return;
    const { term, index, hardState } = input;
    if (hardState !== null) {
      // A WAL reset after a snapshot always includes a hard state.
      Object.assign(written, { term: hardState.term, vote: hardState.vote, indexBeforeInstall: null });
      this.#voted(core, hardState.term, hardState.vote);
    }
    if (index > written.index && core.log.termAt(index) === term) written.index = index;
  }

  elected(core: Core): void {
    const voters = this.#votes.get(`${core.term} ${core.id}`) ?? new Set();
    if (isQuorum(core.configurations.current, (key) => voters.has(key))) return;
    const by = [...voters].join(', ');
    const { voters: of, votersOutgoing } = core.configurations.current;
    this.#fail(
      `node ${core.id} leads in term ${core.term} with durable votes only from ${by}; voters: ${of}, outgoing: ${votersOutgoing}`,
    );
  }

  #voted(core: Core, term: number, vote: NodeId): void {
    if (vote === NO_NODE || core.eligibility.lifecycle === 'uninitialized') return;
    const key = `${term} ${vote}`;
    const voters = this.#votes.get(key);
    const voter = keyOf(core.id, core.eligibility.directoryId);
    if (voters === undefined) this.#votes.set(key, new Set([voter]));
    else voters.add(voter);
  }

  stepped(core: Core, input: Input, effects: Effects, before: CoreSummary): void {
    const written = this.#nodes.get(core.id);
    if (written === undefined) return;
    if (input.kind === 'lifecycle' || input.kind === 'begin') this.#adopt(written);
    if (input.kind === 'snapshotReceived' && input.term > written.term) {
      this.#fail(`node ${core.id} stores a snapshot of term ${input.term}; its disk has term ${written.term}`);
    }
    const truncated = findTruncationIndex(before, effects);
    if (truncated > 0) written.index = Math.min(written.index, truncated - 1);
    // The snapshot is durable, and so are the entries it covers.
    const { install } = effects;
    if (install !== null) {
      if (install.resetLog) written.indexBeforeInstall ??= written.index;
      written.index = install.resetLog ? install.index : Math.max(written.index, install.index);
    }
    if (core.log.persistedIndex > written.index) {
      this.#fail(
        `node ${core.id} considers entry ${core.log.persistedIndex} durable; its log on disk ends at ${written.index}`,
      );
    }
    for (const message of effects.sendNow) {
      const needsPersistence =
        (message.kind === 'voteReply' && message.granted) || (message.kind === 'appendReply' && message.success);
      if (needsPersistence) this.#fail(`node ${core.id} sends a ${message.kind} before persisting its state`);
    }
    if (core.role === 'leader' && (written.term !== core.term || written.vote !== core.id)) {
      this.#fail(`node ${core.id} leads in term ${core.term}; its disk has term ${written.term}, vote ${written.vote}`);
    }
    const { commitIndex } = core.log;
    if (core.role === 'leader' && commitIndex > before.commitIndex) this.#checkCommitted(core, commitIndex);
  }

  #compare({ core: before, term, vote, index, indexBeforeInstall }: DurableState, now: DurableState): void {
    const { core } = now;
    // If a snapshot is corrupted before the WAL is reset to start after it, the log is as it was before the snapshot
    // arrived.
    const isForgotten = indexBeforeInstall !== null && core.log.lastIndex >= indexBeforeInstall;
    // A snapshot covers the entries before the start of the log.
    const termBefore = before.log.termAt(index);
    const isLost = index > core.log.snapshotIndex && termBefore !== -1 && core.log.termAt(index) !== termBefore;
    if (isLost && !isForgotten) {
      const has = `its log has term ${core.log.termAt(index)} there and ends at ${core.log.lastIndex}`;
      this.#fail(`node ${core.id} had persisted entry ${index} of term ${termBefore}; after a restart ${has}`);
    }
    // An initial member that was wiped before any peer learned of its first campaign starts over. Its only vote was for
    // itself, and that candidacy ended with the wipe.
    if (vote === core.id && before.log.lastIndex === 0) return;
    if (core.term < term || (core.term === term && vote !== NO_NODE && core.vote !== vote)) {
      const has = `it starts with term ${core.term}, vote ${core.vote}`;
      this.#fail(`node ${core.id} had persisted term ${term}, vote ${vote}; ${has}`);
    }
  }

  #checkCommitted(leader: Core, index: number): void {
    const term = leader.log.termAt(index);
    const holds = (key: string) => {
      const written = this.#directories.get(key);
      if (written === undefined || written.index < index) return false;
      const { log } = written.core;
      return log.termAt(index) === term || index < log.snapshotIndex;
    };
    const configuration = leader.configurations.current;
    if (isQuorum(configuration, holds)) return;
    const where = [...this.#directories.keys()].filter(holds).join(', ');
    this.#fail(
      `leader ${leader.id} commits entry ${index} for ${configuration.voters} and ${configuration.votersOutgoing}; ` +
        `it is durable only on ${where}`,
    );
  }

  #fail(message: string): void {
    this.#world.fail('durability', message);
  }
}

export function keyOf(id: NodeId, directoryId: number): string {
  return `${id} ${directoryId}`;
}

/** Whether the directories that `agrees` names, by node and directory id, form a quorum of a configuration. */
export function isQuorum(configuration: Configuration, agrees: (key: string) => boolean): boolean {
  const { voters, votersOutgoing, details } = configuration;
  const votes = new Map(details.map(({ id, directoryId }) => [id, agrees(keyOf(id, directoryId))]));
  return jointVoteResult(voters, votersOutgoing, votes) === 'won';
}
