import { createCheckpointBatch } from '../../kv/operations/batch.ts';
import type { StateDigest } from '../../kv/state-digest.ts';
import { acceptsProposals } from '../../raft/local-log.ts';
import { members } from '../../raft/state/configuration.ts';
import { isQuorumOf } from '../../raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { Configuration, NodeId } from '../../raft/state/types.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import { Component } from '../component.ts';
import type { ContextWithMutable, MutableContext } from '../context.ts';
import { LeaderEntryTracker } from '../leader-entry.ts';
import type { Loop } from '../node-loop.ts';
import type { StateDigestMessage } from '../peers/messages.ts';
import { sendMessage } from '../peers/wire.ts';
import type { CheckOutcome } from '../replica.ts';
import { assertLeader, RejectedError, runLeaderRequest } from './leader-requests.ts';

/**
 * Detects diverged replicas (docs/internals/design/storage.md, "Replicas compare state digests"). At each checkpoint
 * entry, every replica computes a digest of its state in time slices and sends it to all members. A replica whose
 * digest differs from that of a majority of voters takes itself out of service. Digests are accepted only from the node
 * that computed them, so no single node can force another out of service. The leader also reports the result.
 *
 * An incremental digest would cost two hashes per write and never recheck stored items. Snapshot files cannot be
 * compared, because nodes take them at different indexes.
 */

/**
 * A replica that is writing a snapshot skips the checkpoint. The leader then retries after this fraction of the
 * checkpoint interval, or after `SKIPPED_CHECKPOINT_RETRY_MS` if an operator is waiting.
 */
const RETRY_INTERVAL_FRACTION = 0.1;
const SKIPPED_CHECKPOINT_RETRY_MS = 1_000;
/** The timeout of a check is this base plus a per-item allowance of ten times the digest cost on an idle machine. */
const CHECK_TIMEOUT_BASE_MS = 60_000;
const CHECK_TIMEOUT_MS_PER_ITEM = 0.01;

export class StateCheck extends Component<ContextWithMutable<'stateMachine'>> {
  readonly #takeOutOfService: (reason: string) => void;
  /** The digest computation in progress on this replica, if any. */
  #runningDigest: StateDigest | null = null;
  /** The index of the checkpoint being compared (the newest applied on this replica), and when it was applied. */
  #checkpointIndex = 0;
  #checkpointAppliedAtMs = this.context.clock.monotonicMs();
  readonly #digests = new ReportedDigests();
  /** Pending check requests, each waiting for a checkpoint at or after `sinceIndex`. */
  readonly #requests = new Set<{ readonly sinceIndex: number }>();
  /** Tracks the most recent checkpoint entry appended by this leader. */
  readonly #checkpointEntry = new LeaderEntryTracker(this.context, this.loop);
  /** The mismatch last logged for the current checkpoint, to avoid duplicate log lines. */
  #lastLoggedMismatch = '';

  constructor(context: ContextWithMutable<'stateMachine'>, loop: Loop, takeOutOfService: (reason: string) => void) {
    super(context, loop);
    this.#takeOutOfService = takeOutOfService;
    // WAL replay may have applied a checkpoint without computing its digest.
    const index = context.stateMachine.appliedIndex;
    if (index > 0) this.#digests.add(context.nodeId, { kind: 'stateDigest', index, digest: NO_DIGEST });
  }

  /** Names the replicas whose states differ when no digest has a majority. Otherwise empty. */
  get problem(): string {
    if (this.core.leading === null) return '';
    const { digest, differing } = this.#compareReportedDigests();
    if (digest !== NO_DIGEST || differing.length === 0) return '';
    return `the states of nodes ${differing.join(', ')} differ as of entry ${this.#checkpointIndex}, and no majority has the same`;
  }

  /**
   * Appends a checkpoint and resolves once all connected members have reported their digests, or after a timeout.
   *
   * @throws RaftkvError NOT_LEADER (`NotLeaderError`), or CHECK_REFUSED if too many checks are pending or the
   * checkpoint is not applied before the timeout
   */
  async check(): Promise<CheckOutcome> {
    const sinceIndex = this.core.log.lastIndex + 1;
    const request = { sinceIndex };
    this.#requests.add(request);
    return runLeaderRequest(this.loop, {
      start: () => this.#appendCheckpointIfDue(this.context.clock.monotonicMs()),
      poll: () => this.#outcomeSince(sinceIndex),
      timeoutMs: CHECK_TIMEOUT_BASE_MS + this.context.stateMachine.items * CHECK_TIMEOUT_MS_PER_ITEM,
      onAbort: (reason, text) => {
        // Do not return the digests of an earlier checkpoint, which would be mistaken for the current state.
        if (this.#checkpointIndex >= sinceIndex) return this.#outcome();
        const what =
          reason === 'BUSY' ? text : 'no states were compared, because the checkpoint was not committed in time';
        throw new RejectedError('CHECK_REFUSED', reason, what, 'Try again; `raftkv status` shows what is missing.');
      },
    }).finally(() => this.#requests.delete(request));
  }

  override onTimer(nowMs: number): void {
    this.#appendCheckpointIfDue(nowMs);
  }

  #appendCheckpointIfDue(nowMs: number): void {
    if (
      acceptsProposals(this.core) &&
      !this.#checkpointEntry.isPending &&
      this.#isCheckpointDue(nowMs - this.#checkpointAppliedAtMs)
    )
      this.#checkpointEntry.append({ kind: 'propose', batches: [createCheckpointBatch(ENTRY_HEADER_BYTES)] });
  }

  #isCheckpointDue(ageMs: number): boolean {
    const { checkpointIntervalMs } = this.context.limits;
    if (ageMs >= checkpointIntervalMs) return true;
    for (const { sinceIndex } of this.#requests) if (sinceIndex > this.#checkpointIndex) return true;
    // A new checkpoint would cancel the digest computations in progress.
    if (this.#runningDigest !== null) return false;
    const retryMs =
      this.#requests.size > 0 ? SKIPPED_CHECKPOINT_RETRY_MS : RETRY_INTERVAL_FRACTION * checkpointIntervalMs;
    return (
      ageMs >= retryMs && this.#digests.wasSkippedByAnyMember(this.core.configurations.current, this.#checkpointIndex)
    );
  }

  /**
   * Starts computing the digest. Called after the checkpoint entry at `index` is applied and before any later entry is.
   */
  onCheckpointApplied(index: number): void {
    this.#switchToCheckpoint(index);
    const digest = this.context.stateMachine.beginDigest();
    if (digest === null) {
      // No digest can be computed while a snapshot is being written.
      this.#broadcastDigest(NO_DIGEST);
      return;
    }
    this.#runningDigest = digest;
    this.loop.runInBackground(this.#computeDigest(digest), (result) => {
      if (this.#runningDigest !== digest) return;
      this.#runningDigest = null;
      this.#broadcastDigest(result);
    });
  }

  /** The installed snapshot may have skipped a checkpoint, so report that this replica has no digest. */
  override onSnapshotInstalled(): void {
    this.#switchToCheckpoint(this.context.stateMachine.appliedIndex);
    this.#broadcastDigest(NO_DIGEST);
  }

  #switchToCheckpoint(index: number): void {
    this.#runningDigest?.close();
    this.#runningDigest = null;
    this.#checkpointIndex = index;
    this.#checkpointAppliedAtMs = this.context.clock.monotonicMs();
    this.#lastLoggedMismatch = '';
  }

  async #computeDigest(digest: StateDigest): Promise<string> {
    for (;;) {
      await this.loop.waitForTimeSlice();
      const result = digest.isClosed ? NO_DIGEST : digest.next();
      if (result !== null) return result;
    }
  }

  #broadcastDigest(digest: string): void {
    const { core } = this;
    const message = { kind: 'stateDigest', index: this.#checkpointIndex, digest } as const;
    for (const id of members(core.configurations.current)) if (id !== core.id) sendMessage(this.context, id, message);
    this.receive(core.id, message);
  }

  override onPeerConnected(peer: NodeId): void {
    const reported = this.#digests.latestFrom(this.core.id);
    if (reported !== undefined) sendMessage(this.context, peer, reported);
  }

  /**
   * Records a replica's digest (possibly this node's own), or its report that it has none, and compares the digests.
   */
  receive(from: NodeId, message: StateDigestMessage): void {
    this.#digests.add(from, message);
    this.#handleDigestMismatch();
  }

  /** Compares the digests that members have reported for the current checkpoint. */
  #compareReportedDigests(): DigestComparison & { readonly digests: ReadonlyMap<NodeId, string> } {
    const { current } = this.core.configurations;
    const digests = this.#digests.digestsAt(current, this.#checkpointIndex);
    return { ...compareDigests(current, digests), digests };
  }

  #handleDigestMismatch(): void {
    const { id, leading } = this.core;
    const { digest, differing, digests } = this.#compareReportedDigests();
    if (leading !== null && differing.length > 0) this.#logMismatch(digest, differing, digests);
    if (digest === NO_DIGEST || !differing.includes(id)) return;
    this.#takeOutOfService(
      `the state of node ${id} as of entry ${this.#checkpointIndex} has digest ${digests.get(id)}, but a majority of the voters has ${digest}`,
    );
  }

  #logMismatch(digest: string, differing: readonly NodeId[], digests: ReadonlyMap<NodeId, string>): void {
    const named = differing.map((id) => `node ${id}: ${digests.get(id)}`).join(', ');
    if (this.#lastLoggedMismatch === named) return;
    this.#lastLoggedMismatch = named;
    this.context.logger.error(
      {
        code: 'DIVERGED',
        index: this.#checkpointIndex,
        majority: digest === NO_DIGEST ? 'none' : digest,
        remedy: DIVERGED_REMEDY,
      },
      `the states of the replicas differ: ${named}`,
    );
  }

  /** Returns the result for a checkpoint at or after `sinceIndex`, or undefined while digests are still missing. */
  #outcomeSince(sinceIndex: number): CheckOutcome | undefined {
    const { core } = this;
    const outcome = this.#outcome();
    // This node has diverged and is going out of service, so this result is final.
    if (outcome.digest !== NO_DIGEST && outcome.nodes.some(({ id, differs }) => id === core.id && differs))
      return outcome;
    // Throws even if this node is stopping: a check is read-only, so the operator can safely retry on the next leader.
    assertLeader(this.loop);
    if (this.#runningDigest !== null) return undefined;
    // Do not wait for disconnected nodes, which cannot report a digest.
    const isDisconnected = (id: NodeId) => id !== core.id && !this.context.transport.isUp(id);
    const isComplete = outcome.nodes.every(({ id, digest }) => digest !== null || isDisconnected(id));
    return this.#checkpointIndex >= sinceIndex && isComplete ? outcome : undefined;
  }

  #outcome(): CheckOutcome {
    const { digest, differing, digests } = this.#compareReportedDigests();
    const nodes = members(this.core.configurations.current).map((id) => {
      return { id, digest: digests.get(id) ?? null, differs: differing.includes(id) };
    });
    return { index: this.#checkpointIndex, digest, nodes };
  }
}

/** Placeholder for a missing digest. */
const NO_DIGEST = '';

/** The latest digest reported by each replica, including this one. Replicas may be at different checkpoints. */
class ReportedDigests {
  readonly #latestByNode = new Map<NodeId, StateDigestMessage>();

  /**
   * Records a digest. Two different digests in a row for the same checkpoint mean that two processes are running under
   * one node id, so neither counts. This guards against accidents; only TLS keeps out attackers
   * (docs/guides/security.md).
   */
  add(from: NodeId, message: StateDigestMessage): void {
    const before = this.#latestByNode.get(from);
    const isContradiction = before?.index === message.index && before.digest !== message.digest;
    this.#latestByNode.set(from, isContradiction ? { ...message, digest: NO_DIGEST } : message);
  }

  latestFrom(id: NodeId): StateDigestMessage | undefined {
    return this.#latestByNode.get(id);
  }

  /**
   * Whether any member has passed the checkpoint at `index` without computing a digest and so will never report one.
   */
  wasSkippedByAnyMember(configuration: Configuration, index: number): boolean {
    return members(configuration).some((id) => {
      const reported = this.#latestByNode.get(id);
      return reported !== undefined && reported.index >= index && reported.digest === NO_DIGEST;
    });
  }

  /** Returns the digests that members have reported for the checkpoint at `index`. */
  digestsAt(configuration: Configuration, index: number): Map<NodeId, string> {
    const digests = new Map<NodeId, string>();
    for (const id of members(configuration)) {
      const reported = this.#latestByNode.get(id);
      if (reported?.index === index && reported.digest !== NO_DIGEST) digests.set(id, reported.digest);
    }
    return digests;
  }
}

/** The result of comparing the digests of one checkpoint. */
interface DigestComparison {
  /** The digest shared by a majority of voters, or `NO_DIGEST` if there is no majority. */
  readonly digest: string;
  /** The nodes that disagree with the majority. If the digests differ and none has a majority, all reporting nodes. */
  readonly differing: readonly NodeId[];
}

/**
 * Compares the replicas' digests at one checkpoint. Only a majority of voters can establish the correct state: if two
 * voters of two disagree, both are listed as differing and neither is considered correct.
 */
export function compareDigests(configuration: Configuration, digests: ReadonlyMap<NodeId, string>): DigestComparison {
  const distinct = new Set(digests.values());
  for (const digest of distinct) {
    if (!isQuorumOf(configuration, (id) => digests.get(id) === digest)) continue;
    const differing = [...digests].filter(([, other]) => other !== digest).map(([id]) => id);
    return { digest, differing: differing.sort(compareNodeIds) };
  }
  return { digest: NO_DIGEST, differing: distinct.size > 1 ? [...digests.keys()].sort(compareNodeIds) : [] };
}

function compareNodeIds(a: NodeId, b: NodeId): number {
  return a - b;
}

export const DIVERGED_REMEDY =
  'This replica diverged because of a bug, a version mismatch or faulty memory. Check its memory and disk, move its data directory away, for ' +
  'analysis, and start it: it will resync from the other nodes.';

/**
 * Permanently takes this node out of service because its state has diverged. It stops processing input, so it no longer
 * votes, acknowledges entries or serves clients. It also closes its peer connections, so that if it was the leader the
 * others replace it immediately.
 */
export function takeOutOfService(
  { logger, transport, meta, onFatal }: MutableContext,
  loop: Loop,
  reason: string,
): void {
  logger.error({ code: 'DIVERGED', remedy: DIVERGED_REMEDY }, reason);
  loop.stop({ kind: 'outOfService', reason });
  // This bypasses `MetaWriter`, which needs a running loop.
  const persisted = meta.persist({ divergence: reason }).catch((error: unknown) => {
    // Keep running if the disk is full: a restarted process would not know about the divergence and would serve bad
    // data.
    if (!isDiskFull(error)) throw error;
    logger.error(
      { err: error },
      'the disk is full, so this node will not know after a restart that it is out of service',
    );
  });
  Promise.all([persisted, transport.stop()]).catch(onFatal);
}
