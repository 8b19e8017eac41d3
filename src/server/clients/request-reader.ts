import { Command } from '../../requests/commands.ts';
import { EMPTY_REPLY } from '../../requests/request.ts';
import { SkippedDataBlock } from '../../requests/skipped-data-block.ts';
import type { User } from '../access/credentials.ts';
import type { Login, Protocol } from '../requests/protocol.ts';
import { THRESHOLDS } from '../sharing/limits.ts';
import type { PortMemory } from '../sharing/memory.ts';
import type { ConnectionRejection } from '../sharing/user-shares.ts';
import { Input } from './input.ts';

/** What comes next in the input. */
type NextInputKind =
  /** A request, which the parser now holds. */
  | 'request'
  /** Something that only needs `RequestReader.reply`: a login, a rejection, or a client that waits to send a body. */
  | 'reply'
  /** Part of the data block of a rejected request. */
  | 'skipped'
  | 'incomplete'
  /** An incomplete request that has just turned out to be large. It is reported as `incomplete` from now on. */
  | 'large';

interface ReaderOwner {
  /** Called at the login or the first request, and whenever `user` has changed. Returns null to let the client in. */
  requestAdmission(): ConnectionRejection | null;
  onLoginFailed(user: string): void;
}

/** How `raftkv` commands start a connection. */
const OPERATOR_GREETING = /^mn (notice cluster )?operator\b/;
const OPERATOR_GREETING_BYTES_MAX = 32;
/** What telnet sends for Ctrl-C, Ctrl-Z or Ctrl-\: IAC, a command, and IAC DO TIMING-MARK (RFC 860). */
const TELNET_INTERRUPT = /^ff..fffd06$/;
const TELNET_INTERRUPT_BYTES = 5;

/**
 * Splits one connection's input into requests. It selects the protocol on the first byte, runs the login, and skips the
 * data blocks of rejected requests.
 */
export class RequestReader {
  readonly input: Input;
  protocol: Protocol;
  reply: Buffer = EMPTY_REPLY;
  /** The size of the request that `next` found last. */
  requestBytes = 0;
  /** The user of the current request; null if the node has no `authFile`, or before the first login. */
  user: User | null = null;
  claimsOperator = false;
  /** Undefined until the connection has been admitted. */
  #admittedUser: User | null | undefined;
  /**
   * `connected`: nothing has arrived yet. `anonymous`: requests run as the anonymous user, but the client may still log
   * in. `rejected`: the client is over a connection limit, or may not try to log in again.
   */
  #state: 'connected' | 'anonymous' | 'loggingIn' | 'established' | 'rejected' = 'connected';
  #loginAttemptsLeft: number;
  readonly #owner: ReaderOwner;
  /** Whether the interim reply to the current request has been sent. */
  #hasSentInterimReply = false;
  #skippedBlock: SkippedDataBlock | null = null;
  #wasLastChunkInterrupt = false;

  constructor(protocol: Protocol, loginAttemptsMax: number, memory: PortMemory, owner: ReaderOwner) {
    this.protocol = protocol;
    this.#loginAttemptsLeft = loginAttemptsMax;
    this.#owner = owner;
    this.input = new Input(memory);
  }

  get isLoggedIn(): boolean {
    if (this.#state === 'connected') return this.#mayStartWithoutLogin();
    return this.#state === 'established' || this.#state === 'anonymous';
  }

  get isRejected(): boolean {
    return this.#state === 'rejected';
  }

  /** Whether the request that is being received is large enough to be time-sliced. */
  get isInLargeRequest(): boolean {
    const { scannedBytes, length, needBytes } = this.input;
    return scannedBytes >= THRESHOLDS.largeLineBytes || Math.max(length, needBytes) >= THRESHOLDS.largeRequestBytes;
  }

  get isSkippingDataBlock(): boolean {
    return this.#skippedBlock !== null;
  }

  /**
   * Whether the user of telnet has pressed Ctrl-C. The connection must then be closed, because telnet hides all further
   * replies. Inside a request the same bytes may be part of a value, so there they count only when repeated.
   */
  detectInterrupt(chunk: Buffer): boolean {
    const isRepeated = this.#wasLastChunkInterrupt;
    this.#wasLastChunkInterrupt =
      chunk.length === TELNET_INTERRUPT_BYTES && TELNET_INTERRUPT.test(chunk.toString('hex'));
    return this.#wasLastChunkInterrupt && (isRepeated || (this.input.length === 0 && this.#skippedBlock === null));
  }

  append(chunk: Buffer): void {
    if (this.#state === 'connected') {
      this.protocol = this.protocol.negotiate(chunk[0]) ?? this.protocol;
      this.#state = 'loggingIn';
      this.user = this.protocol.login?.anonymous ?? null;
      if (this.#mayStartWithoutLogin()) this.#state = this.user === null ? 'established' : 'anonymous';
      this.claimsOperator = OPERATOR_GREETING.test(chunk.toString('latin1', 0, OPERATOR_GREETING_BYTES_MAX));
    }
    this.input.append(chunk);
  }

  /**
   * Parses the start of `buffer`, which must be `input.buffer`. A request stays in the input until `consumeRequest`.
   */
  next(buffer: Buffer): NextInputKind {
    const { input } = this;
    const { parser, login, requestLogin } = this.protocol;
    if (this.#skippedBlock !== null) {
      input.consume(this.#skippedBlock.skip(buffer, input.start, input.end));
      if (this.#skippedBlock.isDone) this.#skippedBlock = null;
      return 'skipped';
    }
    const mayLogIn = login !== null && this.#state !== 'established';
    if (mayLogIn && this.#state !== 'anonymous') return this.#readLogin(buffer, login);
    if (input.length < input.needBytes) return 'incomplete';
    this.requestBytes = parser.parse(buffer, input.start, input.end, input.scannedBytes);
    if (requestLogin?.hasAuthenticated) {
      this.user = requestLogin.user;
      this.#state = 'established';
      if (!this.#admit()) return 'reply';
    } else if (requestLogin !== null && requestLogin.failedUser !== null)
      this.#owner.onLoginFailed(requestLogin.failedUser);
    if (this.requestBytes > 0) {
      if (mayLogIn && this.#startsLogin(buffer, login)) return this.#readLogin(buffer, login);
      if (requestLogin === null && !this.#admit()) return 'reply';
      // The request is parsed again if it has to wait.
      input.scannedBytes = Math.max(input.scannedBytes, parser.scannedBytes);
      return 'request';
    }
    const wasLarge = this.isInLargeRequest;
    input.needBytes = parser.needBytes;
    input.scannedBytes = parser.scannedBytes;
    if (parser.interimReply !== EMPTY_REPLY && !this.#hasSentInterimReply) {
      this.#hasSentInterimReply = true;
      this.reply = parser.interimReply;
      return 'reply';
    }
    return !wasLarge && this.isInLargeRequest ? 'large' : 'incomplete';
  }

  /** Removes the request that `next` found from the input. */
  consumeRequest(): void {
    this.#hasSentInterimReply = false;
    this.#consume(this.requestBytes);
  }

  /** Removes a request from the input, and starts to skip its data block if it was rejected. */
  #consume(bytes: number): void {
    const { skipBytes, skipEndBytes } = this.protocol.parser;
    if (skipBytes >= 0) this.#skippedBlock = new SkippedDataBlock(skipBytes, skipEndBytes);
    this.input.consume(bytes);
  }

  #mayStartWithoutLogin(): boolean {
    const { login, requestLogin } = this.protocol;
    return login === null ? requestLogin === null : login.anonymous !== null;
  }

  /** A client that starts a login is no longer anonymous, so a wrong password cannot go unnoticed. */
  #startsLogin(buffer: Buffer, login: Login): boolean {
    const intent = login.intentOf(buffer);
    if (intent === 'staysAnonymous') this.#state = 'established';
    if (intent !== 'login') return false;
    this.#state = 'loggingIn';
    return true;
  }

  #readLogin(buffer: Buffer, login: Login): NextInputKind {
    const bytes = login.parse(buffer, this.input.start, this.input.end);
    if (bytes === 0) return 'incomplete';
    this.#consume(bytes);
    this.reply = login.reply;
    if (login.failedUser !== null) this.#owner.onLoginFailed(login.failedUser);
    if (login.outcome === 'admitted') {
      this.user = login.user;
      this.#state = 'established';
      this.#admit();
    } else if (login.outcome === 'hangUp' || --this.#loginAttemptsLeft <= 0) this.#state = 'rejected';
    return 'reply';
  }

  /** Some clients send `version` or a no-op before they log in. The anonymous user's limit must not keep them out. */
  #mayPrecedeLogin(): boolean {
    const { command } = this.protocol.parser;
    return this.#state === 'anonymous' && (command === Command.reply || command === Command.noop);
  }

  /** Returns false if the connection must be closed after `reply`. */
  #admit(): boolean {
    if (this.user === this.#admittedUser) return true;
    const rejection = this.#owner.requestAdmission();
    if (rejection === null) {
      this.#admittedUser = this.user;
      return true;
    }
    if (rejection !== 'tooManyConnections' && this.#mayPrecedeLogin() && --this.#loginAttemptsLeft > 0) return true;
    this.reply = this.protocol.encodeStatus(rejection);
    this.#state = 'rejected';
    return false;
  }
}
