import type { Job } from '../../base/background-scheduler.ts';
import type { Failure } from '../../replica/failure.ts';
import type { ReadCompletion } from '../../replica/replica.ts';
import { Command, commandKindOf, commandSpecOf } from '../../requests/commands.ts';
import { EMPTY_REPLY, type Request } from '../../requests/request.ts';
import { type AdmissionVerdict, admit, type Client, wouldDeny } from '../access/admission.ts';
import { checkSelection } from '../access/authorization.ts';
import type { User } from '../access/credentials.ts';
import type { ArrivalTimes } from '../diagnostics/arrival-times.ts';
import { copyArguments, propose } from '../requests/proposals.ts';
import { type ConnectionReplyStatus, clusterTagOf, type Protocol, type ReplyContext } from '../requests/protocol.ts';
import { type Slot, type SlotOwner, SlotQueue } from '../requests/slots.ts';
import type { Stream, StreamSink } from '../streams/stream.ts';
import { Subscription } from '../streams/subscribers.ts';
import type { ConnectionHost } from './connection-host.ts';
import { PendingReads } from './pending-reads.ts';
import { ConnectionSession } from './session.ts';
import { ConnectionTransaction } from './transaction.ts';

interface PipelineOwner extends Job {
  readonly id: number;
  readonly protocol: Protocol;
  readonly remoteAddress: string;
  readonly user: User | null;
  /** The current time by the `RequestClock`, while the connection is being read or served. */
  readonly activeAtMs: number;
  readonly arrivals: Pick<ArrivalTimes, 'frontMs'>;
  /** Called when the request that should have opened a stream has failed. */
  handleStreamFailure(): void;
}

/**
 * The requests of one connection that have no reply yet, and the state that requests set up for later ones: a session,
 * a transaction or a stream. Each request is admitted, gets a slot, and is replied to from the head of the queue.
 *
 * Commands take effect in the order in which they were sent. The replica keeps the order of writes. A read is executed
 * at the head of the queue, after its own confirmation and after all earlier writes. If a write follows reads that have
 * not been executed, the reads are proposed ahead of it (`PendingReads`). Where that is impossible, because they are
 * large or the cluster level is too low, the write waits in the input buffer.
 *
 * Commands with connection state are handled in these places:
 *
 * - Sessions (`session.ts`): `#startWrite` submits `session` and numbered writes; `#finishSessionChange` applies the
 *   result of `session`.
 * - Transactions (`transaction.ts`): `submit` collects the commands, `#startWrite` proposes them on `commit`, and
 *   `#applyOutcome` finishes `begin`.
 * - Streams (`../streams/`): `#startLocal` creates one for `watch` and `#subscribe` for `follow`. `#openStream` starts
 *   it, and `restrictToSync` limits the requests that may follow.
 * - `session` and `begin` also block later requests (`#barrierSlot`), and may run as reads (`#deny`, `isReadOnly`).
 * - `reauthorize`, `heldBytes` and `abandon` cover an open transaction or stream.
 */
export class Pipeline<Owner extends PipelineOwner> implements SlotOwner, Client, ReadCompletion {
  /** Whether the client has sent `mn notice`. */
  wantsShutdownNotice = false;
  readonly #owner: Owner;
  readonly #host: ConnectionHost<Owner>;
  readonly #queue = new SlotQueue();
  readonly #pendingReads = new PendingReads();
  readonly #session: ConnectionSession;
  readonly #transaction: ConnectionTransaction;
  #stream: Stream | null = null;
  /** The request that opens `#stream`, until its reply is written. */
  #streamOpeningSlot: Slot | null = null;
  /** A request that later ones must wait for. The outcome of `session` or `begin` decides what they mean. */
  #barrierSlot: Slot | null = null;
  /** The read that the verdict `levelUnknown` asks for, or why it has failed. */
  #clusterLevelReadState: 'none' | 'pending' | 'done' | Failure = 'none';
  /** The memory that the queued requests hold, or will hold once their results arrive. */
  #queuedBytes = 0;
  /** Since when replies that are ready have been held back, by the `RequestClock`; Infinity if none are. */
  #replyBlockedAtMs = Number.POSITIVE_INFINITY;

  constructor(owner: Owner, host: ConnectionHost<Owner>) {
    this.#owner = owner;
    this.#host = host;
    this.#session = new ConnectionSession(host.replica, host.commandSplitter);
    this.#transaction = new ConnectionTransaction(this, host);
  }

  get head(): Slot | null {
    return this.#queue.head;
  }

  get stream(): Stream | null {
    return this.#stream;
  }

  get isInTransaction(): boolean {
    return this.#transaction.isOpen;
  }

  /** Whether everything that the client is owed has been written. */
  get isFlushed(): boolean {
    return this.#queue.head === null && this.#stream?.owesOutput !== true;
  }

  get remoteAddress(): string {
    return this.#owner.remoteAddress;
  }

  get user(): User | null {
    return this.#owner.user;
  }

  get hasCaughtUp(): boolean {
    return this.#clusterLevelReadState === 'done' || this.#transaction.isOpen;
  }

  /** The memory that closing the connection would free. */
  heldBytes(): number {
    return this.#queue.heldBytes() + this.#transaction.heldBytes + (this.#stream?.heldBytes() ?? 0);
  }

  readonly hasCapacity = (): boolean => {
    const { memory, limits } = this.#host;
    return this.#queuedBytes < memory.share(limits.queuedBytesMax);
  };

  /** Called before each pass over the input buffer. */
  beginPass(): void {
    this.#pendingReads.beginPass();
  }

  /**
   * Takes the request that the parser holds. Returns false if it has to wait; the connection is then served again when
   * it may be retried.
   * @param input the buffer that the request's ranges refer to
   * @param isRefusing whether the node is shutting down and executes no more requests
   */
  submit(input: Buffer, requestBytes: number, isRefusing: boolean): boolean {
    if (this.#barrierSlot !== null || this.#clusterLevelReadState === 'pending') return false;
    const { parser } = this.#owner.protocol;
    const status = this.#stream === null ? this.#transaction.tryHandleLocally(parser, input) : restrictToSync(parser);
    if (status !== null) {
      if (status !== 'queued') this.#queueStatus(status, parser);
      return true;
    }
    if (isRefusing) {
      this.#transaction.discard();
      this.#queueStatus('stopping', parser);
      return true;
    }
    return this.#execute(parser, input, requestBytes);
  }

  /** Queues a reply that is already encoded. */
  queueReply(reply: Buffer): void {
    this.#addSlot(Command.reply, EMPTY_REPLY).argument = reply;
  }

  /** Writes the replies that are ready, from the head of the queue, for as long as the client keeps up. */
  writeReplies(context: ReplyContext, sink: StreamSink): void {
    // The client would mistake a reply in the middle of a stream's message for a part of that message.
    if (this.#stream?.isMidMessage) return;
    const { slots, scheduler } = this.#host;
    for (let slot = this.#queue.head; slot !== null && slot.pendingResultCount === 0; slot = this.#queue.head) {
      this.#replyBlockedAtMs = Math.min(this.#replyBlockedAtMs, this.#owner.activeAtMs);
      // A small reply is always written to its end, even if that overruns the time slice. The next one waits.
      if (!sink.hasCapacity() || scheduler.isPostponed(this.#owner)) return;
      this.#applyOutcome(slot);
      if (!this.#owner.protocol.writeReply(slot, context)) return;
      this.#recordIfSlow(slot, slot.failure ?? 'completed', this.#owner.activeAtMs);
      this.#pendingReads.remove(slot);
      this.#queue.shift();
      this.#queuedBytes -= slot.heldBytes;
      slots.release(slot);
    }
    this.#replyBlockedAtMs = Number.POSITIVE_INFINITY;
  }

  /**
   * Applies new grants to what was admitted earlier and is still open: a transaction or a stream. Returns false if the
   * connection must be closed.
   */
  reauthorize(): boolean {
    const { user } = this;
    if (user === null || user.grants === null) return true;
    if (user.isRevoked) return false;
    if (!user.grants.isEnforced) return true;
    this.#transaction.reauthorize(user, user.grants);
    const missing = this.#stream && checkSelection(this.#stream.selection, user.grants, 'read');
    return missing === null || this.#host.denials.record(user, this.remoteAddress, missing) === null;
  }

  /** Releases everything after the connection has closed. */
  abandon(): void {
    this.#stream?.close();
    this.#transaction.discard();
    for (let slot = this.#queue.head; slot !== null; slot = this.#queue.head) {
      this.#recordIfSlow(slot, 'disconnected', this.#host.slowRequests?.clock.nowMs() ?? 0);
      this.#queue.shift();
      // The replica still has a reference to such a slot, so it must not be reused before its last result arrives.
      if (slot.pendingResultCount > 0) slot.abandon();
      else this.#host.slots.release(slot);
    }
  }

  handleSlotReady(slot: Slot): void {
    if (slot === this.#queue.head) this.#host.serveSoon(this.#owner);
  }

  addQueuedBytes(bytes: number): void {
    this.#queuedBytes += bytes;
  }

  onReadReady(): void {
    this.#clusterLevelReadState = 'done';
    this.#host.serveSoon(this.#owner);
  }

  onReadFailed(failure: Failure): void {
    this.#clusterLevelReadState = failure;
    this.#host.serveSoon(this.#owner);
  }

  /** Waits for fairness and ordering, admits the request, and starts it. Returns false if it has to wait. */
  #execute(parser: Request, input: Buffer, requestBytes: number): boolean {
    const { limits, largeWrites, prefixes, replica } = this.#host;
    const kind = commandKindOf(parser.command);
    const isWrite = kind === 'write';
    const bytes = parser.command === Command.commit ? this.#transaction.length : requestBytes;
    // Assumes that the queued requests are as large as this one, which avoids keeping a sum.
    const isLarge = isWrite && (this.#queue.length + 1) * bytes >= limits.shortWriteBytesMax;
    if (kind !== 'local' && !largeWrites.maySubmit(this.#owner, isLarge)) return false;
    // A denied write must not put anything into the log, not even the reads before it.
    const followsReads = isWrite && !this.#pendingReads.isEmpty && !wouldDeny(parser, input, this);
    if (followsReads && !this.#pendingReads.propose(this.#queue, replica, this.hasCapacity)) return false;
    const verdict = admit(parser, input, this, this.#host);
    if (verdict === 'levelUnknown') return this.#refreshClusterLevel(parser, input);
    const slot = this.#addRequest(parser, input);
    if (isWrite && prefixes.isCounting && verdict === 'admitted') prefixes.countWrite(parser, input);
    if (verdict !== 'admitted') this.#deny(slot, parser, verdict);
    else if (isWrite) this.#startWrite(slot, parser, input);
    else if (kind === 'read') this.#startRead(slot, parser, input);
    else this.#startLocal(slot, parser);
    if (isLarge && slot.pendingResultCount > 0) {
      slot.largeWriteBytes = bytes;
      largeWrites.onWriteProposed(bytes);
    }
    if (parser.command === Command.session || parser.command === Command.begin) this.#barrierSlot = slot;
    // A later write would overtake the remaining parts.
    if (this.#host.commandSplitter.isInParts(slot)) this.#barrierSlot = slot;
    return true;
  }

  /** Starts a linearizable read and makes the write wait for it. If that read has failed, the write fails as well. */
  #refreshClusterLevel(parser: Request, input: Buffer): boolean {
    const state = this.#clusterLevelReadState;
    if (state === 'none' || state === 'pending' || state === 'done') {
      this.#clusterLevelReadState = 'pending';
      this.#host.replica.read(this);
      return false;
    }
    this.#clusterLevelReadState = 'none';
    const slot = this.#addRequest(parser, input);
    slot.failure = state;
    return true;
  }

  #deny(slot: Slot, parser: Request, verdict: Exclude<AdmissionVerdict, 'admitted' | 'levelUnknown'>): void {
    switch (verdict) {
      case 'flushDisabled':
        this.#setStatus(slot, verdict);
        return;
      case 'unavailable':
        // The reply writer reports a transaction without a result as a temporary error.
        return;
      case 'catchUp':
        slot.ownsReadConfirmation = true;
        slot.pendingResultCount = 1;
        this.#host.replica.read(slot);
        return;
      default: {
        if ('kind' in verdict) {
          this.#setStatus(slot, verdict);
          return;
        }
        // A missing session is reported first.
        const lacksSession = parser.number > 0 && !this.#session.isOpen;
        this.#setStatus(slot, lacksSession ? 'noSession' : { kind: 'needsUpgrade', action: verdict.action });
      }
    }
  }

  #startWrite(slot: Slot, parser: Request, input: Buffer): void {
    const { command } = parser;
    if (command === Command.transact) slot.argument = parser.subject;
    const source = command === Command.commit ? this.#transaction.commit(slot, parser) : input;
    if (commandSpecOf(command).keys === 'nested') slot.trace.noteTransaction(parser, source);
    if (parser.number === 0 && command !== Command.session) {
      propose(slot, parser, source, this.#host.commandSplitter);
      return;
    }
    const status = this.#session.submit(slot, parser, source);
    if (status !== null) this.#setStatus(slot, status);
  }

  #startRead(slot: Slot, parser: Request, input: Buffer): void {
    copyArguments(slot, parser, input);
    if (parser.command === Command.follow) this.#subscribe(slot, parser);
    this.#pendingReads.add(slot, this.#host.replica);
  }

  #startLocal(slot: Slot, parser: Request): void {
    const { replica, watchers } = this.#host;
    if (parser.command === Command.watch) {
      this.#stream = watchers.add(parser.subject, this.#scheduleServe);
      if (this.#stream !== null) this.#streamOpeningSlot = slot;
      this.#setStatus(slot, this.#stream === null ? 'tooManyWatchers' : 'ok');
    } else if (parser.command === Command.notice) {
      this.wantsShutdownNotice = true;
      this.#setStatus(slot, { kind: 'noticePromised', clusterTag: clusterTagOf(replica) });
    } else slot.argument = commandSpecOf(parser.command).reply === 'stats' ? parser.subject : parser.reply;
  }

  #subscribe(slot: Slot, { listing }: Request): void {
    const format = this.#owner.protocol.subscriptionFormat();
    if (listing === null || format === null) throw new Error('the parser has accepted an incomplete subscription');
    this.#stream = new Subscription(this.#host.subscribers, listing, format, this.#scheduleServe);
    this.#streamOpeningSlot = slot;
  }

  readonly #scheduleServe = (): void => this.#host.serveSoon(this.#owner);

  /** Applies the outcome of the request at the head of the queue to the connection, before its reply is written. */
  #applyOutcome(slot: Slot): void {
    if (commandKindOf(slot.command) === 'read') this.#pendingReads.applyConfirmation(slot);
    if (slot === this.#streamOpeningSlot) this.#openStream(slot);
    if (slot.failure !== null) this.#failSlot(slot, slot.failure);
    else if (slot.command === Command.current) this.#stream?.sync();
    else if (slot.command === Command.begin) this.#setStatus(slot, this.#transaction.finishBegin());
    else if (slot.command === Command.session) this.#finishSessionChange(slot);
    if (slot === this.#barrierSlot) this.#barrierSlot = null;
  }

  #finishSessionChange(slot: Slot): void {
    if (slot.code === 'tooManySessions') this.#host.counters.sessions_refused++;
    this.#setStatus(slot, this.#session.finishSessionCommand(slot));
  }

  #openStream(opener: Slot): void {
    this.#streamOpeningSlot = null;
    if (opener.failure === null) {
      this.#stream?.start();
      return;
    }
    this.#stream = null;
    this.#owner.handleStreamFailure();
  }

  #failSlot(slot: Slot, failure: Failure): void {
    const isRead = isReadOnly(slot);
    this.#host.counters[isRead ? 'failed_reads' : 'failed_writes'][failure]++;
    slot.replaceReply(this.#owner.protocol.failures[isRead ? 'reads' : 'writes'][failure]);
  }

  #setStatus(slot: Slot, status: ConnectionReplyStatus): void {
    slot.replaceReply(this.#owner.protocol.encodeStatus(status));
  }

  #queueStatus(status: ConnectionReplyStatus, { noreply }: Request): void {
    if (!noreply) this.queueReply(this.#owner.protocol.encodeStatus(status));
  }

  #recordIfSlow(slot: Slot, outcome: Failure | 'completed' | 'disconnected', nowMs: number): void {
    const { slowRequests } = this.#host;
    if (slowRequests?.isSlow(slot.trace, nowMs)) {
      slowRequests.record(slot, this.#owner, outcome, nowMs, this.#replyBlockedAtMs);
    }
  }

  #addRequest(parser: Request, input: Buffer): Slot {
    const slot = this.#addSlot(parser.command, input);
    slot.noreply = parser.noreply;
    slot.trace.begin(parser, input, this.#owner.arrivals.frontMs, this.#owner.activeAtMs);
    return slot;
  }

  #addSlot(command: Command, input: Buffer): Slot {
    const slot = this.#host.slots.acquire(this, command);
    const data = this.#owner.protocol.capture(command, input, slot.protocolData);
    slot.protocolData = data;
    slot.user = this.#owner.user;
    if (data !== null && data.heldBytes > 0) slot.chargeMemory(data.heldBytes);
    this.#queue.push(slot);
    return slot;
  }
}

/** A subscriber may only send a no-op, which then asks for the current position. Returns the error for the rest. */
function restrictToSync(parser: Request): ConnectionReplyStatus | null {
  if (parser.command !== Command.noop) return 'subscribed';
  parser.command = Command.current;
  return null;
}

/** Whether a failed request is certain to have changed nothing. */
function isReadOnly({ command, found, ownsReadConfirmation }: Slot): boolean {
  // Once in the log, an `mg` with N may create the item, and one with R may win the right to refresh it.
  if (command === Command.metaRefresh && found !== null) return false;
  // With the verdict `catchUp`, `session` runs as a read and is never proposed.
  if (command === Command.session) return ownsReadConfirmation;
  // `begin` only checks whether the cluster supports transactions.
  return commandKindOf(command) === 'read' || command === Command.begin;
}
