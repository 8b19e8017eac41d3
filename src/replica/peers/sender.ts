import type { Heartbeat, Message, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import { CommitNews } from './commit-news.ts';
import type { ClockedReply } from './messages.ts';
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
  readonly #commitNews = new CommitNews();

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
        this.#commitNews.hold(message);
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
        this.#commitNews.appended(message);
        break;
      case 'readIndexReply':
        // The reader can serve its clients only once it knows that the entry is committed.
        this.#sendCommit(message.to);
        break;
    }
    sendMessage(parts, message.to, message);
  }

  heartbeatAnswered({ from, wantsCommits }: ClockedReply): void {
    this.#commitNews.setWantsAll(from, wantsCommits);
  }

  /** To be called after the appends of a turn were sent: they say what is committed, which may be enough. */
  sendCommits(): void {
    for (const peer of this.#commitNews.waiting) this.#sendCommit(peer);
  }

  #sendCommit(peer: NodeId): void {
    const message = this.#commitNews.take(peer);
    if (message !== undefined) sendMessage(this.parts, peer, message);
  }
}
