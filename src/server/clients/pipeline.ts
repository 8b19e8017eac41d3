import type { Job } from '../../base/background-scheduler.ts';
import type { Failure } from '../../replica/failure.ts';
import { Command, commandKindOf } from '../../requests/commands.ts';
import { EMPTY_REPLY, type Request } from '../../requests/request.ts';
import { waitOf } from '../../requests/wait.ts';
import { AccessCheck } from '../access/access-check.ts';
import { admit, isAdmitted, type Rejection, wouldDeny } from '../access/admission.ts';
import { ReadBarrier } from '../access/read-barrier.ts';
import type { ArrivalTimes } from '../diagnostics/arrival-times.ts';
import { countResult } from '../requests/counters.ts';
import type { ConnectionReplyStatus, Protocol, ReplyContext } from '../requests/protocol.ts';
import { type Slot, type SlotOwner, SlotQueue } from '../requests/slots.ts';
import type { StreamSink } from '../streams/stream.ts';
import type { ClientState } from './client-state.ts';
import type { PortServices } from './connection-host.ts';
import { handlerOf } from './handlers.ts';
import { WaitingAdd } from './waiting-add.ts';
import { WindowTurns } from './window-turns.ts';

interface PipelineOwner extends Job {
  readonly id: number;
  readonly protocol: Protocol;
  readonly remoteAddress: string;
  /** The current time by the `RequestClock`, while the connection is being read or served. */
  readonly activeAtMs: number;
  readonly arrivals: Pick<ArrivalTimes, 'frontMs'>;
  readonly traffic: { readonly receivedBytes: number };
  /** Where the current request ends, in bytes since the connection was opened. */
  readonly requestEndOffset: number;
  readonly serveSoon: () => void;
}

/**
 * The requests of one connection that have no reply yet. Each request is admitted, gets a slot, is started by its
 * command's handler (`handlers.ts`), and is replied to from the head of the queue.
 *
 * Commands take effect in the order in which they were sent. The replica keeps the order of writes. A read is executed
 * at the head of the queue, after its own confirmation and after all earlier writes. If a write follows reads that have
 * not been executed, the reads are proposed ahead of it (`PendingReads`). Where that is impossible, because they are
 * large or the disks are full, the write waits in the input buffer.
 */
export class Pipeline implements SlotOwner {
  readonly turns: WindowTurns;
  readonly readBarrier: ReadBarrier;
  readonly #accessCheck: AccessCheck;
  readonly #owner: PipelineOwner;
  readonly #client: ClientState;
  readonly #host: PortServices;
  readonly #queue = new SlotQueue();
  /** A request that later ones must wait for. */
  #barrierSlot: Slot | null = null;
  /** The memory that the queued requests hold, or will hold once their results arrive. */
  #queuedBytes = 0;
  /** Since when replies that are ready have been held back, by the `RequestClock`; Infinity if none are. */
  #replyBlockedAtMs = Number.POSITIVE_INFINITY;

  constructor(owner: PipelineOwner, client: ClientState, host: PortServices) {
    this.#owner = owner;
    this.#client = client;
    this.#host = host;
    this.turns = new WindowTurns(owner, host);
    const { access, replica } = host;
    this.readBarrier = new ReadBarrier(owner, (completion) =>
      access?.replica ? access.replica.confirm(completion) : replica.read(completion),
    );
    this.#accessCheck = new AccessCheck(this.readBarrier, access);
  }

  get head(): Slot | null {
    return this.#queue.head;
  }

  /** Whether everything that the client is owed has been written. */
  get isFlushed(): boolean {
    return this.#queue.head === null && this.#client.stream?.owesOutput !== true;
  }

  /** The memory that `abandon` would free. */
  heldBytes(): number {
    return this.#queue.heldBytes();
  }

  readonly hasCapacity = (): boolean => {
    const { memory, limits } = this.#host;
    return this.#queuedBytes < memory.share(limits.queuedBytesMax);
  };

  /** Called before each pass over the input buffer. */
  beginPass(): void {
    this.#client.pendingReads.beginPass();
    this.#accessCheck.beginPass();
  }

  /**
   * Takes the request that the parser holds. Returns false if it has to wait; the connection is then served again when
   * it may be retried.
   * @param input the buffer that the request's ranges refer to
   * @param isRefusing whether the node is shutting down and executes no more requests
   */
  submit(input: Buffer, requestBytes: number, isRefusing: boolean): boolean {
    const { quotaCheck, stream, transaction } = this.#client;
    if (this.#barrierSlot !== null || quotaCheck.isPending) return false;
    const request = this.#owner.protocol.parser;
    if (this.#client.waitingAdd !== null)
      return this.#resumeWait(this.#client.waitingAdd, request, input, requestBytes);
    const command = stream === null ? request.command : this.#client.commandWhileStreaming(request);
    if (typeof command === 'string') return this.#queueStatus(command, request);
    const status = transaction.tryHandleLocally(request, input);
    if (status !== null) return status === 'queued' || this.#queueStatus(status, request);
    if (isRefusing) {
      transaction.discard();
      return this.#queueStatus('stopping', request);
    }
    const wait = waitOf(request);
    if (wait !== null && !wouldDeny(request, input, this.#client)) {
      const add = { key: request.key(input), user: this.#client.user, copy: this.#client.copyOf(request) };
      this.#client.waitingAdd = new WaitingAdd(add, wait, this.#host, this.#owner.serveSoon);
      return this.#resumeWait(this.#client.waitingAdd, request, input, requestBytes);
    }
    // The only request that an open transaction lets through is its `commit`.
    return this.#execute(command, request, input, transaction.isOpen ? transaction.length : requestBytes);
  }

  /** Queues a reply that is already encoded. */
  queueReply(reply: Buffer): void {
    this.#addSlot(Command.reply, EMPTY_REPLY).reply = reply;
  }

  /** Writes the replies that are ready, from the head of the queue, for as long as the client keeps up. */
  writeReplies(context: ReplyContext, sink: StreamSink): void {
    // The client would mistake a reply in the middle of a stream's message for a part of that message.
    if (this.#client.stream?.isMidMessage) return;
    const { slots, scheduler, counters } = this.#host;
    for (let slot = this.#queue.head; slot !== null && slot.pendingResultCount === 0; slot = this.#queue.head) {
      this.#replyBlockedAtMs = Math.min(this.#replyBlockedAtMs, this.#owner.activeAtMs);
      // A small reply is always written to its end, even if that overruns the time slice. The next one waits.
      if (!sink.ensureCapacity() || scheduler.isPostponed(this.#owner)) return;
      this.#applyOutcome(slot, context);
      const { waitingAdd } = this.#client;
      const hasReply = waitingAdd?.slot !== slot || waitingAdd.onResult(slot);
      if (slot.pendingResultCount > 0 || (hasReply && !this.#owner.protocol.writeReply(slot, context))) return;
      countResult(slot, counters);
      this.#recordIfSlow(slot, slot.failure ?? 'completed', this.#owner.activeAtMs);
      this.#client.pendingReads.remove(slot);
      this.#queue.shift();
      this.#queuedBytes -= slot.heldBytes;
      slots.release(slot);
    }
    this.#replyBlockedAtMs = Number.POSITIVE_INFINITY;
  }

  /** Releases the queued requests after the connection has closed. */
  abandon(): void {
    for (let slot = this.#queue.head; slot !== null; slot = this.#queue.head) {
      this.#recordIfSlow(slot, 'disconnected', this.#host.slowRequests?.clock.nowMs() ?? 0);
      this.#queue.shift();
      // The replica still has a reference to such a slot, so it must not be reused before its last result arrives.
      if (slot.pendingResultCount > 0) slot.abandon();
      else this.#host.slots.release(slot);
    }
  }

  handleSlotReady(slot: Slot): void {
    if (slot === this.#queue.head) this.#owner.serveSoon();
  }

  addQueuedBytes(bytes: number): void {
    this.#queuedBytes += bytes;
  }

  /** Returns false, which leaves the request in the input, until it has a reply. */
  #resumeWait(waiting: WaitingAdd, request: Request, input: Buffer, bytes: number): boolean {
    if (waiting.state === 'refused') this.#queueRefusal(waiting, request, input);
    else if (waiting.state !== 'answered') {
      // The HTTP parser itself rejects the request if its password is no longer valid.
      const isDenied = request.command !== Command.add || wouldDeny(request, input, this.#client);
      if (!(waiting.state === 'due' || isDenied) || !this.#execute(request.command, request, input, bytes))
        return false;
      const slot = this.#queue.tail;
      if (slot?.execution === 'proposed') {
        this.#barrierSlot = slot;
        waiting.onProposed(slot);
        return false;
      }
    }
    waiting.close();
    this.#client.waitingAdd = null;
    return true;
  }

  #queueRefusal({ refusal, copy }: WaitingAdd, add: Request, input: Buffer): void {
    if (refusal === 'tooManyWaiters' || refusal === 'retry') this.#queueStatus(refusal, add);
    else if (refusal !== 'notStored') this.#queueFailure(refusal, add, input);
    else if (copy !== null) copy.proposeRejection(this.#addRequest(Command.add, add, input), '');
    else Object.assign(this.#addRequest(Command.add, add, input), { code: refusal, cas: 0 });
  }

  /** Waits for fairness and ordering, admits the request, and starts it. Returns false if it has to wait. */
  #execute(command: Command, request: Request, input: Buffer, bytes: number): boolean {
    const { limits, windows, largeWrites, commandSplitter } = this.#host;
    const obstacle = this.#accessCheck.check(command);
    if (obstacle !== null) return obstacle !== 'mustWait' && this.#queueFailure(obstacle, request, input);
    const kind = commandKindOf(command);
    const window = kind === 'write' ? windows.writes : windows.reads;
    const admission = kind === 'local' ? 'exempt' : this.turns.admit(window, this.#queue.length);
    if (admission === 'mustWait') return false;
    // Assumes that the queued requests are as large as this one, which avoids keeping a sum.
    const isLarge = kind === 'write' && (this.#queue.length + 1) * bytes >= limits.smallWriteBytesMax;
    if (kind !== 'local' && !largeWrites.admitOrEnqueue(this.#owner, isLarge)) return false;
    if (kind === 'write' && !this.#proposeEarlierReads(request, input)) return false;
    this.#client.quotaCheck.beginRequest(this.#owner.requestEndOffset, this.#owner.traffic.receivedBytes);
    const verdict = admit(command, request, input, this.#client, this.#host);
    if (verdict === 'mustWait') return false;
    // A `commit` ends its transaction even if it is not admitted.
    if (!isAdmitted(verdict)) this.#client.transaction.discard();
    if (typeof verdict === 'object' && verdict.kind === 'failed')
      return this.#queueFailure(verdict.failure, request, input);
    const slot = this.#addRequest(isAdmitted(verdict) ? verdict : command, request, input);
    this.#start(slot, verdict, request, input);
    if (admission === 'admitted') this.#chargeWindow(slot);
    if (isLarge && slot.pendingResultCount > 0) slot.chargeLargeWrite(bytes);
    // A later write would overtake the remaining parts of a large command.
    if (handlerOf(command).isBarrier || commandSplitter.isInParts(slot)) this.#barrierSlot = slot;
    // An `mg` that creates its item is proposed only later, so a sync could release its reservation too early.
    if (kind === 'read' && this.#client.quotaCheck.hasReserved) this.#barrierSlot = slot;
    return true;
  }

  #chargeWindow(slot: Slot): void {
    this.turns.onSubmitted();
    if (slot.execution === 'read') this.#client.pendingReads.chargeWindow();
    else if (slot.pendingResultCount > 0) slot.chargeWriteWindow();
  }

  /** Keeps a write from overtaking the reads before it. Returns false if it has to wait until they are executed. */
  #proposeEarlierReads(write: Request, input: Buffer): boolean {
    const { pendingReads, replica } = this.#client;
    // A denied write must not put anything into the log, not even the reads before it.
    if (pendingReads.isEmpty || wouldDeny(write, input, this.#client)) return true;
    return pendingReads.propose(this.#queue, replica, this.hasCapacity);
  }

  /** The write was never proposed, so it must not fail as a write, whose outcome would be reported as unknown. */
  #queueFailure(failure: Failure, write: Request, input: Buffer): true {
    this.#client.transaction.discard();
    this.#addRequest(Command.reply, write, input).failure = failure;
    return true;
  }

  #start(slot: Slot, verdict: Command | Rejection, request: Request, input: Buffer): void {
    const { prefixes } = this.#host;
    if (isAdmitted(verdict)) {
      if (prefixes.isCounting) prefixes.countWrite(request, input);
      this.#replaceReply(slot, handlerOf(verdict).start(slot, this.#client, request, input));
    } else this.#reject(slot, verdict, request);
  }

  #reject(slot: Slot, rejection: Rejection, request: Request): void {
    const { identity } = request;
    // Another node, or a later copy, could be admitted, so the first answer to a request ID must be recorded.
    if (identity !== null && typeof rejection === 'object' && rejection.kind === 'quotaExceeded')
      this.#client.copyOf(request)?.proposeRejection(slot, rejection.message);
    else this.#replaceReply(slot, rejection);
  }

  /** Applies the outcome of the request at the head of the queue to the connection, before its reply is written. */
  #applyOutcome(slot: Slot, context: ReplyContext): void {
    this.#client.pendingReads.applyConfirmation(slot);
    if (slot.failure === null) this.#replaceReply(slot, handlerOf(slot.command).finish(slot, this.#client, context));
    else this.#fail(slot, slot.failure);
    if (slot === this.#barrierSlot) this.#barrierSlot = null;
  }

  #fail(slot: Slot, failure: Failure): void {
    const kind = handlerOf(slot.command).fail(slot, this.#client);
    this.#host.counters[`failed_${kind}`][failure]++;
    slot.replaceReply(this.#owner.protocol.failures[kind][failure]);
  }

  #replaceReply(slot: Slot, status: ConnectionReplyStatus | null): void {
    if (status !== null) slot.replaceReply(this.#owner.protocol.encodeStatus(status));
  }

  /** Answers a request without executing it. */
  #queueStatus(status: ConnectionReplyStatus, { noreply }: Request): true {
    if (!noreply) this.queueReply(this.#owner.protocol.encodeStatus(status));
    return true;
  }

  #recordIfSlow(slot: Slot, outcome: Failure | 'completed' | 'disconnected', nowMs: number): void {
    const { slowRequests } = this.#host;
    if (slowRequests?.isSlow(slot.trace, nowMs)) {
      slowRequests.record(slot, this.#owner, outcome, nowMs, this.#replyBlockedAtMs);
    }
  }

  #addRequest(command: Command, request: Request, input: Buffer): Slot {
    const slot = this.#addSlot(command, input);
    slot.noreply = request.noreply;
    slot.isSessionRetry = this.#client.session.isRetry(request.number);
    slot.trace.begin(request, input, this.#owner.arrivals.frontMs, this.#owner.activeAtMs);
    return slot;
  }

  #addSlot(command: Command, input: Buffer): Slot {
    const slot = this.#host.slots.acquire(this, command);
    const data = this.#owner.protocol.capture(command, input, slot.protocolData);
    slot.protocolData = data;
    slot.user = this.#client.user;
    if (data !== null && data.heldBytes > 0) slot.chargeMemory(data.heldBytes);
    this.#queue.push(slot);
    return slot;
  }
}
