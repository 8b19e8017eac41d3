/**
 * Failover with exactly-once writes (docs/reference/memcached-protocol.md, Sessions).
 *
 * Every node serves every key, so the client uses one node at a time. If that node dies or stops responding, the client
 * fails over to the next one and resends all pending requests. In a session, writes carry sequence numbers, so each
 * still takes effect once. Without a session, a write whose outcome is unknown is resent only if its `RequestEffect`
 * allows. In a session, failing over is therefore cheap enough to do early, as soon as `health-check.ts` finds a better
 * node.
 *
 * Reads have their own connection: a node responds in order, so a read sent after a write would wait until that write
 * is on disk. Only a read that must see a pending write uses the write connection (`key-order.ts`).
 *
 * ## Connection states (`Channel.state`)
 *
 * Calls are sent only in `ready`. The handshake starts in `probing` if a transaction is pending and the node has not
 * yet accepted a `begin` on this connection, and otherwise in `resuming`.
 *
 * | State          | Event                                                   | Action               | Next state     |
 * | -------------- | ------------------------------------------------------- | -------------------- | -------------- |
 * | dialing        | connected, for writes of a sender with `hasSession`     |                      | (handshake)    |
 * |                | connected, otherwise                                    | send pending calls   | ready          |
 * | probing        | `begin` is accepted                                     | send `abort`         | resuming       |
 * |                | node failure, or a transaction may have arrived earlier | fail over            | (retired)      |
 * |                | any other response: transactions are unsupported        | fail transactions    | resuming       |
 * | resuming       | node failure                                            | fail over            | (retired)      |
 * |                | the disks are full, and writes are in doubt             | start a timer        | awaiting-space |
 * |                | the session has expired, is denied, or is shared        | fail writes in doubt | (handshake)    |
 * |                | a session is granted or resumed, or none is available   | resend, send pending | ready          |
 * | awaiting-space | the timer fires                                         |                      | (handshake)    |
 * | ready          | a transaction needs a probe, or a session retry is due  |                      | (handshake)    |
 * |                | a write is out of sequence, or is numbered and refused  |                      | (handshake)    |
 * |                | the sender is closing                                   | send `session end`   | ending         |
 * | any            | closed, unresponsive, node failure, cluster mismatch    | fail over            | (retired)      |
 *
 * A retired connection is no longer in `Channels` and sends nothing, but responses to its calls are still accepted. A
 * connection that the node closes for being idle is retired without a failover if the other one is open.
 *
 * ## Call states
 *
 * A call has two independent properties: whether an attempt is in flight (`sentOn`), and whether an earlier attempt may
 * have taken effect (`hasLostAttempt`). A write with either is *in doubt*: on a timeout it fails with OUTCOME_UNKNOWN.
 *
 * | State     | Event                                                        | Next state                      |
 * | --------- | ------------------------------------------------------------ | ------------------------------- |
 * | waiting   | its keys, its connection and the session allow sending       | in flight                       |
 * | in flight | success, or a final refusal                                  | finished                        |
 * |           | the node did nothing (unavailable, or out of sequence)       | waiting                         |
 * |           | connection lost or outcome unknown, and it can be resent     | waiting, with a lost attempt    |
 * |           | connection lost or outcome unknown, and it can't be resent   | finished                        |
 * |           | the node is unresponsive, and it can be resent               | waiting, with a lost attempt    |
 * |           | it is a read in the session, and writes must be resent       | waiting                         |
 * |           | the session resumes, and it is a read or an applied write    | in flight, with a lost attempt  |
 * | any       | the session resumes, and has not applied this numbered write | in flight, with no lost attempt |
 * |           | the session is replaced, and this write is in doubt          | finished                        |
 * |           | timeout, `close`, refused login, cluster mismatch            | finished                        |
 */
import { RaftkvError } from '../../base/errors.ts';
import { type Channel, Channels, type HandshakeRequest } from './channels.ts';
import type { ClientSettings, CloseInfo } from './connection.ts';
import { KeyOrder, type OrderedCall, READ_CONNECTION_EPOCH } from './key-order.ts';
import {
  accessRefusedError,
  classifyReply,
  ERROR_REPLY,
  isDenial,
  isNodeFailure,
  notDoneError,
  outcomeUnknownError,
  permissionDeniedError,
  transactionsUnsupportedError,
} from './outcomes.ts';
import { createNodePool, type NodePool } from './pool.ts';
import type { Reply } from './reply-reader.ts';
import { type SequencedCall, SessionWindow } from './session-window.ts';

/**
 * What a request does to the store, and so whether it may be resent without a session when its outcome is unknown:
 * `read` always; `repeatable` because twice in a row has the effect of once; `once` never.
 */
export type RequestEffect = 'read' | 'repeatable' | 'once';

interface SenderSettings extends ClientSettings {
  /** Whether to open a session, in which each write takes effect exactly once. Opening it costs one write. */
  readonly hasSession: boolean;
}

/** The framing of a multi-line request or response. */
interface ResponseShape {
  /** Matches the last line of a multi-line response. An error line also ends the response. */
  readonly lastLine?: RegExp;
  /** The offset at which the sequence number is inserted, if not at the start. Only transactions have this. */
  readonly numberAt?: number;
}

export interface Sender {
  /**
   * Sends a request that touches `keys`. It takes effect after all earlier requests for the same keys. Without a
   * session, that order can be lost if a node dies while one of them is in flight.
   * @throws RaftkvError NOT_DONE, OUTCOME_UNKNOWN, REQUEST_REFUSED, ACCESS_REFUSED
   */
  send(keys: readonly string[], bytes: Buffer, effect: RequestEffect, shape?: ResponseShape): Promise<Reply>;
  close(): void;
}

/** A sender that supports graceful shutdown. */
export interface GracefulSender extends Sender {
  /** Resolves when the calls that are pending now have settled. Never rejects. */
  drain(): Promise<void>;
  /**
   * Rejects the pending calls immediately. Resolves when the session has ended and the sockets are closed, or after
   * `CLOSE_TIMEOUT_MS`. Never rejects.
   */
  close(): Promise<void>;
}

interface Call extends OrderedCall<Call>, SequencedCall {
  readonly bytes: Buffer;
  readonly effect: RequestEffect;
  readonly shape: ResponseShape;
  /** The connection that carries the current attempt; null while the call waits to be sent. */
  sentOn: Channel<Call>['connection'] | null;
  /** Whether the outcome of an earlier attempt is unknown. */
  hasLostAttempt: boolean;
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: RaftkvError) => void;
  readonly cancelTimeout: () => void;
}

/** How long `close` waits for the session to end. Otherwise the session expires within an hour. */
const CLOSE_TIMEOUT_MS = 1000;
/**
 * How often a writing client retries a session request. Sessions become available shortly after a new cluster starts
 * serving, when an upgrade finishes, or when the disks have free space again.
 */
const SESSION_RETRY_MS = 1_000;

const SINGLE_LINE_RESPONSE: ResponseShape = {};

const isTransaction = ({ shape }: Call) => shape.numberAt !== undefined;
const mayHaveReachedNode = (call: Call) => call.sentOn !== null || call.hasLostAttempt;
/** Whether resending is safe even if an earlier attempt took effect. The cluster deduplicates numbered writes. */
const canResend = (call: Call) => call.effect !== 'once' || call.number > 0;
/** Whether a session that the node did not resume may still exist, and be available to this user later. */
const mayResumeLater = (line: string) => classifyReply(line) !== 'out-of-sequence' && !isDenial(line);
const describeReply = (line: string) => `the node answered "${line}"`;

export function createSender(settings: SenderSettings, pool = createNodePool(settings)): GracefulSender {
  return new FailoverSender(settings, pool);
}

class FailoverSender implements GracefulSender {
  readonly #settings: SenderSettings;
  readonly #channels: Channels<Call>;
  /** The calls that the application is waiting for, in the order of `send`. */
  readonly #pendingCalls = new Set<Call>();
  readonly #keyOrder = new KeyOrder<Call>();
  readonly #sessionWindow = new SessionWindow<Call>();
  /** Advances whenever new writes could overtake earlier ones: on a new session, or on a failover without one. */
  #writeEpoch = READ_CONNECTION_EPOCH + 1;
  /** Callers of `drain`, each with the calls that it still waits for. */
  readonly #drainWaiters = new Map<() => void, Set<Call>>();
  /** While `closing`, there are no calls, and the connections serve only to end the session. */
  #state: 'open' | 'closing' | 'closed' = 'open';
  #onClosed: (socketsClosed: Promise<void>) => void = () => {};
  readonly #closePromise = new Promise<void>((resolve) => {
    this.#onClosed = resolve;
  });
  #cancelCloseTimeout = () => {};
  #cancelSessionRetry = () => {};

  constructor(settings: SenderSettings, pool: NodePool) {
    this.#settings = settings;
    this.#channels = new Channels<Call>(pool, {
      onConnected: (channel) => this.#handleConnected(channel),
      onReply: (channel, request, reply) => this.#handleReply(channel, request, reply),
      hasMoreLines: (request, line) =>
        typeof request === 'object' && request.shape.lastLine?.test(line) === false && !ERROR_REPLY.test(line),
      onTimeout: (channel, reason) => this.#handleNodeTimeout(channel, reason),
      onNodeFailed: (channel, reason) => this.#handleNodeFailed(channel, reason),
      onClosed: (channel, info) => this.#handleClosed(channel, info),
      onRetry: () => this.#dispatchAll(),
      onFatalError: (error) => this.#handleFatalError(error),
    });
  }

  send(keys: readonly string[], bytes: Buffer, effect: RequestEffect, shape = SINGLE_LINE_RESPONSE): Promise<Reply> {
    return new Promise((resolve, reject) => {
      if (this.#state !== 'open') {
        reject(notDoneError('the client is closed'));
        return;
      }
      const { clock, timeoutMs } = this.#settings;
      const call: Call = {
        bytes,
        effect,
        shape,
        isRead: effect === 'read',
        resolve,
        reject,
        cancelTimeout: clock.after(timeoutMs, () => this.#handleTimeout(call)),
        sentOn: null,
        hasLostAttempt: false,
        epoch: READ_CONNECTION_EPOCH,
        groups: [],
        blockedKeyCount: 0,
        number: 0,
      };
      this.#pendingCalls.add(call);
      this.#keyOrder.enter(call, keys, this.#writeEpoch);
      this.#dispatch(call);
    });
  }

  drain(): Promise<void> {
    if (this.#pendingCalls.size === 0) return Promise.resolve();
    return new Promise((resolve) => this.#drainWaiters.set(resolve, new Set(this.#pendingCalls)));
  }

  close(): Promise<void> {
    if (this.#state === 'open') {
      this.#state = 'closing';
      this.#failAll('the client was closed');
      this.#cancelCloseTimeout = this.#settings.clock.after(CLOSE_TIMEOUT_MS, () => this.#finishClose());
      this.#continueClose();
    }
    return this.#closePromise;
  }

  // Closing

  /**
   * Takes the next step toward ending the session, which may have to be opened or resumed first. A session that is left
   * open occupies one of the cluster's slots until it expires.
   */
  #continueClose(): void {
    const channel = this.#channels.writes;
    if (channel?.state === 'resuming' || channel?.state === 'ending') return;
    if (this.#sessionWindow.session === '' || channel?.state === 'awaiting-space') {
      this.#finishClose();
    } else if (channel === null) {
      if (!this.#channels.dial('writes')) this.#finishClose();
    } else if (channel.state === 'ready' && channel.connection.isOpen) {
      channel.state = 'ending';
      channel.connection.send('session end', Buffer.from('session end\r\n'));
    }
  }

  #handleSessionEndReply(channel: Channel<Call>, line: string): void {
    if (isNodeFailure(line)) this.#failOver(channel, describeReply(line));
    else this.#finishClose();
    this.#dispatchAll();
  }

  #finishClose(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#cancelCloseTimeout();
    this.#cancelSessionRetry();
    this.#onClosed(this.#channels.close());
  }

  // Sending

  /** Sends a waiting call if its keys and its connection allow. Otherwise it is dispatched again once they do. */
  #dispatch(call: Call): void {
    if (call.sentOn !== null || call.blockedKeyCount > 0 || !this.#pendingCalls.has(call)) return;
    const name = call.epoch === READ_CONNECTION_EPOCH ? 'reads' : 'writes';
    const channel = this.#channels[name];
    if (channel === null) {
      this.#channels.dial(name);
      return;
    }
    if (channel.state !== 'ready' || !channel.connection.isOpen) return;
    const isSessionRetryDue = this.#settings.clock.monotonicMs() >= channel.sessionRetryAtMs;
    if (isSessionRetryDue || (isTransaction(call) && !channel.hasTransactions)) {
      this.#startHandshake(channel);
    } else if (name === 'reads' || this.#sessionWindow.session === '') {
      this.#transmit(channel, call);
    } else if (call.number === 0) {
      // A call that already has a number is resent only when the session resumes, to keep the sequence in order.
      channel.queue.add(call);
      this.#drainQueue(channel);
    }
  }

  #dispatchAll(): void {
    for (const call of this.#pendingCalls) this.#dispatch(call);
    if (this.#state === 'closing') this.#continueClose();
  }

  /** Adds queued calls to the session and sends them, up to the first write that exceeds the session's capacity. */
  #drainQueue(channel: Channel<Call>): void {
    for (const call of channel.queue) {
      if (!call.isRead && !this.#sessionWindow.hasCapacity) return;
      this.#sessionWindow.add(call);
      channel.queue.delete(call);
      this.#transmit(channel, call);
    }
  }

  #transmit({ connection }: Channel<Call>, call: Call): void {
    if (call.sentOn !== null) call.hasLostAttempt = true;
    call.sentOn = connection;
    connection.send(call, encodeRequest(call));
  }

  // Handshake

  /** No call may be pipelined after the handshake: a server without transactions or sessions would execute it. */
  #startHandshake(channel: Channel<Call>): void {
    if (this.#state !== 'open' && this.#sessionWindow.session === '') {
      this.#finishClose();
      return;
    }
    const needsProbe = !channel.hasTransactions && this.#unsettledTransactions().length > 0;
    if (needsProbe) this.#probeTransactions(channel);
    else this.#requestSession(channel);
  }

  /** Repeats the handshake, unless one is in progress or the connection is retired. */
  #restartHandshake(channel: Channel<Call>): void {
    if (this.#channels.writes === channel && channel.state === 'ready') this.#startHandshake(channel);
  }

  #probeTransactions(channel: Channel<Call>): void {
    channel.state = 'probing';
    channel.connection.send('begin', Buffer.from('begin\r\n'));
  }

  #handleProbeReply(channel: Channel<Call>, line: string): void {
    if (this.#channels.writes !== channel) return;
    const reason = `${describeReply(line)} to the \`begin\` of a transaction`;
    if (line === 'OK') {
      channel.hasTransactions = true;
      channel.connection.send('abort', Buffer.from('abort\r\n'));
    } else if (isNodeFailure(line) || this.#unsettledTransactions().some(mayHaveReachedNode)) {
      this.#failOver(channel, reason);
      this.#dispatchAll();
      return;
    } else {
      for (const call of this.#unsettledTransactions())
        this.#failCall(call, reason, transactionsUnsupportedError(reason));
    }
    this.#requestSession(channel);
  }

  /** Resumes the session, or requests a new one if there is none. */
  #requestSession(channel: Channel<Call>): void {
    channel.state = 'resuming';
    const { session } = this.#sessionWindow;
    const next = this.#dropAbandonedWrites();
    channel.connection.send('session', Buffer.from(session === '' ? 'session\r\n' : `session ${session} ${next}\r\n`));
  }

  #handleSessionReply(channel: Channel<Call>, line: string): void {
    if (this.#channels.writes !== channel) return;
    const reason = describeReply(line);
    const [, session = '', last = '0'] = /^OK (\S+) (\d+)$/.exec(line) ?? [];
    if (isNodeFailure(line)) {
      this.#failOver(channel, reason);
      this.#dispatchAll();
    } else if (session === '' && mayResumeLater(line) && this.#hasWritesInDoubt()) {
      this.#waitForDiskSpace(channel, reason);
    } else if (this.#sessionWindow.session !== '' && (session === '' || this.#isSessionShared(Number(last)))) {
      this.#replaceSession(channel, reason);
    } else {
      this.#completeHandshake(channel, session, Number(last));
    }
  }

  /** The disks are full, but the session has not expired: it will resolve the writes in doubt once there is space. */
  #waitForDiskSpace(channel: Channel<Call>, reason: string): void {
    channel.state = 'awaiting-space';
    this.#channels.selector.lastFailure = reason;
    this.#cancelSessionRetry();
    this.#cancelSessionRetry = this.#settings.clock.after(SESSION_RETRY_MS, () => {
      if (this.#channels.writes === channel && channel.connection.isOpen) this.#startHandshake(channel);
    });
  }

  /**
   * A write that may have been applied is never resent, not even a repeatable one: a new session would apply it again,
   * over the writes of other clients.
   */
  #replaceSession(channel: Channel<Call>, reason: string): void {
    this.#writeEpoch++;
    channel.queue.clear();
    for (const call of this.#sessionWindow.reset()) if (this.#isInDoubt(call)) this.#failCall(call, reason);
    this.#startHandshake(channel);
  }

  /** `session` is empty if the cluster offers none. `lastApplied` is the session's last sequence number. */
  #completeHandshake(channel: Channel<Call>, session: string, lastApplied: number): void {
    const { clock } = this.#settings;
    this.#sessionWindow.session = session;
    channel.sessionRetryAtMs = session === '' ? clock.monotonicMs() + SESSION_RETRY_MS : Number.POSITIVE_INFINITY;
    channel.state = 'ready';
    for (const call of this.#sessionWindow.values()) {
      // Earlier attempts of this write can no longer take effect: resuming the session has fenced them off.
      if (session !== '' && call.number > lastApplied) {
        call.sentOn = null;
        call.hasLostAttempt = false;
      }
      this.#transmit(channel, call);
    }
    this.#dispatchAll();
  }

  /** Includes abandoned transactions that the session would still resend. */
  #unsettledTransactions(): Call[] {
    return [...new Set([...this.#pendingCalls, ...this.#sessionWindow.values()])].filter(isTransaction);
  }

  #isInDoubt(call: Call): boolean {
    return !call.isRead && this.#pendingCalls.has(call) && mayHaveReachedNode(call);
  }

  #hasWritesInDoubt(): boolean {
    return [...this.#sessionWindow.values()].some((call) => this.#isInDoubt(call));
  }

  /** Whether another instance of the application, such as one on a cloned machine, has written in this session. */
  #isSessionShared(lastApplied: number): boolean {
    return (
      lastApplied > this.#sessionWindow.lastSequenceNumber ||
      [...this.#sessionWindow.values()].some(
        (call) => call.number > 0 && call.number <= lastApplied && !mayHaveReachedNode(call),
      )
    );
  }

  // Responses

  #handleReply(channel: Channel<Call>, request: Call | HandshakeRequest, reply: Reply): void {
    switch (request) {
      case 'session':
        this.#handleSessionReply(channel, reply.line);
        break;
      case 'session end':
        this.#handleSessionEndReply(channel, reply.line);
        break;
      case 'begin':
        this.#handleProbeReply(channel, reply.line);
        break;
      case 'abort':
        break;
      default:
        this.#handleCallReply(channel, request satisfies Call, reply);
    }
  }

  #handleCallReply(channel: Channel<Call>, call: Call, reply: Reply): void {
    const kind = classifyReply(reply.line);
    if (kind === 'success') {
      this.#handleSuccess(channel, call, reply);
      return;
    }
    // An abandoned write still counts if it has a place in the session. A resent call gets its response elsewhere.
    if ((call.number === 0 && !this.#pendingCalls.has(call)) || call.sentOn !== channel.connection) return;
    const reason = describeReply(reply.line);
    switch (kind) {
      case 'out-of-sequence':
        call.sentOn = null;
        this.#discardReadAttempts();
        this.#restartHandshake(channel);
        this.#dispatch(call);
        break;
      case 'outcome-unknown':
        this.#failOver(channel, reason);
        this.#retryOrFail(call, reason);
        this.#dispatch(call);
        break;
      case 'unavailable':
        this.#failOver(channel, reason);
        call.sentOn = null;
        this.#dispatch(call);
        break;
      case 'disk-full':
      case 'denied':
      case 'refused':
        this.#handleRefusal(channel, call, kind, reply.line);
        break;
      default:
        kind satisfies never;
    }
  }

  /** Accepts the response to any attempt, unless it is to a read whose attempt was discarded. */
  #handleSuccess(channel: Channel<Call>, call: Call, reply: Reply): void {
    if (call.isRead && call.epoch !== READ_CONNECTION_EPOCH && call.sentOn !== channel.connection) return;
    if (call.number > 0) {
      this.#sessionWindow.markSettled(call);
      const { writes } = this.#channels;
      if (writes?.state === 'ready') this.#drainQueue(writes);
    }
    if (!this.#pendingCalls.has(call)) return;
    this.#channels.selector.recordSuccess();
    this.#finishCall(call);
    call.resolve(reply);
  }

  /** Handles an error that every other node would also return. */
  #handleRefusal(channel: Channel<Call>, call: Call, kind: 'disk-full' | 'denied' | 'refused', line: string): void {
    const reason = describeReply(line);
    // Whether the write consumed its sequence number depends on where it was refused, so resynchronize the session.
    if (call.number > 0) {
      this.#sessionWindow.markSettled(call);
      this.#restartHandshake(channel);
    }
    if (!this.#pendingCalls.has(call)) return;
    if (kind === 'refused') {
      this.#finishCall(call);
      call.reject(new RaftkvError('REQUEST_REFUSED', reason));
      return;
    }
    // This attempt was rejected before the log, so the response says nothing about an earlier attempt.
    call.sentOn = null;
    this.#failCall(call, reason, kind === 'denied' ? permissionDeniedError(line) : notDoneError(reason));
  }

  // Connection events and failover

  #handleConnected(channel: Channel<Call>): void {
    if (channel.name === 'writes' && this.#settings.hasSession) {
      this.#startHandshake(channel);
      return;
    }
    channel.state = 'ready';
    this.#dispatchAll();
  }

  /**
   * Fails over before the timeout. Writes outside a session stay in flight until then: resending one early would risk
   * applying it twice, and giving up on it would lose a result that may still arrive.
   */
  #handleNodeFailed(channel: Channel<Call>, reason: string): void {
    const retired = [this.#channels.reads?.connection, this.#channels.writes?.connection];
    this.#failOver(channel, reason);
    for (const call of this.#pendingCalls) {
      const isSafeToResend = call.epoch === READ_CONNECTION_EPOCH || call.number > 0;
      if (isSafeToResend && call.sentOn !== null && retired.includes(call.sentOn)) markAttemptLost(call);
    }
    this.#dispatchAll();
  }

  #handleNodeTimeout(channel: Channel<Call>, reason: string): void {
    this.#failOver(channel, reason);
    for (const call of this.#pendingCalls) {
      if (call.sentOn !== channel.connection) continue;
      // A call that can't be resent keeps waiting for a late response, but no longer blocks its keys.
      if (canResend(call)) markAttemptLost(call);
      else this.#releaseKeys(call);
    }
    this.#dispatchAll();
  }

  #handleClosed(channel: Channel<Call>, { reason, cause }: CloseInfo): void {
    const inFlight = [...this.#pendingCalls].filter((call) => call.sentOn === channel.connection);
    const { reads, writes } = this.#channels;
    // A node may close one connection because it is idle, and keep serving the other.
    const wasIdle = channel.state === 'ready' && inFlight.length === 0 && reads !== null && writes !== null;
    if (wasIdle) this.#channels.forgetIdleChannel(channel);
    else this.#failOver(channel, reason);
    for (const call of inFlight) this.#retryOrFail(call, reason);
    if (cause === 'login-refused') {
      const error = accessRefusedError(reason);
      this.#failAll(error.message, error);
    }
    this.#dispatchAll();
  }

  #handleFatalError(error: RaftkvError): void {
    const { current } = this.#channels;
    if (current !== null) this.#failOver(current, error.message);
    this.#failAll(error.message, error);
    if (this.#state === 'closing') this.#finishClose();
  }

  /** Stops sending to the node of `channel`. Its outstanding responses are accepted until their calls time out. */
  #failOver(channel: Channel<Call>, reason: string): void {
    const { reads, writes } = this.#channels;
    if (channel !== reads && channel !== writes) return;
    const busy = new Set([...this.#pendingCalls].map((call) => call.sentOn));
    if (writes !== null && this.#sessionWindow.session === '' && busy.has(writes.connection)) this.#writeEpoch++;
    this.#discardReadAttempts();
    // With nothing to send, the node has only closed an idle connection, which is not a failure.
    this.#channels.switchNode(reason, this.#pendingCalls.size > 0 || this.#state === 'closing', busy);
  }

  /**
   * Discards the pending replies of reads that follow a write that must be resent: they would miss that write. Any
   * other reply must be kept, because a repeated read would see the later writes that have been applied meanwhile.
   */
  #discardReadAttempts(): void {
    for (const call of this.#sessionWindow.values()) if (call.isRead) call.sentOn = null;
  }

  /** The response to `call` was lost, or reports an unknown outcome. */
  #retryOrFail(call: Call, reason: string): void {
    if (canResend(call)) markAttemptLost(call);
    else this.#failCall(call, reason);
  }

  // Finishing calls

  /** If the application was suspended, the response may have arrived long ago, so read the sockets first. */
  #handleTimeout(call: Call): void {
    if (!mayHaveReachedNode(call)) {
      this.#failWithTimeout(call);
      return;
    }
    this.#settings.clock.endOfIteration(() => {
      if (this.#pendingCalls.has(call)) this.#failWithTimeout(call);
    });
  }

  #failWithTimeout(call: Call): void {
    const cause =
      call.blockedKeyCount > 0
        ? 'earlier calls for the same key are still pending'
        : this.#channels.selector.lastFailure;
    this.#failCall(call, `no answer within ${this.#settings.timeoutMs} ms; ${cause}`);
  }

  /** Rejects with OUTCOME_UNKNOWN if the call is a write that may take effect, and otherwise with `error`. */
  #failCall(call: Call, reason: string, error: RaftkvError = notDoneError(reason)): void {
    this.#finishCall(call);
    this.#dropAbandonedWrites();
    const mayTakeEffect = mayHaveReachedNode(call) || this.#sessionWindow.has(call);
    call.reject(!call.isRead && mayTakeEffect ? outcomeUnknownError(reason) : error);
  }

  #failAll(reason: string, error?: RaftkvError): void {
    // Empty the key order first, so that failing one call does not send the next.
    for (const call of this.#pendingCalls) this.#keyOrder.leave(call);
    for (const call of this.#pendingCalls) this.#failCall(call, reason, error);
  }

  #finishCall(call: Call): void {
    call.cancelTimeout();
    this.#pendingCalls.delete(call);
    this.#channels.writes?.queue.delete(call);
    if (call.isRead) this.#sessionWindow.markSettled(call);
    this.#releaseKeys(call);
    if (this.#drainWaiters.size > 0) this.#resolveDrainWaiters(call);
  }

  #resolveDrainWaiters(finished: Call): void {
    for (const [resolve, calls] of this.#drainWaiters) {
      calls.delete(finished);
      if (calls.size > 0) continue;
      this.#drainWaiters.delete(resolve);
      // The caller of `#finishCall` has yet to settle the call.
      queueMicrotask(resolve);
    }
  }

  /** Sends the later calls that were waiting only for `call`. */
  #releaseKeys(call: Call): void {
    for (const next of this.#keyOrder.leave(call)) this.#dispatch(next);
  }

  /** Drops the oldest writes that the application has given up on. Returns the sequence number to resume from. */
  #dropAbandonedWrites(): number {
    return this.#sessionWindow.findResumeSequence((call) => this.#pendingCalls.has(call));
  }
}

function markAttemptLost(call: Call): void {
  call.sentOn = null;
  call.hasLostAttempt = true;
}

/** Inserts the sequence number, if the call has one. */
function encodeRequest({ bytes, number, shape }: Call): Buffer {
  if (number === 0) return bytes;
  const { numberAt = 0 } = shape;
  return Buffer.concat([bytes.subarray(0, numberAt), Buffer.from(`${number} `), bytes.subarray(numberAt)]);
}
