import { readBatchHeader } from '../../kv/operations/batch.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { Append, Commit, Entry, Heartbeat, Message, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { TimedHeartbeatReply } from './messages.ts';
import { sendMessage } from './wire.ts';

/** Told of each heartbeat that has left. */
interface HeartbeatListener {
  heartbeatSent(heartbeat: Heartbeat): void;
}

/**
 * Sends the messages of the core. It holds `commit` messages back until the end of the turn (`CommitNews`), and adds to
 * replies to heartbeats the two fields that the core does not know (`ClockedReply`).
 */
export class Sender extends Component {
  readonly #wantsCommits: () => boolean;
  readonly #clusterClock: HeartbeatListener;
  readonly #commitNotifier = new CommitNotifier();

  /** @param wantsCommits whether this node asks its leader to tell it of each commit at once */
  constructor(parts: Parts, loop: Loop, wantsCommits: () => boolean, clusterClock: HeartbeatListener) {
    super(parts, loop);
    this.#wantsCommits = wantsCommits;
    this.#clusterClock = clusterClock;
  }

  send(message: Message): void {
    const { parts } = this;
    switch (message.kind) {
      case 'commit':
        this.#commitNotifier.hold(message);
        return;
      case 'heartbeat':
        if (sendMessage(parts, message.to, message)) this.#clusterClock.heartbeatSent(message);
        return;
      case 'heartbeatReply':
        // The spread comes last, because Node.js 20 takes microseconds for properties after one.
        sendMessage(parts, message.to, {
          wallMs: parts.clock.wallMs(),
          wantsCommits: this.#wantsCommits(),
          ...message,
        });
        return;
      case 'append':
        this.#commitNotifier.appended(message);
        break;
      case 'readIndexReply':
        // The reader can serve its clients only once it knows that the entry is committed.
        this.#sendCommit(message.to);
        break;
    }
    sendMessage(parts, message.to, message);
  }

  handleHeartbeatReply({ from, wantsCommits }: TimedHeartbeatReply): void {
    this.#commitNotifier.setWantsAll(from, wantsCommits);
  }

  /** To be called after the appends of a turn were sent: they say what is committed, which may be enough. */
  sendCommits(): void {
    for (const peer of this.#commitNotifier.waitingPeers) this.#sendCommit(peer);
  }

  #sendCommit(peer: NodeId): void {
    const message = this.#commitNotifier.takeHeld(peer);
    if (message !== undefined) sendMessage(this.parts, peer, message);
  }
}

/**
 * Which followers must hear at once how far the log is committed. The others learn it from the next append or heartbeat
 * (docs/why/raft.md, "A commit is told at once to those who wait"). A follower waits if it has proposed an entry,
 * because its clients wait for the result; for every entry that is no data, because it may change what the follower is
 * allowed to do; and for every entry at all if it asks for that, because its clients watch for changes.
 *
 * Safety does not depend on this: a message that is dropped here only makes a follower wait longer.
 */
class CommitNotifier {
  /** By follower: the newest message that was not sent. A later append, which says as much, replaces it. */
  readonly #held = new Map<NodeId, Commit>();
  /** By follower: the last entry that it waits for. Absent once it was told that this entry is committed. */
  readonly #awaitedIndexes = new Map<NodeId, number>();
  /** The followers that have asked to be told of each commit. */
  readonly #peersWantingAll = new Set<NodeId>();

  /** Keeps a message until `take`. */
  hold(message: Commit): void {
    this.#held.set(message.to, message);
  }

  /** An append is being sent, which says how far the log is committed. */
  appended({ to, commitIndex, entries }: Append): void {
    this.#held.delete(to);
    this.#markNotified(to, commitIndex);
    const awaitsAll = this.#peersWantingAll.has(to);
    for (const entry of entries) if (awaitsAll || isAwaited(entry, to)) this.#awaitedIndexes.set(to, entry.index);
  }

  /** `peer` says in each reply to a heartbeat whether it wants to be told of each commit. */
  setWantsAll(peer: NodeId, wantsAll: boolean): void {
    if (wantsAll) this.#peersWantingAll.add(peer);
    else this.#peersWantingAll.delete(peer);
  }

  /** Removes and returns the message for `peer`, if there is one that it does not know yet. */
  takeHeld(peer: NodeId): Commit | undefined {
    const message = this.#held.get(peer);
    if (message === undefined) return undefined;
    this.#held.delete(peer);
    this.#markNotified(peer, message.commitIndex);
    return message;
  }

  /** The followers that wait for news. `take` may be called while they are visited. */
  get waitingPeers(): IterableIterator<NodeId> {
    return this.#awaitedIndexes.keys();
  }

  #markNotified(peer: NodeId, commitIndex: number): void {
    if ((this.#awaitedIndexes.get(peer) ?? 0) <= commitIndex) this.#awaitedIndexes.delete(peer);
  }
}

function isAwaited({ kind, bytes }: Entry, follower: NodeId): boolean {
  return kind !== 'data' || readBatchHeader(bytes, ENTRY_HEADER_BYTES).proposer === follower;
}
