import type { LoginParser } from '../../memcached/login.ts';
import type { Request } from '../../requests/request.ts';
import { NOTHING } from '../../requests/request.ts';
import { SwallowedBlock } from '../../requests/swallowed-block.ts';
import type { FailureReplies } from '../requests/failures.ts';
import type { AnswerContext, Slot } from '../requests/slots.ts';
import type { PortMemory } from '../sharing/memory.ts';
import { Input } from './input.ts';

/** What differs between the protocols. One object serves all connections that speak it. */
export interface Dialect {
  readonly parser: Request & { readonly isAdmitted?: boolean };
  /** Null if clients need not log in, or do so with each request. */
  readonly login: LoginParser | null;
  /** Writes the reply of an answered slot and counts it. False if it has stopped in the middle of it. */
  readonly writeAnswer: (slot: Slot, context: AnswerContext) => boolean;
  readonly failures: FailureReplies;
  /** What is said to one client too many. */
  readonly tooMany: Buffer;
  /** So many requests that came together are read between two looks at the clock. */
  readonly requestsPerLook: number;
}

/**
 * `request`: the parser holds one. `reply`: `RequestReader.reply` is owed, to a line of a client that is not logged in,
 * or to one that waits before it sends a body. `skipped`: bytes that need no answer. `incomplete`: more bytes are
 * needed. `long`: so many that reading them is long work. This is said once.
 */
export type Found = 'request' | 'reply' | 'skipped' | 'incomplete' | 'long';

/** A line that is unfinished after so many bytes costs noticeable time to parse. */
const LONG_LINE_BYTES = 16 * 1024;
/**
 * The same for reading a request with its value. Reading 128 KiB into new memory takes 20 to 300 µs, which depends on
 * the machine.
 */
const LONG_REQUEST_BYTES = 128 * 1024;

/** Reads one client's input: its login, if it has to log in, then requests, whose refused data it skips. */
export class RequestReader {
  readonly input: Input;
  reply: Buffer = NOTHING;
  /** The client is not to try again. */
  isRejected = false;
  dialect: Dialect;
  /** Not null until the client has logged in, if it has to: until then nothing it sends reaches the parser. */
  #login: LoginParser | null;
  readonly #refusalsMax: number;
  #refusals = 0;
  /** Each request says who makes it, and none was admitted yet. */
  #isStranger: boolean;
  /** The client was told that it may send the body of the present request. */
  #isInvited = false;
  #swallowed: SwallowedBlock | null = null;
  /** The length of the request that was found last. */
  requestBytes = 0;

  constructor(dialect: Dialect, refusalsMax: number, memory: PortMemory) {
    this.dialect = dialect;
    this.#login = dialect.login;
    this.#isStranger = dialect.parser.isAdmitted !== undefined;
    this.#refusalsMax = refusalsMax;
    this.input = new Input(memory);
  }

  /** Changes the protocol of a connection that has not sent anything yet. */
  speak(dialect: Dialect): void {
    this.dialect = dialect;
    this.#login = dialect.login;
  }

  get isLoggedIn(): boolean {
    return this.#login === null && !this.#isStranger;
  }

  /** Whether the request that is being received is long work for the port. */
  get isInLongRequest(): boolean {
    const { scanned, length, needBytes } = this.input;
    return scanned >= LONG_LINE_BYTES || Math.max(length, needBytes) >= LONG_REQUEST_BYTES;
  }

  get isSwallowing(): boolean {
    return this.#swallowed !== null;
  }

  /** Looks at what comes next in `buffer`, the input's. A request stays there until `accept`. */
  next(buffer: Buffer): Found {
    const { input } = this;
    if (this.#login !== null) return this.#readLogin(buffer, this.#login);
    if (this.#swallowed !== null) {
      input.consume(this.#swallowed.take(buffer, input.start, input.end));
      if (this.#swallowed.done) this.#swallowed = null;
      return 'skipped';
    }
    if (input.length < input.needBytes) return 'incomplete';
    const { parser } = this.dialect;
    this.requestBytes = parser.parse(buffer, input.start, input.end, input.scanned);
    if (parser.isAdmitted) this.#isStranger = false;
    if (this.requestBytes > 0) {
      // It may be looked at again, if it has to wait.
      input.scanned = Math.max(input.scanned, parser.scannedBytes);
      return 'request';
    }
    const wasLong = this.isInLongRequest;
    input.needBytes = parser.needBytes;
    input.scanned = parser.scannedBytes;
    if (parser.interim !== NOTHING && !this.#isInvited) {
      this.#isInvited = true;
      this.reply = parser.interim;
      return 'reply';
    }
    return !wasLong && this.isInLongRequest ? 'long' : 'incomplete';
  }

  /** Takes the request that was found out of the input. */
  accept(): void {
    const { swallowBytes, swallowEndBytes } = this.dialect.parser;
    if (swallowBytes >= 0) this.#swallowed = new SwallowedBlock(swallowBytes, swallowEndBytes);
    this.#isInvited = false;
    this.input.consume(this.requestBytes);
  }

  #readLogin(buffer: Buffer, login: LoginParser): Found {
    const bytes = login.parse(buffer, this.input.start, this.input.end);
    if (bytes === 0) return 'incomplete';
    this.input.consume(bytes);
    this.reply = login.reply;
    if (login.outcome === 'admitted') this.#login = null;
    else this.isRejected = login.outcome === 'hangUp' || ++this.#refusals >= this.#refusalsMax;
    return 'reply';
  }
}
