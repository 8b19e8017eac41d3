import { checkpointBatch } from '../../kv/operations/batch.ts';
import type { StateDigest } from '../../kv/state-digest.ts';
import { acceptsProposals } from '../../raft/own-log.ts';
import { members } from '../../raft/state/configuration.ts';
import { isQuorumOf } from '../../raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { Configuration, NodeId } from '../../raft/state/types.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import { Component } from '../component.ts';
import { LeaderEntry } from '../leader-entry.ts';
import type { Loop } from '../node-loop.ts';
import type { ContextWithMutable, MutableContext } from '../parts.ts';
import type { StateDigestMessage } from '../peers/messages.ts';
import { sendMessage } from '../peers/wire.ts';
import type { CheckOutcome } from '../replica.ts';
import { assertLeader, RefusedError, runLeaderRequest } from './leader-requests.ts';

/**
 * Compares the states of the replicas (docs/why/storage.md, "Replicas compare their states"): each computes the digest
 * of its state as of a checkpoint entry and tells all members. One that differs from a majority of the voters takes
 * itself out of service. It believes only what each voter says of itself, so no single node can talk it into that.
 * The leader also reports the outcome.
 *
 *   checkpoint entry ─▶ every replica: digest, slice by slice ─▶ compare ─▶ who differs leaves service
 */

/**
 * A replica that is busy with a snapshot misses a checkpoint. Then another one follows after this share of the
 * interval, or after `RETRY_MS` if an operator waits.
 */
const RETRY_INTERVAL_FRACTION = 0.1;
const RETRY_MS = 1_000;
/**
 * How long a check waits for the replicas: a fixed time, and for each item ten times what its digest takes on an idle
 * machine.
 */
const CHECK_MS_MAX = 60_000;
const CHECK_MS_PER_ITEM = 0.01;

export class StateCheck extends Component<ContextWithMutable<'stateMachine'>> {
  readonly #takeOutOfService: (reason: string) => void;
  /** This replica's own digest while it is computed. */
  #runningDigest: StateDigest | null = null;
  /** The checkpoint that is compared: the newest that this replica has applied. And when it did. */
  #checkpointIndex = 0;
  #appliedAtMs = this.parts.clock.monotonicMs();
  readonly #digests = new ReportedDigests();
  /** Operators who wait, each for a checkpoint from this entry on. */
  readonly #requests = new Set<{ readonly sinceIndex: number }>();
  /** The checkpoint that this leader has appended last. */
  readonly #entry = new LeaderEntry(this.parts, this.loop);
  /** The problem of the present checkpoint that was logged last. */
  #lastLogged = '';

  constructor(parts: ContextWithMutable<'stateMachine'>, loop: Loop, takeOutOfService: (reason: string) => void) {
    super(parts, loop);
    this.#takeOutOfService = takeOutOfService;
    // The start has applied the log, and with it perhaps a checkpoint.
    const index = parts.stateMachine.appliedIndex;
    if (index > 0) this.#digests.add(parts.nodeId, { kind: 'stateDigest', index, digest: NO_DIGEST });
  }

  /** Names the replicas whose states differ, if it is not known which is right; else empty. */
  get problem(): string {
    if (this.core.leading === null) return '';
    const { digest, differing } = this.#comparison();
    if (digest !== NO_DIGEST || differing.length === 0) return '';
    return `the states of nodes ${differing.join(', ')} differ as of entry ${this.#checkpointIndex}, and no majority has the same`;
  }

  /**
   * Writes a checkpoint and resolves once all members that are linked have told their digests, or after a time limit.
   * @throws RaftkvError NOT_LEADER (`NotLeaderError`), CHECK_REFUSED if too many checks wait, or the checkpoint is
   * not applied in that time
   */
  async check(): Promise<CheckOutcome> {
    const sinceIndex = this.core.log.lastIndex + 1;
    const request = { sinceIndex };
    this.#requests.add(request);
    return runLeaderRequest(this.loop, {
      start: () => this.#appendIfDue(this.parts.clock.monotonicMs()),
      poll: () => this.#outcomeSince(sinceIndex),
      timeoutMs: CHECK_MS_MAX + this.parts.stateMachine.items * CHECK_MS_PER_ITEM,
      onAbort: (reason, text) => {
        // The digests of an earlier checkpoint would pass for those of the present state.
        if (this.#checkpointIndex >= sinceIndex) return this.#outcome();
        const what =
          reason === 'BUSY' ? text : 'no states were compared, because the checkpoint was not committed in time';
        throw new RefusedError('CHECK_REFUSED', reason, what, 'Try again; `raftkv status` shows what is missing.');
      },
    }).finally(() => this.#requests.delete(request));
  }

  override onTimer(nowMs: number): void {
    this.#appendIfDue(nowMs);
  }

  #appendIfDue(nowMs: number): void {
    if (acceptsProposals(this.core) && !this.#entry.isPending && this.#isDue(nowMs - this.#appliedAtMs))
      this.#entry.append({ kind: 'propose', batches: [checkpointBatch(ENTRY_HEADER_BYTES)] });
  }

  #isDue(ageMs: number): boolean {
    const { checkpointIntervalMs } = this.parts.limits;
    if (ageMs >= checkpointIntervalMs) return true;
    for (const { sinceIndex } of this.#requests) if (sinceIndex > this.#checkpointIndex) return true;
    // Another checkpoint would end the digests that are being computed.
    if (this.#runningDigest !== null) return false;
    const retryMs = this.#requests.size > 0 ? RETRY_MS : RETRY_INTERVAL_FRACTION * checkpointIntervalMs;
    return ageMs >= retryMs && this.#digests.isMissedByAny(this.core.configurations.current, this.#checkpointIndex);
  }

  /** The checkpoint entry at `index` was applied, and nothing after it yet. */
  checkpointApplied(index: number): void {
    this.#switchToCheckpoint(index);
    const digest = this.parts.stateMachine.beginDigest();
    if (digest === null) {
      // A snapshot is being written.
      this.#broadcastDigest(NO_DIGEST);
      return;
    }
    this.#runningDigest = digest;
    this.loop.runInBackground(this.#compute(digest), (result) => {
      if (this.#runningDigest !== digest) return;
      this.#runningDigest = null;
      this.#broadcastDigest(result);
    });
  }

  /** The snapshot may have overtaken a checkpoint. */
  override snapshotInstalled(): void {
    this.#switchToCheckpoint(this.parts.stateMachine.appliedIndex);
    this.#broadcastDigest(NO_DIGEST);
  }

  #switchToCheckpoint(index: number): void {
    this.#runningDigest?.close();
    this.#runningDigest = null;
    this.#checkpointIndex = index;
    this.#appliedAtMs = this.parts.clock.monotonicMs();
    this.#lastLogged = '';
  }

  async #compute(digest: StateDigest): Promise<string> {
    for (;;) {
      await this.loop.waitForTimeSlice();
      const result = digest.isClosed ? NO_DIGEST : digest.next();
      if (result !== null) return result;
    }
  }

  #broadcastDigest(digest: string): void {
    const { core } = this;
    const message = { kind: 'stateDigest', index: this.#checkpointIndex, digest } as const;
    for (const id of members(core.configurations.current)) if (id !== core.id) sendMessage(this.parts, id, message);
    this.receive(core.id, message);
  }

  override linkUp(peer: NodeId): void {
    const reported = this.#digests.lastOf(this.core.id);
    if (reported !== undefined) sendMessage(this.parts, peer, reported);
  }

  /** A replica, perhaps this one, has a digest, or says that it has none. */
  receive(from: NodeId, message: StateDigestMessage): void {
    this.#digests.add(from, message);
    this.#compare();
  }

  /** What the members have told of the checkpoint that is compared. */
  #comparison(): Comparison & { readonly digests: ReadonlyMap<NodeId, string> } {
    const { current } = this.core.configurations;
    const digests = this.#digests.at(current, this.#checkpointIndex);
    return { ...compareDigests(current, digests), digests };
  }

  #compare(): void {
    const { id, leading } = this.core;
    const { digest, differing, digests } = this.#comparison();
    if (leading !== null && differing.length > 0) this.#report(digest, differing, digests);
    if (digest === NO_DIGEST || !differing.includes(id)) return;
    this.#takeOutOfService(
      `the state of node ${id} as of entry ${this.#checkpointIndex} has digest ${digests.get(id)}, but a majority of the voters has ${digest}`,
    );
  }

  #report(digest: string, differing: readonly NodeId[], digests: ReadonlyMap<NodeId, string>): void {
    const named = differing.map((id) => `node ${id}: ${digests.get(id)}`).join(', ');
    if (this.#lastLogged === named) return;
    this.#lastLogged = named;
    this.parts.logger.error(
      {
        code: 'DIVERGED',
        index: this.#checkpointIndex,
        majority: digest === NO_DIGEST ? 'none' : digest,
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
    if (outcome.digest !== NO_DIGEST && outcome.nodes.some(({ id, differs }) => id === core.id && differs))
      return outcome;
    // Also if this node stops: a check changes nothing, so the operator can ask the next leader.
    assertLeader(this.loop);
    if (this.#runningDigest !== null) return undefined;
    // A node that is not linked can tell nothing, so the leader does not wait for it.
    const isDisconnected = (id: NodeId) => id !== core.id && !this.parts.transport.isUp(id);
    const isComplete = outcome.nodes.every(({ id, digest }) => digest !== null || isDisconnected(id));
    return this.#checkpointIndex >= sinceIndex && isComplete ? outcome : undefined;
  }

  #outcome(): CheckOutcome {
    const { digest, differing, digests } = this.#comparison();
    const nodes = members(this.core.configurations.current).map((id) => {
      return { id, digest: digests.get(id) ?? null, differs: differing.includes(id) };
    });
    return { index: this.#checkpointIndex, digest, nodes };
  }
}

/** In the place of a digest: there is none. */
const NO_DIGEST = '';

/** What each replica has said last of its state, this one included. Some may be at a later checkpoint than others. */
class ReportedDigests {
  readonly #latestByNode = new Map<NodeId, StateDigestMessage>();

  /**
   * If a replica tells two digests in a row for one checkpoint, two processes run under its id, and neither counts.
   * This guards against accidents; only TLS keeps a stranger out (docs/security.md).
   */
  add(from: NodeId, message: StateDigestMessage): void {
    const before = this.#latestByNode.get(from);
    const isContradiction = before?.index === message.index && before.digest !== message.digest;
    this.#latestByNode.set(from, isContradiction ? { ...message, digest: NO_DIGEST } : message);
  }

  lastOf(id: NodeId): StateDigestMessage | undefined {
    return this.#latestByNode.get(id);
  }

  /** Whether a member has passed the checkpoint at `index` without a digest, and so will never tell one. */
  isMissedByAny(configuration: Configuration, index: number): boolean {
    return members(configuration).some((id) => {
      const reported = this.#latestByNode.get(id);
      return reported !== undefined && reported.index >= index && reported.digest === NO_DIGEST;
    });
  }

  /** The digests of the members that have told one for the checkpoint at `index`. */
  at(configuration: Configuration, index: number): Map<NodeId, string> {
    const digests = new Map<NodeId, string>();
    for (const id of members(configuration)) {
      const reported = this.#latestByNode.get(id);
      if (reported?.index === index && reported.digest !== NO_DIGEST) digests.set(id, reported.digest);
    }
    return digests;
  }
}

/** What the digests of one checkpoint say. */
interface Comparison {
  /** The digest that a majority of the voters has. `UNKNOWN` if there is none. */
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
  return { digest: NO_DIGEST, differing: distinct.size > 1 ? [...digests.keys()].sort(byId) : [] };
}

function byId(a: NodeId, b: NodeId): number {
  return a - b;
}

export const DIVERGED_REMEDY =
  'A bug, other versions or faulty memory made this replica differ. Check its memory and disk, move its data directory away, for ' +
  'analysis, and start it: the others fill it.';

/**
 * Takes this node out of service for good: its state is not that of the others. It takes no input any more, so it
 * neither votes, acknowledges nor serves, and closes its links, so that the others replace it at once if it leads.
 */
export function takeOutOfService(
  { logger, transport, meta, onFatal }: MutableContext,
  loop: Loop,
  reason: string,
): void {
  logger.error({ code: 'DIVERGED', remedy: DIVERGED_REMEDY }, reason);
  loop.stop({ kind: 'outOfService', reason });
  // Not through `MetaWriter`, because that needs the loop.
  const persisted = meta.persist({ divergence: reason }).catch((error: unknown) => {
    // The process goes on: after its end, the next one would serve, because it would not know.
    if (!isDiskFull(error)) throw error;
    logger.error(
      { err: error },
      'the disk is full, so this node will not know after a restart that it is out of service',
    );
  });
  Promise.all([persisted, transport.stop()]).catch(onFatal);
}
