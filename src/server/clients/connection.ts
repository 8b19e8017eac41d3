import type { Socket } from 'node:net';
import type { Item } from '../../kv/operations/operations.ts';
import { beginsBinary } from '../../memcached/binary-parser.ts';
import type { Stat } from '../../memcached/items.ts';
import type { Output } from '../../memcached/output.ts';
import { HAS_STOPPED, NOTICE_PROMISED, OK, TOO_MANY_WATCHERS } from '../../memcached/replies.ts';
import type { Replica } from '../../replica/replica.ts';
import { Command, kindOf } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { NOTHING } from '../../requests/request.ts';
import { noticePromised } from '../requests/session-answers.ts';
import type { AnswerContext } from '../requests/slots.ts';
import type { Holder } from '../sharing/memory.ts';
import type { ConnectionHost } from './connection-host.ts';
import { Following } from './following.ts';
import { Outgoing } from './outgoing.ts';
import { type Dialect, RequestReader } from './request-reader.ts';
import { RequestRow } from './request-row.ts';
import type { Watch } from './watchers.ts';

/**
 * One client.
 *
 *   chunk ─▶ input ─▶ take: parse, give each request a slot ─▶ propose / read ─▶ replica
 *                      ▲ waits if order or a limit asks                         │ results, in bursts
 *   socket ◀── output ◀── serve: answer the slots from the front, in order ◀──── slots
 *
 * Order: commands take effect as they were sent. The replica keeps the order of writes. A read is executed from the
 * front of the row, after its own confirmation and behind every answered write. If a write comes behind reads that were
 * not executed, these are proposed in front of it. Where they can't be, because they are long or the level of the
 * cluster is too low, the write is not taken yet: it stays in the input, and so does all that follows.
 */
export class Connection implements AnswerContext, Holder {
  /** Numbers the connections of a port, as `stats conns` and `watch` show them. */
  id = 0;
  readonly output: Output;
  readonly replica: Replica;
  readonly counters: AnswerContext['counters'];
  readonly session: AnswerContext['session'];
  readonly transaction: AnswerContext['transaction'];
  /** This node's Unix time when it last served this client, or accepted the connection. */
  nowMs: number;
  /** In the port's list of those to be served. */
  listed = false;
  movedAt = 0;
  readonly #socket: Socket;
  readonly #host: ConnectionHost<Connection>;
  readonly #reader: RequestReader;
  readonly #outgoing: Outgoing;
  readonly #requests: RequestRow<Connection>;
  /** Not null once this client watches: nothing more that it sends is looked at. */
  #watch: Watch | null = null;
  following: Following<Connection> | null = null;
  /** Whether a complete request is in the buffer but has to wait for something other than bytes. */
  #blocked = false;
  #paused = false;
  #hasClientEnded = false;
  /** The client has ended, or is not heard any more: only requests that have arrived are answered. */
  #inputOver = false;
  /** While the node stops, it executes what has come, then refuses what still comes, then ends. */
  #farewell: 'none' | 'executes' | 'refuses' | 'ends' = 'none';
  /** The client has asked to be told if the node stops. */
  #wantsNotice = false;
  /** No further request is taken. */
  #closing = false;
  /** Our side is ended. */
  #ended = false;
  #gone = false;
  #heardBefore = false;
  /** See `ConnectionHost.proven`. */
  #isProven = false;
  /** Anything came, or went out after a wait, since silence was last counted. */
  #stirred = true;
  #silences = 0;

  /** @param dialect the protocol, unless the first byte begins the binary one */
  constructor(socket: Socket, host: ConnectionHost<Connection>, dialect: Dialect = host.text) {
    this.#socket = socket;
    this.#host = host;
    this.output = host.output;
    this.replica = host.replica;
    this.counters = host.counters;
    this.nowMs = host.clock.wallMs();
    this.#reader = new RequestReader(dialect, host.limits.refusalsMax, host.memory);
    this.#outgoing = new Outgoing(socket, host, this, () => {
      this.#stirred = true;
      host.serveSoon(this);
    });
    this.#requests = new RequestRow(this, host);
    this.session = this.#requests.session;
    this.transaction = this.#requests.transaction;
    socket.setNoDelay(true);
    socket.on('data', this.#received);
    socket.on('end', () => {
      this.#hasClientEnded = true;
      if (this.#ended) this.#outgoing.end(true);
      else this.#endInput();
    });
    // A client that resets its connection is everyday; 'close' follows and says all there is to do.
    socket.on('error', () => {});
    socket.on('close', () => this.#closed());
  }

  get remoteAddress(): string {
    return `${this.#socket.remoteAddress ?? ''}:${this.#socket.remotePort ?? ''}`;
  }

  get state(): string {
    if (this.#closing || this.#ended) return 'conn_closing';
    if (this.#watch !== null || this.following !== null) return 'conn_watch';
    if (this.#reader.isSwallowing) return 'conn_swallow';
    if (this.#socket.writableLength > 0) return 'conn_mwrite';
    return this.#requests.length > 0 ? 'conn_io_pending' : 'conn_read';
  }

  /** What has come is answered, and then the connection is closed. Thousands may end at once. */
  readonly #endInput = (): void => {
    this.#inputOver = true;
    if (this.#host.longWork.mayGoOn(this)) this.#host.serveSoon(this);
  };

  /**
   * The node stops. Requests that have come are executed, unless that is `over`. Those that still come are refused, so
   * that the client knows that they were not done.
   */
  turnAway(over: boolean): void {
    if (this.#farewell === 'none') this.#farewell = 'executes';
    if (this.#farewell === 'executes' && over) this.#farewell = 'refuses';
    this.#host.serveSoon(this);
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /** Called at even intervals: how many of them in a row were silent, though nothing was owed to this client. */
  countSilence(): number {
    const listens = (this.#watch !== null || this.following !== null) && this.#socket.writableLength === 0;
    const owed = listens || this.#host.longWrites.isWaiting(this) || (this.#requests.head?.awaited ?? 0) > 0;
    // Before the login, nothing else counts.
    const isHeard = this.#stirred && this.#reader.isLoggedIn;
    this.#silences = isHeard || owed ? 0 : this.#silences + 1;
    this.#stirred = false;
    return this.#silences;
  }

  /** A connection that was silent for so long is closed. */
  get silenceMsMax(): number {
    const { loginMsMax, transactionIdleMsMax, connectionIdleMsMax } = this.#host.limits;
    if (!this.#reader.isLoggedIn) return loginMsMax;
    if (this.#requests.transaction.isOpen) return transactionIdleMsMax;
    return connectionIdleMsMax === 0 ? Number.POSITIVE_INFINITY : connectionIdleMsMax;
  }

  heldBytes(): number {
    const unsentBytes = this.#outgoing.heldBytes() + (this.following?.follower?.heldBytes(this.replica) ?? 0);
    return this.#reader.input.heldBytes + this.#requests.heldBytes() + unsentBytes;
  }

  /** Without a word: it could be taken for the reply to an earlier request. */
  makeRoom(): void {
    this.#closed();
    this.#socket.destroy();
  }

  /** Writes what can be answered, takes what could not be taken before, sends it all as one. */
  serve(): void {
    const isPostponed = this.#host.longWork.isPostponed(this);
    if (this.#gone || isPostponed) return;
    this.movedAt = this.#host.memory.chunks;
    this.nowMs = this.#host.clock.wallMs();
    if (this.#outgoing.isUnfinished) this.#outgoing.send();
    this.#answer();
    while (this.#blocked && !this.#host.longWork.isPostponed(this) && this.#take()) this.#answer();
    // Its lines go out behind all replies.
    if (this.#watch !== null && this.#requests.head === null) this.#watch.sendTo(this.#outgoing, this.output);
    const follower = this.following?.follower;
    if (follower && (this.#inputOver || this.#closing)) follower.finish();
    while (follower?.sendStep(this.#outgoing, this)) this.#answer();
    this.#outgoing.send();
    this.#applyStateChange();
  }

  stats(subject: string): readonly Stat[] | Buffer {
    return this.#host.stats(subject);
  }

  fetched(key: string, item: Item | null): void {
    const { prefixes, watchers } = this.#host;
    if (prefixes.isCounting) prefixes.countGet(key, item !== null);
    if (watchers.hasFetchers) watchers.fetched(key, item, this);
  }

  mayGoOn(): boolean {
    return this.#host.longWork.mayGoOn(this);
  }

  mayWriteMore(): boolean {
    return this.#outgoing.hasRoom() && this.#host.longWork.mayDoKey(this);
  }

  mayWriteValue(bytes: number): boolean {
    return this.#host.longWork.mayDoValue(bytes, this);
  }

  readonly #received = (chunk: Buffer): void => {
    this.counters.bytes_read += chunk.length;
    this.#stirred = true;
    if (!this.#heardBefore) {
      this.#heardBefore = true;
      if (this.#reader.dialect === this.#host.text && beginsBinary(chunk[0])) this.#reader.speak(this.#host.binary);
    }
    if (this.#inputOver || this.#closing || this.#watch !== null) return;
    const { input } = this.#reader;
    const begins = input.buffer === null;
    const chunks = ++this.#host.memory.chunks;
    input.append(chunk);
    if ((!this.#blocked && this.#take()) || begins) this.movedAt = chunks;
    if (this.#requests.head?.awaited === 0) this.#host.serveSoon(this);
    this.#applyStateChange();
  };

  /** Gives every whole request of the input its slot, up to the first that must wait. True if it took anything. */
  #take(): boolean {
    const { input, dialect } = this.#reader;
    let taken = false;
    this.#blocked = false;
    this.#requests.beginPass();
    let count = 0;
    for (let { buffer } = input; buffer !== null && !this.#closing && this.#watch === null; { buffer } = input) {
      if (!this.#mayAsk(++count)) {
        this.#blocked = true;
        break;
      }
      const found = this.#reader.next(buffer);
      if (found === 'long') this.#blocked = !this.#host.longWork.mayGoOn(this);
      if (found === 'long' || found === 'incomplete') break;
      if (found === 'request') {
        const { parser } = dialect;
        if (!this.#place(parser, parser.source ?? buffer)) {
          this.#blocked = true;
          break;
        }
        this.#reader.accept();
        if (parser.http?.closes && this.following === null) this.#closing = true;
      }
      if (found === 'reply') this.#say(this.#reader.reply);
      if (this.#reader.isRejected) this.#closing = true;
      taken = true;
    }
    if (!this.#isProven && this.#reader.isLoggedIn) {
      this.#isProven = true;
      this.#host.proven(this);
    }
    if (this.#closing || this.#watch !== null) input.clear();
    return taken;
  }

  /** False while the next request, the `count`th of this pass, waits for earlier replies, or for others' long work. */
  #mayAsk(count: number): boolean {
    const { longWork, longWrites } = this.#host;
    if (!this.#requests.hasRoom()) return false;
    if (count === 1 && longWrites.isAdmitted(this)) return this.#outgoing.hasRoom();
    const { isInLongRequest, dialect } = this.#reader;
    const isFree = !isInLongRequest && count % dialect.requestsPerLook !== 0;
    return (isFree || longWork.mayGoOn(this)) && this.#outgoing.hasRoom();
  }

  /** Puts the parsed request in its place; false if it may not be taken yet. */
  #place(parser: Request, input: Buffer): boolean {
    if (kindOf(parser.command) === 'end') {
      this.#closing = true;
      if (this.following !== null) this.#host.serveSoon(this);
      return true;
    }
    if (this.#requests.isHeld) return false;
    const { transaction } = this.#requests;
    const answer = this.following !== null ? this.following.take(parser) : transaction.take(parser, input);
    if (answer !== null) {
      if (answer !== NOTHING) this.#say(answer);
      return true;
    }
    if (this.#farewell === 'refuses' || this.#farewell === 'ends') {
      transaction.end();
      if (!parser.noreply) this.#say(this.#reader.dialect.failures.reads.stopping);
      return true;
    }
    if (kindOf(parser.command) !== 'local') {
      if (!this.#requests.place(this.#reader.dialect, input, this.#reader.requestBytes)) return false;
      if (parser.command === Command.follow) this.following = new Following(this.#host, this);
      return true;
    }
    const slot = this.#requests.add(parser.command, parser);
    if (!this.#requests.admit(slot, this.#reader.dialect)) return true;
    slot.reply = parser.command === Command.watch ? this.#beginWatch(parser.subject) : parser.reply;
    slot.text = parser.subject;
    if (parser.command === Command.reply && parser.reply === NOTICE_PROMISED) {
      this.#wantsNotice = true;
      slot.reply = noticePromised(this.replica);
    }
    if (parser.command === Command.lastReply) this.#closing = true;
    return true;
  }

  #beginWatch(streams: string): Buffer {
    this.#watch = this.#host.watchers.add(streams, () => this.#host.serveSoon(this));
    return this.#watch === null ? TOO_MANY_WATCHERS : OK;
  }

  #say(reply: Buffer): void {
    this.#requests.say(reply, this.#reader.dialect.parser);
  }

  #answer(): void {
    // Within a step, a reply would be taken for a part of an item.
    if (!this.following?.follower?.isInStep) this.#requests.answer(this.#reader.dialect, this, this.#outgoing);
  }

  /**
   * A client that wants it gets a notice behind all replies. It is the reply to the first request that was not taken,
   * if there is one, and the client knows that those behind it were not taken, either. Other clients could take it for
   * the reply to a later request.
   */
  #sayFarewell(): void {
    if (this.#farewell === 'executes' && !this.#blocked) this.#farewell = 'refuses';
    if (this.#farewell !== 'refuses') return;
    const { clock, limits } = this.#host;
    if (this.#wantsNotice && !this.#inputOver) {
      this.#say(HAS_STOPPED);
      this.#closing = true;
      this.#blocked = false;
      this.#reader.input.clear();
      this.#host.serveSoon(this);
    } else if (this.#requests.head === null) {
      // One turn later, because what came while this process was busy is still to be read.
      clock.after(limits.refusalMs, () => clock.endOfTurn(this.#endInput));
    } else return;
    this.#farewell = 'ends';
  }

  /** Applies a state change: releases input memory, pauses or resumes the socket, closes it when done. */
  #applyStateChange(): void {
    if (this.#farewell !== 'none') this.#sayFarewell();
    if (!this.#blocked) this.#reader.input.shrink();
    if (this.#isFinished()) {
      this.#ended = true;
      this.#outgoing.end(this.#hasClientEnded);
    }
    this.#pauseOrResume();
    this.#host.memory.relieveSoon();
  }

  #isFinished(): boolean {
    if (this.#ended || this.#requests.head !== null || this.#outgoing.isUnfinished) return false;
    if (this.following !== null && !this.following.isOver) return false;
    // A response of HTTP without a length ends with the connection.
    if (this.following !== null && this.#reader.dialect === this.#host.http) return true;
    return this.#closing || (this.#inputOver && !this.#blocked);
  }

  #pauseOrResume(): void {
    const { limits, memory } = this.#host;
    const full = this.#reader.input.length >= memory.share(limits.heldInputBytesMax);
    // What comes when the node stops is read only once it is refused.
    const pause = this.#blocked && (full || this.#farewell === 'executes') && !this.#inputOver;
    if (pause === this.#paused) return;
    this.#paused = pause;
    if (pause) this.#socket.pause();
    else this.#socket.resume();
  }

  #closed(): void {
    if (this.#gone) return;
    this.#gone = true;
    this.#closing = true;
    if (this.#watch !== null) this.#host.watchers.remove(this.#watch);
    this.following?.follower?.end();
    this.#reader.input.clear();
    this.#outgoing.release();
    this.#requests.abandon();
    this.#host.closed(this);
  }
}
