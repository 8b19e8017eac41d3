import type { Socket } from 'node:net';
import type { Replica } from '../../replica/replica.ts';
import { Command, commandKindOf } from '../../requests/commands.ts';
import type { Output } from '../../requests/output.ts';
import type { User } from '../access/credentials.ts';
import { ArrivalTimes } from '../diagnostics/arrival-times.ts';
import type { Traffic } from '../diagnostics/busiest-clients.ts';
import type { Counters } from '../requests/counters.ts';
import type { ConnectionActivity, Protocol, ReplyContext } from '../requests/protocol.ts';
import type { FoundItem } from '../requests/slots.ts';
import type { MemoryHolder } from '../sharing/memory.ts';
import type { ConnectionRejection, LimitedConnection, UserShare } from '../sharing/user-shares.ts';
import { ArrivalBound } from './arrival-bound.ts';
import { ClientState } from './client-state.ts';
import type { ConnectionHost } from './connection-host.ts';
import {
  hasInputEnded,
  hasWaitingRequest,
  INPUT_TRANSITIONS,
  type InputEvent,
  type InputState,
  OUTPUT_TRANSITIONS,
  type OutputEvent,
  type OutputState,
  parsesRequests,
} from './connection-states.ts';
import { Pipeline } from './pipeline.ts';
import { RequestReader } from './request-reader.ts';
import { SocketReader } from './socket-reader.ts';
import { SocketWriter } from './socket-writer.ts';

/**
 * One client connection, in any protocol. It moves bytes between the socket and the pipeline, and owns the lifecycle
 * that `connection-states.ts` describes.
 *
 *   socket ─▶ SocketReader ─▶ RequestReader ─▶ Pipeline.submit ─▶ replica
 *                                                                    │ results, in bursts
 *   socket ◀── SocketWriter ◀────────── Pipeline.writeReplies ◀──────┘
 *
 * A request that cannot be submitted yet stays in the input buffer, with everything after it, and is parsed again the
 * next time the connection is served.
 */
export class Connection implements ReplyContext, MemoryHolder, LimitedConnection {
  /** Identifies the connection in `stats conns` and `watch`. */
  id = 0;
  readonly output: Output;
  readonly replica: Replica;
  readonly counters: Counters;
  /** This node's Unix time when it last served or accepted the connection. */
  nowMs: number;
  /** Whether the port has already scheduled a call to `serve`. */
  isScheduled = false;
  lastProgressAt = 0;
  share: UserShare | null = null;
  /** When the connection was last read or served, by the `RequestClock`. */
  activeAtMs = 0;
  readonly arrivals = new ArrivalTimes();
  readonly socketReader: SocketReader;
  readonly arrivalBound: ArrivalBound | null = null;
  readonly traffic: Traffic = { requests: 0, writes: 0, receivedBytes: 0 };
  readonly #socket: Socket;
  readonly #host: ConnectionHost<Connection>;
  readonly #reader: RequestReader;
  readonly #writer: SocketWriter;
  readonly #client: ClientState;
  readonly #pipeline: Pipeline;
  #inputState: InputState = 'reading';
  #outputState: OutputState = 'serving';
  /** Whether there has been any I/O since the last idle check. */
  #hadActivity = true;
  #consecutiveIdleChecks = 0;

  /** @param protocol the port's protocol, which may hand over to another one when the first byte arrives */
  constructor(socket: Socket, host: ConnectionHost<Connection>, protocol: Protocol) {
    this.#socket = socket;
    this.#host = host;
    this.output = host.output;
    this.replica = host.replica;
    this.counters = host.counters;
    this.nowMs = host.clock.wallMs();
    this.#reader = new RequestReader(protocol, host.limits.loginAttemptsMax, host.memory, this);
    this.#writer = new SocketWriter(socket, host, this, () => {
      this.#hadActivity = true;
      this.serveSoon();
    });
    this.#client = new ClientState(this, host);
    this.#pipeline = new Pipeline(this, this.#client, host);
    socket.setNoDelay(true);
    this.socketReader = new SocketReader(
      socket,
      host,
      (chunk) => this.#handleData(chunk),
      () => this.#endInput(),
    );
    if (protocol === host.protocols.httpPort) {
      this.socketReader.epochs.mark(0, host.readProgress.epochOfAccepted(socket));
      this.arrivalBound = new ArrivalBound(this.socketReader.epochs, this.#reader, this.traffic);
    }
    // Connection resets are routine, and 'close' always follows.
    socket.on('error', () => {});
    socket.on('close', () => this.#handleClose());
  }

  get protocol(): Protocol {
    return this.#reader.protocol;
  }

  get remoteAddress(): string {
    return `${this.#socket.remoteAddress ?? ''}:${this.#socket.remotePort ?? ''}`;
  }

  get user(): User | null {
    return this.#reader.user;
  }

  get hasClientEnded(): boolean {
    return this.#socket.readableEnded;
  }

  get claimsOperator(): boolean {
    return this.#reader.claimsOperator;
  }

  get activity(): ConnectionActivity {
    if (this.#inputState === 'stopped') return 'closing';
    if (this.#client.stream !== null) return 'streaming';
    if (this.#reader.isSkippingDataBlock) return 'skipping';
    if (this.#socket.writableLength > 0) return 'writing';
    return this.#pipeline.head === null && this.#client.waitingAdd === null ? 'reading' : 'waiting';
  }

  readonly serveSoon = (): void => this.#host.serveSoon(this);

  /** Writes the replies that are ready, retries a waiting request, and sends all output in one write. */
  serve(): void {
    const { clock, scheduler, memory, slowRequests } = this.#host;
    if (this.#outputState === 'closed' || scheduler.isPostponed(this)) return;
    this.lastProgressAt = memory.receivedChunkCount;
    this.nowMs = clock.wallMs();
    if (slowRequests !== null) this.activeAtMs = slowRequests.clock.nowMsAt(this.nowMs);
    // Waiting for a lock makes neither that request slow, nor those after it.
    if (this.#client.waitingAdd !== null) this.arrivals.received(this.activeAtMs, 0);
    const notice = this.#client.takeClusterNotice();
    if (notice !== null && !hasInputEnded(this.#inputState)) this.#pipeline.queueReply(notice);
    if (this.#writer.isMidValue) this.#writer.send();
    this.#writeReplies();
    while (hasWaitingRequest(this.#inputState) && !scheduler.isPostponed(this) && this.#submitRequests()) {
      this.#writeReplies();
    }
    const { stream } = this.#client;
    if (stream !== null && hasInputEnded(this.#inputState)) stream.finish();
    while (stream?.sendNext(this.#writer, this)) {
      const { head } = this.#pipeline;
      this.#writeReplies();
      // The replies that a message has held back may have filled the pipeline, and nothing else would resume the input.
      if (head !== this.#pipeline.head && hasWaitingRequest(this.#inputState)) this.serveSoon();
    }
    this.#writer.send();
    this.#advanceStates();
  }

  /** Executes the requests that have arrived, refuses later ones, and then closes the connection. */
  drain(): void {
    this.#applyOutputEvent('drain');
    this.serveSoon();
  }

  /** Like `drain`, but also refuses the requests that are waiting in the input buffer. */
  refuseRequests(): void {
    this.#applyOutputEvent('refuse');
    this.serveSoon();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /** Closes without an error message, which the client could mistake for the reply to an earlier request. */
  evict(): void {
    this.#handleClose();
    this.#socket.destroy();
  }

  /** Closes the connection if the node serves no data, or if its user was removed or may no longer read its stream. */
  reauthorize(): void {
    if (this.#host.access?.refusesData || !this.#client.reauthorize()) this.evict();
  }

  heldBytes(): number {
    const inputBytes = this.socketReader.heldBytes + this.#reader.input.heldBytes;
    return inputBytes + this.#client.heldBytes() + this.#pipeline.heldBytes() + this.#writer.heldBytes();
  }

  /** Called at regular intervals. Returns how many consecutive checks have found the connection idle. */
  checkIdle(): number {
    const { stream, waitingAdd } = this.#client;
    const { head } = this.#pipeline;
    const awaitsStream = (stream ?? waitingAdd) !== null && this.#socket.writableLength === 0;
    const awaitsTurn = this.#pipeline.turns.isWaiting || this.#host.largeWrites.isWaiting(this);
    const awaitsNode =
      awaitsStream || awaitsTurn || this.#pipeline.readBarrier.isPending || (head?.pendingResultCount ?? 0) > 0;
    // Activity before the login does not count, or a client could hold a connection forever without logging in.
    const wasActive = this.#hadActivity && this.#reader.isLoggedIn;
    this.#consecutiveIdleChecks = wasActive || awaitsNode ? 0 : this.#consecutiveIdleChecks + 1;
    this.#hadActivity = false;
    return this.#consecutiveIdleChecks;
  }

  get requestEndOffset(): number {
    return this.traffic.receivedBytes - this.#reader.input.length + this.#reader.requestBytes;
  }

  get idleTimeoutMs(): number {
    const { loginMsMax, transactionIdleMsMax, connectionIdleMsMax } = this.#host.limits;
    if (!this.#reader.isLoggedIn) return loginMsMax;
    if (this.#client.transaction.isOpen) return transactionIdleMsMax;
    return connectionIdleMsMax === 0 ? Number.POSITIVE_INFINITY : connectionIdleMsMax;
  }

  requestAdmission(): ConnectionRejection | null {
    const rejection = this.#host.userShares.admit(this);
    if (rejection === null) this.#host.onEstablished(this);
    else if (rejection === 'tooManyConnections') this.#host.onRejectedWhileFull();
    return rejection;
  }

  onLoginFailed(user: string): void {
    const { credentials, denials } = this.#host;
    if (credentials !== null) denials.logFailedLogin(user, this.remoteAddress, credentials);
  }

  handleStreamFailure(): void {
    this.#applyInputEvent('streamFailed');
  }

  onKeyFetched(key: string, item: FoundItem | null): void {
    const { prefixes, watchers } = this.#host;
    if (prefixes.isCounting) prefixes.countGet(key, item !== null);
    if (watchers.hasFetchWatchers) watchers.onKeyFetched(key, item, this);
  }

  continueOrYield(): boolean {
    return this.#host.scheduler.continueOrYield(this);
  }

  continueOrYieldAfterKey(): boolean {
    return this.#writer.ensureCapacity() && this.#host.scheduler.continueOrYieldAfterKey(this);
  }

  continueOrYieldBeforeValue(bytes: number): boolean {
    return this.#host.scheduler.continueOrYieldBeforeValue(bytes, this);
  }

  #applyInputEvent(event: InputEvent): void {
    const previous = this.#inputState;
    const next = INPUT_TRANSITIONS[previous][event];
    if (next === undefined) return;
    this.#inputState = next;
    if (next === 'paused') this.socketReader.pause();
    else if (previous === 'paused') this.socketReader.resume();
  }

  /** Returns whether the state has changed. */
  #applyOutputEvent(event: OutputEvent): boolean {
    const next = OUTPUT_TRANSITIONS[this.#outputState][event];
    if (next !== undefined) this.#outputState = next;
    return next !== undefined;
  }

  #handleData(chunk: Buffer): void {
    this.counters.bytes_read += chunk.length;
    this.#hadActivity = true;
    if (this.#reader.detectInterrupt(chunk)) this.evict();
    if (this.#socket.destroyed || hasInputEnded(this.#inputState) || !parsesRequests(this.#inputState)) return;
    const startsRequest = this.#reader.input.buffer === null;
    const chunks = ++this.#host.memory.receivedChunkCount;
    this.#noteArrival(chunk.length);
    this.#reader.append(chunk);
    if ((this.#inputState === 'reading' && this.#submitRequests()) || startsRequest) this.lastProgressAt = chunks;
    if (this.#pipeline.head?.pendingResultCount === 0) this.serveSoon();
    this.#advanceStates();
  }

  #noteArrival(bytes: number): void {
    this.traffic.receivedBytes += bytes;
    if (this.#host.slowRequests === null) return;
    const { clock } = this.#host.slowRequests;
    const waitingBytes = hasWaitingRequest(this.#inputState) ? this.#reader.input.length : 0;
    this.arrivals.received(clock.arrivalMs(this.activeAtMs), waitingBytes);
    this.activeAtMs = clock.nowMs();
  }

  /** Thousands of clients may disconnect at once, so closing their connections is time-sliced. */
  #endInput(): void {
    this.#applyInputEvent('endOfInput');
    this.#client.waitingAdd?.onInputEnded();
    if (this.continueOrYield()) this.serveSoon();
  }

  #handleClose(): void {
    if (!this.#applyOutputEvent('close')) return;
    this.socketReader.release();
    this.#applyInputEvent('stop');
    this.#reader.input.clear();
    this.#writer.release();
    this.#client.close();
    this.#pipeline.abandon();
    this.#host.userShares.release(this);
    this.#host.onClosed(this);
  }

  /** Submits the complete requests in the input, up to the first that must wait. Returns whether any was consumed. */
  #submitRequests(): boolean {
    const { input } = this.#reader;
    let count = 0;
    let outcome: 'consumed' | 'mustWait' | 'caughtUp' = 'consumed';
    this.#pipeline.beginPass();
    while (outcome === 'consumed' && input.buffer !== null && parsesRequests(this.#inputState)) {
      const bufferedBytes = input.length;
      outcome = this.#proceedOrWait(count + 1) ? this.#submitNext(input.buffer) : 'mustWait';
      this.arrivals.consumed(bufferedBytes - input.length);
      if (outcome === 'consumed') count++;
    }
    if (outcome !== 'mustWait') this.#pipeline.turns.endTurn();
    this.#applyInputEvent(outcome === 'mustWait' ? 'mustWait' : 'caughtUp');
    return count > 0;
  }

  /**
   * Applies limits and fairness to the request at this position of the pass, counted from 1. Returns false if it has to
   * wait. The order matters: a connection that is at its own limit must not take a place in the scheduler's queue.
   */
  #proceedOrWait(position: number): boolean {
    if (!this.#pipeline.hasCapacity()) return false;
    if (position === 1 && this.#host.largeWrites.isAdmitted(this)) return this.#writer.ensureCapacity();
    if (!this.#host.acceptBursts.proceedOrWait(this.serveSoon)) return false;
    const isCheap = !this.#reader.isInLargeRequest && position % this.protocol.requestsPerTimeCheck !== 0;
    return (isCheap || this.continueOrYield()) && this.#writer.ensureCapacity();
  }

  #submitNext(buffer: Buffer): 'consumed' | 'mustWait' | 'caughtUp' {
    const reader = this.#reader;
    switch (reader.next(buffer)) {
      case 'request':
        return this.#submitParsed(buffer) ? 'consumed' : 'mustWait';
      case 'reply':
        this.#pipeline.queueReply(reader.reply);
        if (reader.isRejected) this.#applyInputEvent('stop');
        return 'consumed';
      case 'skipped':
        return 'consumed';
      case 'large':
        return this.continueOrYield() ? 'caughtUp' : 'mustWait';
      case 'incomplete':
        return 'caughtUp';
    }
  }

  /** Returns false if the request that the parser holds has to wait. */
  #submitParsed(buffer: Buffer): boolean {
    const { parser } = this.protocol;
    const client = this.#client;
    if (commandKindOf(parser.command) === 'end') {
      this.#applyInputEvent('stop');
      if (client.stream !== null) this.serveSoon();
      return true;
    }
    const isRefusing = this.#outputState === 'refusing' || this.#outputState === 'closing';
    if (!this.#pipeline.submit(parser.source ?? buffer, this.#reader.requestBytes, isRefusing)) return false;
    this.traffic.requests++;
    if (commandKindOf(parser.command) === 'write') this.traffic.writes++;
    this.#reader.consumeRequest();
    if (client.stream === null || parser.command === Command.lastReply) {
      if (parser.isLastOnConnection) this.#applyInputEvent('stop');
    } else if (parser.isLastOnConnection || !client.stream.allowsRequests) this.#applyInputEvent('takeOver');
    return true;
  }

  #writeReplies(): void {
    this.#pipeline.writeReplies(this, this.#writer);
  }

  /** Raises the events that follow from the work just done, and releases input memory that is no longer needed. */
  #advanceStates(): void {
    const { limits, memory } = this.#host;
    const { input } = this.#reader;
    if (this.#outputState !== 'serving') this.#client.waitingAdd?.onShutdown();
    else if (hasInputEnded(this.#inputState)) this.#client.waitingAdd?.onInputEnded();
    if (this.#outputState === 'draining' && !hasWaitingRequest(this.#inputState)) this.#applyOutputEvent('refuse');
    if (this.#outputState === 'refusing') this.#scheduleClose();
    if (hasWaitingRequest(this.#inputState)) {
      // While draining, new requests stay in the socket until they can be refused.
      const mustPause = this.#outputState === 'draining' || input.length >= memory.share(limits.heldInputBytesMax);
      this.#applyInputEvent(mustPause ? 'throttle' : 'unthrottle');
    } else if (this.#inputState === 'reading') input.shrink();
    else input.clear();
    const isFlushed = this.#inputState === 'stopped' && this.#pipeline.isFlushed && !this.#writer.isMidValue;
    if (isFlushed && this.#applyOutputEvent('flushed')) this.#writer.end();
    memory.reclaimSoon();
  }

  /**
   * A client that asked for a shutdown notice gets it after all replies, and knows that no unanswered request was
   * executed. Any other client could mistake the notice for the reply to a later request, so it gets a grace period in
   * which each request is refused individually.
   */
  #scheduleClose(): void {
    const { clock, limits } = this.#host;
    if (this.#client.wantsShutdownNotice && !hasInputEnded(this.#inputState)) {
      this.#pipeline.queueReply(this.protocol.encodeStatus('stopped'));
      this.#applyInputEvent('stop');
      this.serveSoon();
    } else if (this.#pipeline.head === null) {
      // Waits one more event loop iteration, to read the requests that arrived while this process was busy.
      clock.after(limits.shutdownGraceMs, () => clock.endOfIteration(() => this.#endInput()));
    } else return;
    this.#applyOutputEvent('scheduleClose');
  }
}
