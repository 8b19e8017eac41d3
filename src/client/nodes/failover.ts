/**
 * Failover with exactly-once writes (docs/protocol.md, Sessions).
 *
 * Every node serves every key, so the client uses one node at a time. If that node dies or stops responding, the client
 * fails over to the next one and resends all pending requests. In a session, writes carry sequence numbers, so each
 * still takes effect once. Without a session, a write whose outcome is unknown is resent only if its `Effect` allows.
 *
 * Reads have their own connection: a node responds in order, so a read sent after a write would wait until that write
 * is on disk. Only a read that must see a pending write uses the write connection (`key-order.ts`).
 *
 * ## Connection states (`Lane.state`)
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
 * |                | the session has expired, or another client uses it      | fail writes in doubt | (handshake)    |
 * |                | a session is granted or resumed, or none is available   | resend, send pending | ready          |
 * | awaiting-space | the timer fires                                         |                      | (handshake)    |
 * | ready          | a transaction needs a probe, or a session retry is due  |                      | (handshake)    |
 * |                | a write is out of turn, or a numbered write is refused  |                      | (handshake)    |
 * | any            | closed, unresponsive, node failure, cluster mismatch    | fail over            | (retired)      |
 *
 * A retired connection is no longer in `Lanes` and sends nothing, but responses to its calls are still accepted. A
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
 * |           | the node did nothing (unavailable, or out of turn)           | waiting                         |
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
import type { ClientSettings, Connection } from './connection.ts';
import { KeyOrder, type Ordered, READS } from './key-order.ts';
import { type HandshakeRequest, type Lane, Lanes } from './lanes.ts';
import { type Numbered, OpenCalls } from './open-calls.ts';
import { accessRefused, classifyReply, noTransactions, notDone, outcomeUnknown, REFUSED } from './outcomes.ts';
import type { Reply } from './reply-reader.ts';
import { type ClusterCheck, createClusterCheck } from './same-cluster.ts';

/**
 * What a request does to the store, and so whether it may be resent without a session when its outcome is unknown:
 * `read` always; `repeatable` because twice in a row has the effect of once; `once` never.
 */
export type Effect = 'read' | 'repeatable' | 'once';

interface SenderSettings extends ClientSettings {
  /** Whether to open a session, in which each write takes effect exactly once. Opening it costs one write. */
  readonly hasSession: boolean;
}

/** The framing of a multi-line request or response. */
export interface Shape {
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
  send(keys: readonly string[], bytes: Buffer, effect: Effect, shape?: Shape): Promise<Reply>;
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

interface Call extends Ordered<Call>, Numbered {
  readonly bytes: Buffer;
  readonly effect: Effect;
  readonly shape: Shape;
  /** The connection that carries the current attempt; null while the call waits to be sent. */
  sentOn: Connection<Call> | null;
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

const ONE_LINE: Shape = {};

const isTransaction = ({ shape }: Call) => shape.numberAt !== undefined;
const mayHaveArrived = (call: Call) => call.sentOn !== null || call.hasLostAttempt;
/** Whether resending is safe even if an earlier attempt took effect. The cluster deduplicates numbered writes. */
const canResend = (call: Call) => call.effect !== 'once' || call.number > 0;
const describeReply = (line: string) => `the node answered "${line}"`;

export function createSender(settings: SenderSettings, check = createClusterCheck(settings)): GracefulSender {
  return new FailoverSender(settings, check);
}

class FailoverSender implements GracefulSender {
  readonly #settings: SenderSettings;
  readonly #lanes: Lanes<Call>;
  /** The calls that the application is waiting for, in the order of `send`. */
  readonly #pending = new Set<Call>();
  readonly #order = new KeyOrder<Call>();
  readonly #open = new OpenCalls<Call>();
  /** Advances whenever new writes could overtake earlier ones: on a new session, or on a failover without one. */
  #writeEpoch = READS + 1;
  /** Callers of `drain`, each with the calls that it still waits for. */
  readonly #drains = new Map<() => void, Set<Call>>();
  /** The result of `close`; null while the sender is open. */
  #closing: Promise<void> | null = null;
  #cancelSessionRetry = () => {};

  constructor(settings: SenderSettings, check: ClusterCheck) {
    this.#settings = settings;
    this.#lanes = new Lanes<Call>(settings, check, {
      onConnected: (lane) => this.#handleConnected(lane),
      onReply: (lane, request, reply) => this.#handleReply(lane, request, reply),
      hasMoreLines: (request, line) =>
        typeof request === 'object' && request.shape.lastLine?.test(line) === false && !REFUSED.test(line),
      onUnresponsive: (lane, reason) => this.#handleUnresponsive(lane, reason),
      onClosed: (lane, reason, isLoginRefused) => this.#handleClosed(lane, reason, isLoginRefused),
      onRetry: () => this.#dispatchAll(),
      onClusterMismatch: (error) => this.#handleClusterMismatch(error),
    });
  }

  send(keys: readonly string[], bytes: Buffer, effect: Effect, shape = ONE_LINE): Promise<Reply> {
    return new Promise((resolve, reject) => {
      if (this.#closing !== null) {
        reject(notDone('the client is closed'));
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
        epoch: READS,
        groups: [],
        keysAwaited: 0,
        number: 0,
      };
      this.#pending.add(call);
      this.#order.enter(call, keys, this.#writeEpoch);
      this.#dispatch(call);
    });
  }

  drain(): Promise<void> {
    if (this.#pending.size === 0) return Promise.resolve();
    return new Promise((resolve) => this.#drains.set(resolve, new Set(this.#pending)));
  }

  close(): Promise<void> {
    this.#closing ??= this.#shutDown();
    return this.#closing;
  }

  #shutDown(): Promise<void> {
    this.#cancelSessionRetry();
    this.#failAll('the client was closed');
    const lane = this.#lanes.writes;
    const canEndSession = lane?.state === 'ready' && this.#open.session !== '' && lane.connection.isOpen;
    const connection = canEndSession ? lane.connection : null;
    const closed = this.#lanes.close(connection);
    connection?.send('session', Buffer.from('session end\r\n'));
    connection?.finish(CLOSE_TIMEOUT_MS);
    return closed;
  }

  // Sending

  /** Sends a waiting call if its keys and its connection allow. Otherwise it is dispatched again once they do. */
  #dispatch(call: Call): void {
    if (call.sentOn !== null || call.keysAwaited > 0 || !this.#pending.has(call)) return;
    const name = call.epoch === READS ? 'reads' : 'writes';
    const lane = this.#lanes[name];
    if (lane === null) {
      this.#lanes.dial(name);
      return;
    }
    if (lane.state !== 'ready' || !lane.connection.isOpen) return;
    const isSessionRetryDue = this.#settings.clock.monotonicMs() >= lane.sessionRetryAtMs;
    if (isSessionRetryDue || (isTransaction(call) && !lane.hasTransactions)) {
      this.#startHandshake(lane);
    } else if (name === 'reads' || this.#open.session === '') {
      this.#transmit(lane, call);
    } else if (call.number === 0) {
      // A call that already has a number is resent only when the session resumes, to keep the sequence in order.
      lane.queue.add(call);
      this.#drainQueue(lane);
    }
  }

  #dispatchAll(): void {
    for (const call of this.#pending) this.#dispatch(call);
  }

  /** Adds queued calls to the session and sends them, up to the first write that exceeds the session's capacity. */
  #drainQueue(lane: Lane<Call>): void {
    for (const call of lane.queue) {
      if (!call.isRead && !this.#open.hasCapacity) return;
      this.#open.add(call);
      lane.queue.delete(call);
      this.#transmit(lane, call);
    }
  }

  #transmit({ connection }: Lane<Call>, call: Call): void {
    if (call.sentOn !== null) call.hasLostAttempt = true;
    call.sentOn = connection;
    connection.send(call, encodeRequest(call));
  }

  // Handshake

  /** No call may be pipelined after the handshake: a server without transactions or sessions would execute it. */
  #startHandshake(lane: Lane<Call>): void {
    const needsProbe = !lane.hasTransactions && this.#transactions().length > 0;
    if (needsProbe) this.#probeTransactions(lane);
    else this.#requestSession(lane);
  }

  /** Repeats the handshake, unless one is in progress or the connection is retired. */
  #restartHandshake(lane: Lane<Call>): void {
    if (this.#lanes.writes === lane && lane.state === 'ready') this.#startHandshake(lane);
  }

  #probeTransactions(lane: Lane<Call>): void {
    lane.state = 'probing';
    lane.connection.send('begin', Buffer.from('begin\r\n'));
  }

  #handleProbeReply(lane: Lane<Call>, line: string): void {
    if (this.#lanes.writes !== lane) return;
    const reason = `${describeReply(line)} to the \`begin\` of a transaction`;
    if (line === 'OK') {
      lane.hasTransactions = true;
      lane.connection.send('abort', Buffer.from('abort\r\n'));
    } else if (isNodeFailure(line) || this.#transactions().some(mayHaveArrived)) {
      this.#failOver(lane, reason);
      this.#dispatchAll();
      return;
    } else {
      for (const call of this.#transactions()) this.#fail(call, reason, noTransactions(reason));
    }
    this.#requestSession(lane);
  }

  /** Resumes the session, or requests a new one if there is none. */
  #requestSession(lane: Lane<Call>): void {
    lane.state = 'resuming';
    const { session } = this.#open;
    const next = this.#dropAbandonedWrites();
    lane.connection.send('session', Buffer.from(session === '' ? 'session\r\n' : `session ${session} ${next}\r\n`));
  }

  #handleSessionReply(lane: Lane<Call>, line: string): void {
    if (this.#lanes.writes !== lane) return;
    const reason = describeReply(line);
    const [, session = '', last = '0'] = /^OK (\S+) (\d+)$/.exec(line) ?? [];
    if (isNodeFailure(line)) {
      this.#failOver(lane, reason);
      this.#dispatchAll();
    } else if (session === '' && classifyReply(line) !== 'out-of-turn' && this.#hasWritesInDoubt()) {
      this.#awaitSpace(lane, reason);
    } else if (this.#open.session !== '' && (session === '' || this.#isSessionShared(Number(last)))) {
      this.#replaceSession(lane, reason);
    } else {
      this.#completeHandshake(lane, session, Number(last));
    }
  }

  /** The disks are full, but the session has not expired: it will resolve the writes in doubt once there is space. */
  #awaitSpace(lane: Lane<Call>, reason: string): void {
    lane.state = 'awaiting-space';
    this.#lanes.lastFailure = reason;
    this.#cancelSessionRetry();
    this.#cancelSessionRetry = this.#settings.clock.after(SESSION_RETRY_MS, () => {
      if (this.#lanes.writes === lane && lane.connection.isOpen) this.#startHandshake(lane);
    });
  }

  /**
   * A write that may have been applied is never resent, not even a repeatable one: a new session would apply it again,
   * over the writes of other clients.
   */
  #replaceSession(lane: Lane<Call>, reason: string): void {
    this.#writeEpoch++;
    lane.queue.clear();
    for (const call of this.#open.reset()) if (this.#isInDoubt(call)) this.#fail(call, reason);
    this.#startHandshake(lane);
  }

  /** `session` is empty if the cluster offers none. `lastApplied` is the session's last sequence number. */
  #completeHandshake(lane: Lane<Call>, session: string, lastApplied: number): void {
    const { clock } = this.#settings;
    this.#open.session = session;
    lane.sessionRetryAtMs = session === '' ? clock.monotonicMs() + SESSION_RETRY_MS : Number.POSITIVE_INFINITY;
    lane.state = 'ready';
    for (const call of this.#open.values()) {
      // Earlier attempts of this write can no longer take effect: resuming the session has fenced them off.
      if (session !== '' && call.number > lastApplied) {
        call.sentOn = null;
        call.hasLostAttempt = false;
      }
      this.#transmit(lane, call);
    }
    this.#dispatchAll();
  }

  /** Includes abandoned transactions that the session would still resend. */
  #transactions(): Call[] {
    return [...new Set([...this.#pending, ...this.#open.values()])].filter(isTransaction);
  }

  #isInDoubt(call: Call): boolean {
    return !call.isRead && this.#pending.has(call) && mayHaveArrived(call);
  }

  #hasWritesInDoubt(): boolean {
    return [...this.#open.values()].some((call) => this.#isInDoubt(call));
  }

  /** Whether another instance of the application, such as one on a cloned machine, has written in this session. */
  #isSessionShared(lastApplied: number): boolean {
    return (
      lastApplied > this.#open.last ||
      [...this.#open.values()].some((call) => call.number > 0 && call.number <= lastApplied && !mayHaveArrived(call))
    );
  }

  // Responses

  #handleReply(lane: Lane<Call>, request: Call | HandshakeRequest, reply: Reply): void {
    switch (request) {
      case 'session':
        this.#handleSessionReply(lane, reply.line);
        break;
      case 'begin':
        this.#handleProbeReply(lane, reply.line);
        break;
      case 'abort':
        break;
      default:
        this.#handleCallReply(lane, request satisfies Call, reply);
    }
  }

  #handleCallReply(lane: Lane<Call>, call: Call, reply: Reply): void {
    const kind = classifyReply(reply.line);
    if (kind === 'success') {
      this.#handleSuccess(lane, call, reply);
      return;
    }
    // An abandoned write still counts if it has a place in the session. A resent call gets its response elsewhere.
    if ((call.number === 0 && !this.#pending.has(call)) || call.sentOn !== lane.connection) return;
    const reason = describeReply(reply.line);
    switch (kind) {
      case 'out-of-turn':
        call.sentOn = null;
        this.#discardReadAttempts();
        this.#restartHandshake(lane);
        this.#dispatch(call);
        break;
      case 'outcome-unknown':
        this.#failOver(lane, reason);
        this.#retryOrFail(call, reason);
        this.#dispatch(call);
        break;
      case 'unavailable':
        this.#failOver(lane, reason);
        call.sentOn = null;
        this.#dispatch(call);
        break;
      case 'disk-full':
      case 'refused':
        this.#handleRefusal(lane, call, kind, reason);
        break;
      default:
        kind satisfies never;
    }
  }

  /** Accepts the response to any attempt, unless it is to a read whose attempt was discarded. */
  #handleSuccess(lane: Lane<Call>, call: Call, reply: Reply): void {
    if (call.isRead && call.epoch !== READS && call.sentOn !== lane.connection) return;
    if (call.number > 0) {
      this.#open.settle(call);
      const { writes } = this.#lanes;
      if (writes?.state === 'ready') this.#drainQueue(writes);
    }
    if (!this.#pending.has(call)) return;
    this.#lanes.recordSuccess();
    this.#finish(call);
    call.resolve(reply);
  }

  /** Handles an error that every other node would also return. */
  #handleRefusal(lane: Lane<Call>, call: Call, kind: 'disk-full' | 'refused', reason: string): void {
    // Whether the write consumed its sequence number depends on where it was refused, so resynchronize the session.
    if (call.number > 0) {
      this.#open.settle(call);
      this.#restartHandshake(lane);
    }
    if (!this.#pending.has(call)) return;
    if (kind === 'disk-full') {
      call.sentOn = null;
      this.#fail(call, reason);
    } else {
      this.#finish(call);
      call.reject(new RaftkvError('REQUEST_REFUSED', reason));
    }
  }

  // Connection events and failover

  #handleConnected(lane: Lane<Call>): void {
    if (lane.name === 'writes' && this.#settings.hasSession) {
      this.#startHandshake(lane);
      return;
    }
    lane.state = 'ready';
    this.#dispatchAll();
  }

  #handleUnresponsive(lane: Lane<Call>, reason: string): void {
    this.#failOver(lane, reason);
    for (const call of this.#pending) {
      if (call.sentOn !== lane.connection) continue;
      // A call that can't be resent keeps waiting for a late response, but no longer blocks its keys.
      if (canResend(call)) markAttemptLost(call);
      else this.#releaseKeys(call);
    }
    this.#dispatchAll();
  }

  #handleClosed(lane: Lane<Call>, reason: string, isLoginRefused: boolean): void {
    const inFlight = [...this.#pending].filter((call) => call.sentOn === lane.connection);
    const { reads, writes } = this.#lanes;
    // A node may close one connection because it is idle, and keep serving the other.
    const wasIdle = lane.state === 'ready' && inFlight.length === 0 && reads !== null && writes !== null;
    if (wasIdle) this.#lanes.forget(lane);
    else this.#failOver(lane, reason);
    for (const call of inFlight) this.#retryOrFail(call, reason);
    if (isLoginRefused) {
      const error = accessRefused(reason);
      this.#failAll(error.message, error);
    }
    this.#dispatchAll();
  }

  #handleClusterMismatch(error: RaftkvError): void {
    for (const lane of [this.#lanes.reads, this.#lanes.writes]) if (lane !== null) this.#failOver(lane, error.message);
    this.#failAll(error.message, error);
  }

  /** Stops sending to the node of `lane`. Its outstanding responses are accepted until their calls time out. */
  #failOver(lane: Lane<Call>, reason: string): void {
    const { reads, writes } = this.#lanes;
    if (lane !== reads && lane !== writes) return;
    const busy = new Set([...this.#pending].map((call) => call.sentOn));
    if (writes !== null && this.#open.session === '' && busy.has(writes.connection)) this.#writeEpoch++;
    this.#discardReadAttempts();
    // With no call pending, the node has only closed an idle connection, which is not a failure.
    this.#lanes.switchNode(reason, this.#pending.size > 0, busy);
  }

  /**
   * Discards the pending replies of reads that follow a write that must be resent: they would miss that write. Any
   * other reply must be kept, because a repeated read would see the later writes that have been applied meanwhile.
   */
  #discardReadAttempts(): void {
    for (const call of this.#open.values()) if (call.isRead) call.sentOn = null;
  }

  /** The response to `call` was lost, or reports an unknown outcome. */
  #retryOrFail(call: Call, reason: string): void {
    if (canResend(call)) markAttemptLost(call);
    else this.#fail(call, reason);
  }

  // Finishing calls

  #handleTimeout(call: Call): void {
    const cause = call.keysAwaited > 0 ? 'earlier calls of the same key are under way' : this.#lanes.lastFailure;
    this.#fail(call, `no answer within ${this.#settings.timeoutMs} ms; ${cause}`);
  }

  /** Rejects with OUTCOME_UNKNOWN if the call is a write that may take effect, and otherwise with `error`. */
  #fail(call: Call, reason: string, error: RaftkvError = notDone(reason)): void {
    this.#finish(call);
    this.#dropAbandonedWrites();
    const mayTakeEffect = mayHaveArrived(call) || this.#open.has(call);
    call.reject(!call.isRead && mayTakeEffect ? outcomeUnknown(reason) : error);
  }

  #failAll(reason: string, error?: RaftkvError): void {
    // Empty the key order first, so that failing one call does not send the next.
    for (const call of this.#pending) this.#order.leave(call);
    for (const call of this.#pending) this.#fail(call, reason, error);
  }

  #finish(call: Call): void {
    call.cancelTimeout();
    this.#pending.delete(call);
    this.#lanes.writes?.queue.delete(call);
    if (call.isRead) this.#open.settle(call);
    this.#releaseKeys(call);
    if (this.#drains.size > 0) this.#updateDrains(call);
  }

  #updateDrains(finished: Call): void {
    for (const [resolve, calls] of this.#drains) {
      calls.delete(finished);
      if (calls.size > 0) continue;
      this.#drains.delete(resolve);
      // The caller of `#finish` has yet to settle the call.
      queueMicrotask(resolve);
    }
  }

  /** Sends the later calls that were waiting only for `call`. */
  #releaseKeys(call: Call): void {
    for (const next of this.#order.leave(call)) this.#dispatch(next);
  }

  /** Drops the oldest writes that the application has given up on. Returns the sequence number to resume from. */
  #dropAbandonedWrites(): number {
    return this.#open.next((call) => this.#pending.has(call));
  }
}

function markAttemptLost(call: Call): void {
  call.sentOn = null;
  call.hasLostAttempt = true;
}

/** Whether the response shows that this node can't serve requests, although another one might. */
function isNodeFailure(line: string): boolean {
  const kind = classifyReply(line);
  return kind === 'unavailable' || kind === 'outcome-unknown';
}

/** Inserts the sequence number, if the call has one. */
function encodeRequest({ bytes, number, shape }: Call): Buffer {
  if (number === 0) return bytes;
  const { numberAt = 0 } = shape;
  return Buffer.concat([bytes.subarray(0, numberAt), Buffer.from(`${number} `), bytes.subarray(numberAt)]);
}
