import type { Heartbeat, Message, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { StoreView } from '../store-view.ts';
import { CommitNews } from './commit-news.ts';
import type { ClockedReply } from './messages.ts';
import { sendMessage } from './wire.ts';

/**
 * Sends the messages of the core, and adds what the core does not know. It holds `commit` messages back until the end
 * of the turn (`CommitNews`), measures how long heartbeats take, and writes this node's time into replies to them.
 */
export class Sender extends Component {
  readonly #view: Pick<StoreView, 'isFollowed'>;
  readonly #commitNews = new CommitNews();
  /** By peer: the heartbeat whose round trip is measured, one at a time. */
  readonly #timed = new Map<NodeId, { readonly term: number; readonly round: number; readonly sentAtMs: number }>();

  constructor(parts: Parts, loop: Loop, view: Pick<StoreView, 'isFollowed'>) {
    super(parts, loop);
    this.#view = view;
  }

  send(message: Message): void {
    const { parts } = this;
    switch (message.kind) {
      case 'commit':
        this.#commitNews.hold(message);
        return;
      case 'heartbeat':
        if (sendMessage(parts, message.to, message)) this.#startTiming(message);
        return;
      case 'heartbeatReply':
        // The spread comes last, because Node.js 20 takes microseconds for properties after one.
        sendMessage(parts, message.to, { wallMs: parts.clock.wallMs(), isFollowed: this.#view.isFollowed, ...message });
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

  #startTiming({ to, term, round }: Heartbeat): void {
    if (this.#timed.get(to)?.term === term) return;
    this.#timed.set(to, { term, round, sentAtMs: this.parts.clock.monotonicMs() });
  }

  /**
   * Returns when the heartbeat was sent that a peer has answered; null if it was not the timed one. Replies come in
   * order, so a reply to a later heartbeat shows that the timed one is lost.
   */
  heartbeatAnswered({ from: peer, round, isFollowed }: ClockedReply): number | null {
    this.#commitNews.follow(peer, isFollowed);
    const timed = this.#timed.get(peer);
    if (timed === undefined || round < timed.round) return null;
    this.#timed.delete(peer);
    if (round > timed.round) return null;
    const { clock, metrics } = this.parts;
    metrics.roundTrip(peer, clock.monotonicMs() - timed.sentAtMs);
    return timed.sentAtMs;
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
