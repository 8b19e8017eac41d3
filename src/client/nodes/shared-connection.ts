/**
 * One connection that carries many subscriptions (docs/reference/memcached-protocol.md, "Sharing a connection"). It
 * routes the node's lines to them, and never reconnects: `shared-streams.ts` does.
 */
import { RaftkvError } from '../../base/errors.ts';
import { TOO_MANY_SUBSCRIPTIONS, TOO_MANY_USER_SUBSCRIPTIONS } from '../../memcached/reply-texts.ts';
import type { Connection } from './connection.ts';
import type { Endpoint } from './endpoints.ts';
import { connectionError, describeReply, ERROR_REPLY, isDenial, permissionDeniedError } from './outcomes.ts';
import type { Reply } from './reply-reader.ts';
import type { NodeSelector } from './selector.ts';
import { HEARTBEAT_TIMEOUT_MS, type StreamEvents } from './subscription-stream.ts';

/** Makes a subscription to one key join that key's lock queue, and load only at its turn. */
export interface TurnRequest {
  readonly turnMs: number;
  waitedMs(): number;
  /** Called when the request has been sent to a node, and when that connection is lost. */
  onQueuedChange(isQueued: boolean): void;
}

export interface SharedStream extends StreamEvents {
  readonly turn?: TurnRequest | undefined;
  /** Whether the subscription may have a connection of its own if it cannot share one. If not, it ends instead. */
  readonly mayFallBack: boolean;
  /** The user may not read the items. Unless the caller removes the subscription, it is retried. */
  onDenied(error: RaftkvError): void;
  /** The subscription cannot continue, so the caller must remove it. */
  onEnded(reason: unknown): void;
  /** The node is alive, but has not yet sent everything that this subscription is waiting for. */
  onHeartbeat(): void;
  /** The items that were last committed were still current at this later position. */
  onPosition(position: string): void;
}

interface ConnectionOwner {
  /** `state` is no longer `connecting`. */
  onReady(): void;
  /** The node is at its limit, and the subscription has been removed. */
  onRefused(stream: SharedStream, reason: string): void;
  /** The user is at their limit, and the subscription has been removed. */
  onUserAtLimit(stream: SharedStream, error: RaftkvError): void;
  /** The user may not read the items, and the subscription has been removed. */
  onDenied(stream: SharedStream, error: RaftkvError): void;
  onClosed(error: RaftkvError): void;
}

interface Member {
  readonly id: number;
  readonly stream: SharedStream;
  /** `#positionCount` at its last `EN`; Infinity before the first. Only later heartbeats apply to it. */
  positionCountAtEnd: number;
}

/** No subscription has this id, so a node answers `NOT_FOUND`. */
const SHARING_PROBE = 'unfollow 0\r\n';

export class SharedConnection {
  readonly node: Endpoint;
  state: 'connecting' | 'sharing' = 'connecting';
  readonly #owner: ConnectionOwner;
  readonly #connection: Connection<string>;
  readonly #members = new Map<SharedStream, Member>();
  readonly #membersById = new Map<number, Member>();
  /** The subscriptions that wait for their initial items or for a sync. */
  readonly #waitingStreams = new Set<SharedStream>();
  /** For each unanswered request, the id of the subscription that gets the reply; 0 for none. */
  readonly #requesterIds: number[] = [];
  #lastId = 0;
  /** The subscription whose update is arriving. */
  #updatedId = 0;
  /** The last position in a heartbeat, and how many there have been. */
  #position = '';
  #positionCount = 0;

  constructor(selector: NodeSelector, node: Endpoint, owner: ConnectionOwner) {
    this.node = node;
    this.#owner = owner;
    this.#connection = selector.connect<string>(
      node,
      {
        onReady: () => this.#connection.send('', Buffer.from(SHARING_PROBE)),
        hasMoreLines: (_, reply) => this.#handleLine(reply),
        onTimeout: () => this.#connection.fail(`no heartbeat within ${HEARTBEAT_TIMEOUT_MS} ms`),
        onClosed: (info) => owner.onClosed(connectionError(info)),
      },
      HEARTBEAT_TIMEOUT_MS,
    );
  }

  /** Only in the state `sharing`. */
  add(stream: SharedStream): void {
    const { turn } = stream;
    const member = { id: ++this.#lastId, stream, positionCountAtEnd: Number.POSITIVE_INFINITY };
    this.#members.set(stream, member);
    this.#membersById.set(member.id, member);
    const flag = turn ? ` W${Math.ceil(turn.turnMs)},${Math.floor(turn.waitedMs())}` : '';
    if (turn === undefined) this.#waitingStreams.add(stream);
    this.#send(`${stream.createRequest()} I${member.id}${flag}`, member.id);
    stream.onSubscribed();
  }

  remove(stream: SharedStream): void {
    const member = this.#members.get(stream);
    if (member === undefined) return;
    this.#members.delete(stream);
    this.#membersById.delete(member.id);
    this.#waitingStreams.delete(stream);
    // Also sent after a denial. A partitioned node can deny requests, which must not pass for heartbeats, but it cannot
    // answer this one.
    this.#send(`unfollow ${member.id}`, 0);
  }

  /** Only an unanswered request reveals a frozen or partitioned node before its heartbeat is overdue. */
  ping(): void {
    if (this.state === 'sharing' && this.#requesterIds.length === 0) this.#send(SHARING_PROBE.trimEnd(), 0);
  }

  requestSync(stream: SharedStream): void {
    const member = this.#members.get(stream);
    if (member === undefined) return;
    this.#waitingStreams.add(stream);
    this.#send(`mn I${member.id}`, member.id);
  }

  markCaughtUp(stream: SharedStream): void {
    this.#waitingStreams.delete(stream);
  }

  /** Passes on the last heartbeat's position only now, so that a heartbeat costs nothing per subscription. */
  close(): void {
    this.#connection.destroy();
    for (const { stream, positionCountAtEnd } of this.#members.values())
      if (positionCountAtEnd < this.#positionCount) stream.onPosition(this.#position);
  }

  #send(line: string, requesterId: number): void {
    this.#requesterIds.push(requesterId);
    if (this.#connection.isOpen) this.#connection.send('', Buffer.from(`${line}\r\n`));
  }

  /**
   * Returns false to complete the connection's oldest request. The probe stays pending and each reply completes the
   * request before its own, so there is always one that the stream counts as the response to.
   */
  #handleLine(reply: Reply): boolean {
    const { line } = reply;
    const isProbeReply = this.state === 'connecting';
    const isReply = line === 'OK' || line === 'MN' || line === 'NOT_FOUND' || ERROR_REPLY.test(line);
    if (isProbeReply) this.#handleProbeReply(line);
    else if (isReply) this.#handleReply(reply);
    else this.#handlePushedLine(reply);
    if (this.#requesterIds.length === 0 && this.#waitingStreams.size === 0) this.#connection.markStreamIdle();
    return isProbeReply ? this.state === 'sharing' : !isReply;
  }

  #handleProbeReply(line: string): void {
    if (line === 'NOT_FOUND') {
      this.state = 'sharing';
      this.#owner.onReady();
    } else this.#connection.fail(describeReply(line));
  }

  #handleReply(reply: Reply): void {
    const { line } = reply;
    const stream = this.#membersById.get(this.#requesterIds.shift() ?? 0)?.stream;
    if (line === 'MN') stream?.onLine(reply);
    else if (isDenial(line)) this.#handleDenial(stream, line);
    else if (line === TOO_MANY_USER_SUBSCRIPTIONS) {
      if (stream === undefined) return;
      this.remove(stream);
      const remedy = 'Abort the subscriptions that are no longer needed, or follow a prefix instead of many keys.';
      const error = new RaftkvError('NOT_DONE', `nothing was changed: ${describeReply(line)}`, remedy);
      this.#owner.onUserAtLimit(stream, error);
    } else if (line === TOO_MANY_SUBSCRIPTIONS) {
      if (stream === undefined) return;
      this.remove(stream);
      this.#owner.onRefused(stream, describeReply(line));
    } else if (ERROR_REPLY.test(line)) this.#connection.fail(describeReply(line));
  }

  #handlePushedLine(reply: Reply): void {
    const { line } = reply;
    const word = line.slice(0, 2);
    if (word === 'ID') this.#updatedId = Number(line.slice(3));
    else if (word === 'HB') this.#handleHeartbeat(line.slice(3));
    else if (word === 'PS') this.#send('mn', 0);
    else if (word === 'DN') this.#handleDenial(this.#membersById.get(Number.parseInt(line.slice(3), 10))?.stream, line);
    else {
      // Updates keep arriving until the node has received an `unfollow`.
      const member = this.#membersById.get(this.#updatedId);
      if (member !== undefined && word === 'EN') member.positionCountAtEnd = this.#positionCount;
      member?.stream.onLine(reply);
    }
  }

  /** As a member, it would take the position of later heartbeats, and resume after the changes that it has missed. */
  #handleDenial(stream: SharedStream | undefined, line: string): void {
    if (stream === undefined) return;
    this.remove(stream);
    this.#owner.onDenied(stream, permissionDeniedError(line));
  }

  #handleHeartbeat(position: string): void {
    for (const stream of this.#waitingStreams) stream.onHeartbeat();
    if (position === '') return;
    this.#position = position;
    this.#positionCount++;
  }
}
