import { checkpointBatch } from '../../kv/operations/batch.ts';
import type { StateDigest } from '../../kv/state-digest.ts';
import { members } from '../../raft/state/configuration.ts';
import { isQuorumOf } from '../../raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { Configuration, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import { LeaderEntry } from '../leader-entry.ts';
import { type Loop, onceDone } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { StateDigestMessage } from '../peers/messages.ts';
import { sendMessage } from '../peers/wire.ts';
import type { CheckOutcome } from '../replica.ts';
import { askLeader, mustLead, RefusedError } from './leader-requests.ts';
import { DIVERGED_REMEDY } from './leave-service.ts';

/**
 * Compares the states of the replicas (docs/why/storage.md, "Replicas compare their states"): each computes the digest
 * of its state as of a checkpoint entry and tells all members. One that differs from a majority of the voters takes
 * itself out of service. It believes only what each voter says of itself, so no single sender can talk it into that.
 * The leader also reports the outcome.
 *
 *   checkpoint entry ─▶ every replica: digest, slice by slice ─▶ compare ─▶ who differs leaves service
 */

/**
 * After a replica said that it was busy with a snapshot, another
 * checkpoint is written if an operator waits for the result.
 */
const RETRY_MS = 1_000;
/**
 * For so long a check waits for the replicas, and for so much longer for
 * each item: ten times what a digest takes on a machine that does nothing else.
 */
const CHECK_MS_MAX = 60_000;
const CHECK_MS_PER_ITEM = 0.01;
/** In a digest message: this replica has no digest of that entry. */
const UNKNOWN = '';

export class StateCheck extends Component {
  readonly #leaveService: (reason: string) => void;
  /** This replica's own digest while it is computed. */
  #running: StateDigest | null = null;
  /** The checkpoint that is compared: the newest that this replica has applied. */
  #index = 0;
  /** What each replica said last, this one included. Others may be ahead, so this may be of a later checkpoint. */
  readonly #told = new Map<NodeId, StateDigestMessage>();
  /** Requests of operators that wait for an outcome. */
  #requests = 0;
  /** When a checkpoint was last appended or applied. */
  #writtenAtMs = this.parts.clock.monotonicMs();
  /** The checkpoint that this leader has appended last. */
  readonly #entry = new LeaderEntry(this.parts, this.loop);
  /** When an operator who waits gets another checkpoint. */
  #retryAtMs = Number.POSITIVE_INFINITY;
  /** The problem of the present checkpoint that was logged last. */
  #reported = '';

  constructor(parts: Parts, loop: Loop, leaveService: (reason: string) => void) {
    super(parts, loop);
    this.#leaveService = leaveService;
  }

  /** Names the replicas whose states differ, if it is not known which is right; else empty. */
  get problem(): string {
    if (this.core.leading === null) return '';
    const { digest, differing } = this.#comparison();
    if (digest !== UNKNOWN || differing.length === 0) return '';
    return `the states of nodes ${differing.join(', ')} differ as of entry ${this.#index}, and no majority has the same`;
  }

  /**
   * Writes a checkpoint and resolves once all members that are linked have told their digests, or after a time limit.
   * @throws RaftkvError NOT_LEADER (`NotLeaderError`), CHECK_REFUSED if too many checks wait, or the checkpoint is
   * not applied in that time
   */
  async check(): Promise<CheckOutcome> {
    const sinceIndex = this.core.log.lastIndex + 1;
    this.#requests++;
    return askLeader(this.loop, {
      begin: () => this.#write(),
      find: () => this.#outcomeSince(sinceIndex),
      timeoutMs: CHECK_MS_MAX + this.parts.stateMachine.items * CHECK_MS_PER_ITEM,
      giveUp: (why, text) => {
        // The digests of an earlier checkpoint would pass for those of the present state.
        if (this.#index >= sinceIndex) return this.#outcome();
        const what =
          why === 'BUSY' ? text : 'no states were compared, because the checkpoint was not committed in time';
        throw new RefusedError('CHECK_REFUSED', why, what, 'Try again; `raftkv status` shows what is missing.');
      },
    }).finally(() => this.#requests--);
  }

  override timePassed(nowMs: number): void {
    if (this.core.leading === null) return;
    const isDue = nowMs - this.#writtenAtMs >= this.parts.limits.checkpointIntervalMs;
    const isWanted = this.#requests > 0 && nowMs >= this.#retryAtMs;
    if ((isDue || isWanted) && !this.#entry.isOnItsWay) this.#write();
  }

  /** The leader appends a checkpoint. While leadership is being handed over it does not; `timePassed` tries again. */
  #write(): void {
    const isWritten = this.#entry.append({ kind: 'propose', batches: [checkpointBatch(ENTRY_HEADER_BYTES)] });
    if (isWritten) this.#writtenAtMs = this.parts.clock.monotonicMs();
    this.#retryAtMs = isWritten ? Number.POSITIVE_INFINITY : 0;
  }

  /** The checkpoint entry at `index` was applied, and nothing after it yet. */
  checkpointApplied(index: number): void {
    this.#running?.close();
    this.#running = null;
    this.#index = index;
    this.#reported = '';
    this.#writtenAtMs = this.parts.clock.monotonicMs();
    const { stateMachine } = this.parts;
    const digest = stateMachine.beginDigest();
    if (digest === null) {
      // A snapshot is being written. The leader writes another checkpoint if an operator waits.
      this.#finished(index, UNKNOWN);
      return;
    }
    this.#running = digest;
    onceDone(this.loop, this.#compute(digest), (result) => {
      if (this.#running !== digest) return;
      this.#running = null;
      this.#finished(index, result);
    });
  }

  async #compute(digest: StateDigest): Promise<string> {
    for (;;) {
      await this.loop.longWorkTurn();
      const result = digest.isClosed ? UNKNOWN : digest.next();
      if (result !== null) return result;
    }
  }

  #finished(index: number, digest: string): void {
    const { core } = this;
    const message = { kind: 'stateDigest', index, digest } as const;
    for (const id of members(core.configurations.current)) if (id !== core.id) sendMessage(this.parts, id, message);
    this.receive(core.id, message);
  }

  /**
   * A replica, perhaps this one, has a digest, or says that it has none. If it tells two for one checkpoint, another
   * sender passes for it, and neither counts. Otherwise one sender could pass for a majority, one node after the other.
   */
  receive(from: NodeId, message: StateDigestMessage): void {
    const before = this.#told.get(from);
    const isContradiction = before?.index === message.index && before.digest !== message.digest;
    this.#told.set(from, isContradiction ? { ...message, digest: UNKNOWN } : message);
    if (message.digest === UNKNOWN) this.#retryAtMs = this.parts.clock.monotonicMs() + RETRY_MS;
    this.#compare();
  }

  /** What the members have told of the checkpoint that is compared. */
  #comparison(): Comparison & { readonly digests: ReadonlyMap<NodeId, string> } {
    const { current } = this.core.configurations;
    const digests = new Map<NodeId, string>();
    for (const id of members(current)) {
      const told = this.#told.get(id);
      if (told?.index === this.#index && told.digest !== UNKNOWN) digests.set(id, told.digest);
    }
    return { ...compareDigests(current, digests), digests };
  }

  #compare(): void {
    const { id, leading } = this.core;
    const { digest, differing, digests } = this.#comparison();
    if (leading !== null && differing.length > 0) this.#report(digest, differing, digests);
    if (digest === UNKNOWN || !differing.includes(id)) return;
    this.#leaveService(
      `the state of node ${id} as of entry ${this.#index} has digest ${digests.get(id)}, but a majority of the voters has ${digest}`,
    );
  }

  #report(digest: string, differing: readonly NodeId[], digests: ReadonlyMap<NodeId, string>): void {
    const named = differing.map((id) => `node ${id}: ${digests.get(id)}`).join(', ');
    if (this.#reported === named) return;
    this.#reported = named;
    this.parts.logger.error(
      {
        code: 'DIVERGED',
        index: this.#index,
        majority: digest === UNKNOWN ? 'none' : digest,
        remedy: DIVERGED_REMEDY,
      },
      `the states of the replicas differ: ${named}`,
    );
  }

  /** The outcome of a checkpoint that is not older than entry `sinceIndex`; undefined while it is incomplete. */
  #outcomeSince(sinceIndex: number): CheckOutcome | undefined {
    const { core } = this;
    const outcome = this.#outcome();
    // This node differs and leaves service, so no later outcome will come.
    if (outcome.digest !== UNKNOWN && outcome.nodes.some(({ id, differs }) => id === core.id && differs))
      return outcome;
    // Also if this node stops: a check changes nothing, so the operator can ask the next leader.
    mustLead(this.loop);
    if (this.#running !== null) return undefined;
    // A node that is not linked can tell nothing, so the leader does not wait for it.
    const isAway = (id: NodeId) => id !== core.id && !this.parts.transport.isUp(id);
    const isComplete = outcome.nodes.every(({ id, digest }) => digest !== null || isAway(id));
    return this.#index >= sinceIndex && isComplete ? outcome : undefined;
  }

  #outcome(): CheckOutcome {
    const { digest, differing, digests } = this.#comparison();
    const nodes = members(this.core.configurations.current).map((id) => {
      return { id, digest: digests.get(id) ?? null, differs: differing.includes(id) };
    });
    return { index: this.#index, digest, nodes };
  }
}

/** What the digests of one checkpoint say. */
interface Comparison {
  /** The digest that a majority of the voters has. Empty if there is none. */
  readonly digest: string;
  /** The nodes that have another digest; if no digest has a majority, all nodes, provided that their digests differ. */
  readonly differing: readonly NodeId[];
}

/**
 * Compares the digests of replicas at one entry. Only a majority of the voters can say which state is right: with two
 * digests of two voters, both are named and no one is right.
 */
export function compareDigests(configuration: Configuration, digests: ReadonlyMap<NodeId, string>): Comparison {
  const distinct = new Set(digests.values());
  for (const digest of distinct) {
    if (!isQuorumOf(configuration, (id) => digests.get(id) === digest)) continue;
    const differing = [...digests].filter(([, other]) => other !== digest).map(([id]) => id);
    return { digest, differing: differing.sort(byId) };
  }
  return { digest: '', differing: distinct.size > 1 ? [...digests.keys()].sort(byId) : [] };
}

function byId(one: NodeId, other: NodeId): number {
  return one - other;
}
