// Sends the Raft core's outgoing messages, and decides which followers need immediate notice of a commit.

import { readBatchHeader } from '../../kv/operations/batch.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { Append, Commit, Entry, Heartbeat, Message, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { ReplicaContext } from '../context.ts';
import type { Loop } from '../node-loop.ts';
import type { TimedHeartbeatReply } from './messages.ts';
import { sendMessage } from './wire.ts';

/** Notified of every heartbeat that is sent. */
interface HeartbeatListener {
  onHeartbeatSent(heartbeat: Heartbeat): void;
}

/**
 * Sends the core's messages. It defers `commit` messages to the end of the event loop iteration (`CommitNotifier`) and
 * adds the fields of `TimedHeartbeatReply` to heartbeat responses.
 */
export class Sender extends Component {
  readonly #wantsCommits: () => boolean;
  readonly #clusterClock: HeartbeatListener;
  readonly #commitNotifier = new CommitNotifier();

  /** @param wantsCommits returns whether this node wants its leader to notify it of every commit immediately */
  constructor(context: ReplicaContext, loop: Loop, wantsCommits: () => boolean, clusterClock: HeartbeatListener) {
    super(context, loop);
    this.#wantsCommits = wantsCommits;
    this.#clusterClock = clusterClock;
  }

  send(message: Message): void {
    const { context } = this;
    switch (message.kind) {
      case 'commit':
        this.#commitNotifier.defer(message);
        return;
      case 'heartbeat':
        if (sendMessage(context, message.to, message)) this.#clusterClock.onHeartbeatSent(message);
        return;
      case 'heartbeatReply':
        // The spread goes last because properties after a spread cost microseconds on Node.js 20.
        sendMessage(context, message.to, {
          wallMs: context.clock.wallMs(),
          wantsCommits: this.#wantsCommits(),
          ...message,
        });
        return;
      case 'append':
        this.#commitNotifier.onAppendSent(message);
        break;
      case 'readIndexReply':
        // The follower can serve the read only once it knows that the read index is committed.
        this.#sendCommit(message.to);
        // The read may start a subscription, which the follower can report only in its next heartbeat response.
        this.#commitNotifier.setWantsEveryCommit(message.to, true);
        break;
    }
    sendMessage(context, message.to, message);
  }

  handleHeartbeatReply({ from, wantsCommits }: TimedHeartbeatReply): void {
    this.#commitNotifier.setWantsEveryCommit(from, wantsCommits);
  }

  /**
   * Sends the deferred `commit` messages. Call after the iteration's appends, which carry the commit index and may make
   * them unnecessary.
   */
  sendCommits(): void {
    for (const peer of this.#commitNotifier.waitingPeers) this.#sendCommit(peer);
  }

  #sendCommit(peer: NodeId): void {
    const message = this.#commitNotifier.takeDeferred(peer);
    if (message !== undefined) sendMessage(this.context, peer, message);
  }
}

/**
 * Tracks which followers need immediate notice when the commit index advances. The others learn it from the next append
 * or heartbeat (docs/internals/design/raft.md, "Commit notifications"). A follower is considered to be waiting
 * for:
 *
 * - entries that it proposed, because its clients are waiting for the results;
 * - all entries other than `data`, because they may change what the follower is allowed to do;
 * - every entry, if it has subscribers, or a recent read that may have started a subscription.
 *
 * Safety does not depend on this: dropping a message here only delays a follower.
 *
 * The replica makes this decision, because the core does not know where clients are connected. Heartbeat responses
 * report a follower's subscribers, so a read counts until the next response.
 */
class CommitNotifier {
  /** The newest unsent `commit` message per follower. A later append carries the same information and discards it. */
  readonly #deferredCommits = new Map<NodeId, Commit>();
  /**
   * The index of the last entry that each follower is waiting for. Removed once the follower is told that it is
   * committed.
   */
  readonly #awaitedIndexes = new Map<NodeId, number>();
  /** The followers that have requested notice of every commit. */
  readonly #peersWantingEveryCommit = new Set<NodeId>();

  /** Defers a `commit` message until `takeDeferred` is called. */
  defer(message: Commit): void {
    this.#deferredCommits.set(message.to, message);
    // Decided here rather than for each append, to cover the entries that were sent before the follower's request.
    if (this.#peersWantingEveryCommit.has(message.to)) this.#awaitedIndexes.set(message.to, message.index);
  }

  /** Records an outgoing append, which also tells the follower the commit index. */
  onAppendSent({ to, commitIndex, entries }: Append): void {
    this.#deferredCommits.delete(to);
    this.#markNotified(to, commitIndex);
    for (const entry of entries) if (isFollowerAwaitingCommitOf(entry, to)) this.#awaitedIndexes.set(to, entry.index);
  }

  /** Records whether `peer` wants notice of every commit, until its next heartbeat response. */
  setWantsEveryCommit(peer: NodeId, wantsAll: boolean): void {
    if (wantsAll) this.#peersWantingEveryCommit.add(peer);
    else this.#peersWantingEveryCommit.delete(peer);
  }

  /** Removes and returns the deferred `commit` message for `peer`, if any. */
  takeDeferred(peer: NodeId): Commit | undefined {
    const message = this.#deferredCommits.get(peer);
    if (message === undefined) return undefined;
    this.#deferredCommits.delete(peer);
    this.#markNotified(peer, message.commitIndex);
    return message;
  }

  /** The followers waiting for a commit notice. It is safe to call `takeDeferred` while iterating. */
  get waitingPeers(): IterableIterator<NodeId> {
    return this.#awaitedIndexes.keys();
  }

  #markNotified(peer: NodeId, commitIndex: number): void {
    if ((this.#awaitedIndexes.get(peer) ?? 0) <= commitIndex) this.#awaitedIndexes.delete(peer);
  }
}

function isFollowerAwaitingCommitOf({ kind, bytes }: Entry, follower: NodeId): boolean {
  return kind !== 'data' || readBatchHeader(bytes, ENTRY_HEADER_BYTES).proposer === follower;
}
