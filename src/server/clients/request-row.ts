import type { Job } from '../../base/long-work.ts';
import { NO_SESSION, needsUpgrade, SESSIONS_NOT_READY } from '../../memcached/replies.ts';
import { Command, kindOf } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { NOTHING } from '../../requests/request.ts';
import { admit } from '../access/admission.ts';
import { giveUp } from '../requests/failures.ts';
import { copyArguments, propose } from '../requests/requests.ts';
import { type AnswerContext, type Slot, type SlotOwner, SlotQueue } from '../requests/slots.ts';
import type { ConnectionHost } from './connection-host.ts';
import { LevelCheck } from './level-check.ts';
import type { Outgoing } from './outgoing.ts';
import { ReadRow } from './read-row.ts';
import type { Dialect } from './request-reader.ts';
import { ConnectionSession } from './session.ts';
import { ConnectionTransaction } from './transaction.ts';

/**
 * The requests of one client that have no reply yet, in the order in which they came. Each gets a slot, asks the
 * replica for what it needs, and is answered from the front.
 */
export class RequestRow<Connection extends Job & { readonly remoteAddress: string }> implements SlotOwner {
  readonly session: ConnectionSession;
  readonly transaction: ConnectionTransaction;
  readonly #connection: Connection;
  readonly #host: ConnectionHost<Connection>;
  readonly #queue = new SlotQueue();
  readonly #reads = new ReadRow();
  readonly #levelCheck: LevelCheck;
  /** What comes behind this request has to wait for its reply: see `place`. */
  #barrier: Slot | null = null;
  /** What the requests in the queue hold, or will hold when they are answered. */
  #queuedBytes = 0;

  constructor(connection: Connection, host: ConnectionHost<Connection>) {
    this.#connection = connection;
    this.#host = host;
    this.session = new ConnectionSession(host.replica, host.longCommands);
    this.transaction = new ConnectionTransaction(connection, host);
    this.#levelCheck = new LevelCheck(host.replica, () => host.serveSoon(connection));
  }

  get head(): Slot | null {
    return this.#queue.head;
  }

  get length(): number {
    return this.#queue.length;
  }

  /** What the end of this connection would free. */
  heldBytes(): number {
    return this.#queue.heldBytes() + this.transaction.heldBytes;
  }

  slotAnswered(slot: Slot): void {
    if (slot === this.#queue.head) this.#host.serveSoon(this.#connection);
  }

  slotHolds(bytes: number): void {
    this.#queuedBytes += bytes;
  }

  /** Whether one request more may wait. */
  readonly hasRoom = (): boolean => {
    const { memory, limits } = this.#host;
    return this.#queuedBytes < memory.share(limits.queuedBytesMax);
  };

  /** A pass over the input begins. */
  beginPass(): void {
    this.#reads.begin();
  }

  /** Puts a slot for what the parser holds at the end. */
  add(command: Command, parser: Request): Slot {
    const slot = this.#host.slots.take(this, command, parser);
    this.#queue.push(slot);
    if (parser.http !== null && parser.http.heldBytes > 0) slot.hold(parser.http.heldBytes);
    return slot;
  }

  /** Queues a reply to something that never was a request. */
  say(reply: Buffer, parser: Request): void {
    this.add(Command.reply, parser).reply = reply;
  }

  /** Whether a reply is owed before which nothing more may be taken. */
  get isHeld(): boolean {
    return this.#barrier !== null;
  }

  /** Takes the read or write that the parser holds, and has it executed. False if it may not be taken yet. */
  place(dialect: Dialect, input: Buffer, requestBytes: number): boolean {
    const { parser } = dialect;
    const { limits, longCommands, longWrites, replica } = this.#host;
    const isWrite = kindOf(parser.command) === 'write';
    if (isWrite && this.#levelCheck.mustWait(parser)) return false;
    const bytes = parser.command === Command.commit ? this.transaction.length : requestBytes;
    // Earlier requests count as long as this one, so that none costs a sum.
    const isLong = isWrite && (this.#queue.length + 1) * bytes >= limits.shortWriteBytesMax;
    if (!longWrites.mayAsk(this.#connection, isLong)) return false;
    if (isWrite && !this.#reads.propose(this.#queue, replica, this.hasRoom)) return false;
    const slot = this.add(parser.command, parser);
    if (!isWrite) {
      if (!this.admit(slot, dialect)) return true;
      copyArguments(slot, parser, input);
      this.#reads.place(slot, replica);
      return true;
    }
    slot.noreply = parser.noreply;
    slot.failure = this.#levelCheck.takeFailure();
    if (slot.failure !== null) return true;
    if (this.#host.prefixes.isCounting) this.#host.prefixes.countWrite(parser, input);
    if (this.admit(slot, dialect)) this.#propose(slot, parser, input);
    if (isLong && slot.awaited > 0) {
      slot.longBytes = bytes;
      longWrites.began(bytes);
    }
    // The reply to a `session` or a `begin` says what comes behind it. What is behind a write in parts would pass it.
    const { command } = parser;
    if (command === Command.session || command === Command.begin || longCommands.isInParts(slot)) this.#barrier = slot;
    return true;
  }

  /** Whether the request that the parser holds may run. If not, its slot is set up to reply with the reason. */
  admit(slot: Slot, { parser, failures }: Dialect): boolean {
    const verdict = admit(parser, this.#connection, this.#host);
    if (typeof verdict === 'object') {
      // A missing session is reported first.
      refuse(slot, parser.number > 0 && !this.session.isOpen ? NO_SESSION : needsUpgrade(verdict.action));
      return false;
    }
    switch (verdict) {
      case 'admitted':
        slot.command = parser.command;
        return true;
      case 'flushDisabled':
        refuse(slot, failures.flushDisabled);
        return false;
      case 'unavailable':
        slot.code = 'ok';
        return false;
      case 'catchUp':
        // A node that has just started may not know the cluster level yet. It does after a linearizable read.
        slot.code = 'ok';
        if (parser.command === Command.session) slot.reply = SESSIONS_NOT_READY;
        slot.awaited = 1;
        this.#host.replica.read(slot);
        return false;
    }
  }

  #propose(slot: Slot, parser: Request, input: Buffer): void {
    const { command } = parser;
    if (command === Command.transact) slot.commands = parser.subject;
    const source = command === Command.commit ? this.transaction.close(slot, parser) : input;
    if (parser.number > 0 || command === Command.session) this.session.place(slot, parser, source);
    else propose(slot, parser, source, this.#host.longCommands);
  }

  /** Writes the replies that are ready, from the front, as far as the client has room for them. */
  answer(dialect: Dialect, context: AnswerContext, outgoing: Outgoing): void {
    const { slots, longWork } = this.#host;
    for (let slot = this.#queue.head; slot !== null && slot.awaited === 0; slot = this.#queue.head) {
      // A short reply is written to its end, whatever that takes, and the next one waits.
      if (!outgoing.hasRoom() || longWork.isPostponed(this.#connection)) return;
      if (kindOf(slot.command) === 'read') this.#reads.confirm(slot);
      if (slot.failure !== null) {
        // With HTTP, nothing behind it is executed.
        if (slot.command === Command.follow && slot.http === null) context.following = null;
        giveUp(slot, slot.failure, dialect.failures, context.counters);
      }
      if (!dialect.writeAnswer(slot, context)) return;
      this.#reads.leaves(slot);
      if (slot === this.#barrier) this.#barrier = null;
      this.#queue.shift();
      this.#queuedBytes -= slot.heldBytes;
      slots.give(slot);
    }
  }

  /** The connection is gone. */
  abandon(): void {
    this.transaction.end();
    for (let slot = this.#queue.head; slot !== null; slot = this.#queue.head) {
      this.#queue.shift();
      // A slot whose write the replica has not answered yet is freed when the answer comes.
      if (slot.awaited > 0) slot.abandon();
      else this.#host.slots.give(slot);
    }
  }
}

function refuse(slot: Slot, reply: Buffer): void {
  slot.command = Command.reply;
  slot.reply = slot.noreply ? NOTHING : reply;
}
