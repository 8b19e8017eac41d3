import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { Command } from '../requests/commands.ts';
import type { AnonymousRequestKind, Request } from '../requests/request.ts';
import { EMPTY_REPLY } from '../requests/request.ts';
import {
  AUTHENTICATED,
  AUTHENTICATION_CONTINUES,
  AUTHENTICATION_ERROR,
  INVALID_ARGUMENTS,
  Opcode,
  PACKET_HEADER_BYTES,
  REQUEST_MAGIC,
  SASL_MECHANISMS_RESPONSE,
  VERSION_TEXT,
} from './binary-packets.ts';
import type { BinaryParser } from './binary-parser.ts';
import { LOGIN_HELP } from './help.ts';
import { LINE_BYTES_MAX, type RequestParser } from './parser.ts';
import { AUTHENTICATION_FAILURE, BAD_TERMINATION, BAD_TOKEN_FORMAT, STORED, UNAUTHENTICATED } from './replies.ts';
import { readUint32, skipPlus } from './tokens.ts';

/** The limits for the entries of `authFile`, which also bound the length of a login token. */
export const USER_BYTES_MAX = 256;
export const PASSWORD_BYTES_MAX = 256;
/** The length of the longest token. A longer one is refused at once, so it needs no memory. */
const LOGIN_TOKEN_BYTES_MAX = USER_BYTES_MAX + 1 + PASSWORD_BYTES_MAX;

/** The users who may log in. Names and passwords have one character per byte. */
export interface UserDirectory<User> {
  /** The user of clients that have not logged in; null if they must. */
  readonly anonymous: User | null;
  authenticate(user: string, password: string): User | null;
  hasUser(user: string): boolean;
}

type LoginOutcome = 'admitted' | 'refused' | 'hangUp';

/** Parses what a client sends before it is logged in. One object serves all connections of a protocol. */
abstract class LoginParser<Parser extends Request, User> {
  /** `refused`: the client may try again. `hangUp`: the connection must be closed after `reply`, which may be empty. */
  outcome: LoginOutcome = 'refused';
  /** Who has logged in, if the outcome is `admitted`. */
  user: User | null = null;
  /** The user name, if the last request was a login with a wrong name or password. */
  failedUser: string | null = null;
  reply: Buffer = EMPTY_REPLY;
  /** The replies to an attempt. */
  protected abstract readonly successReply: Buffer;
  protected abstract readonly failureReply: Buffer;
  protected readonly parser: Parser;
  protected readonly users: UserDirectory<User>;

  /** @param parser the protocol's request parser, which is borrowed during `parse` */
  constructor(parser: Parser, users: UserDirectory<User>) {
    this.parser = parser;
    this.users = users;
  }

  get anonymous(): User | null {
    return this.users.anonymous;
  }

  /** Classifies the complete request that the protocol's parser holds. */
  abstract intentOf(buffer: Buffer): AnonymousRequestKind;

  /**
   * Parses the request that begins at `start`. Returns its length, or 0 if it is incomplete. The protocol's parser then
   * says whether a data block must be skipped.
   */
  abstract parse(buffer: Buffer, start: number, end: number): number;

  protected attemptLogin(user: string, password: string, consumed: number): number {
    this.user = this.users.authenticate(user, password);
    if (this.user !== null) return this.replyWith('admitted', this.successReply, consumed);
    this.replyWith('refused', this.failureReply, consumed);
    this.failedUser = user;
    return consumed;
  }

  protected replyWith(outcome: LoginOutcome, reply: Buffer, consumed: number): number {
    this.outcome = outcome;
    this.failedUser = null;
    this.reply = reply;
    return consumed;
  }
}

/**
 * The text protocol's login, as with memcached's -Y option: a `set` of any key whose value is `<user> <password>`. The
 * password is everything after the first space. `help` explains this, and all other requests are rejected.
 */
export class TextLoginParser<User> extends LoginParser<RequestParser, User> {
  readonly successReply = STORED;
  readonly failureReply = AUTHENTICATION_FAILURE;

  /**
   * A connection's first `set` is a login if its value starts with a user name and a space. A client can also announce
   * its login with `mn login`, which is rejected like any request before a login. A mistyped user name then fails,
   * instead of being stored along with the password.
   */
  intentOf(buffer: Buffer): AnonymousRequestKind {
    const { command, number, tokens, valueStart, valueEnd } = this.parser;
    if (command === Command.noop || command === Command.notice) {
      return tokens.is(tokens.count - 1, buffer, 'login') ? 'login' : 'request';
    }
    if (command === Command.set && number === 0) {
      const start = buffer.toString('latin1', valueStart, Math.min(valueEnd, valueStart + USER_BYTES_MAX + 1));
      const space = start.indexOf(' ');
      return space !== -1 && this.users.hasUser(start.slice(0, space)) ? 'login' : 'staysAnonymous';
    }
    // No client logs in inside a session or a transaction.
    return command === Command.session || command === Command.begin ? 'staysAnonymous' : 'request';
  }

  parse(buffer: Buffer, start: number, end: number): number {
    const parser = this.parser;
    const { tokens } = parser;
    parser.skipBytes = -1;
    const next = tokens.split(buffer, start, end);
    if (next === -1) return end - start > LINE_BYTES_MAX ? this.replyWith('hangUp', EMPTY_REPLY, end - start) : 0;
    if (parser.isHttpLine(buffer)) return this.replyWith('hangUp', EMPTY_REPLY, next - start);
    if (tokens.count > 0 && tokens.is(0, buffer, 'help')) return this.replyWith('refused', LOGIN_HELP, next - start);
    const isSet = tokens.count >= 5 && tokens.is(0, buffer, 'set');
    const bytes = isSet ? readUint32(buffer, skipPlus(buffer, tokens.start(4)), tokens.end(4)) : -1;
    if (bytes < 0) {
      parser.rejectUnparsedLine(UNAUTHENTICATED, buffer, next - start);
      return this.replyWith(parser.isLastOnConnection ? 'hangUp' : 'refused', UNAUTHENTICATED, next - start);
    }
    if (bytes > LOGIN_TOKEN_BYTES_MAX) return this.replyWith('hangUp', BAD_TOKEN_FORMAT, end - start);
    const consumed = parser.readDataBlock(Command.set, bytes, buffer, start, next, end);
    if (consumed === 0) return 0;
    if (parser.command === Command.reply) return this.replyWith('refused', BAD_TERMINATION, consumed);
    const token = buffer.toString('latin1', parser.valueStart, parser.valueEnd);
    const space = token.indexOf(' ');
    if (space === -1) return this.replyWith('refused', BAD_TOKEN_FORMAT, consumed);
    return this.attemptLogin(token.slice(0, space), token.slice(space + 1), consumed);
  }
}

/** The only mechanism: RFC 4616. */
const SASL_MECHANISM = 'PLAIN';
/** memcached's limit on the name of a mechanism. */
const MECHANISM_BYTES_MAX = 32;
/** The length of the longest body: a key, and the message of PLAIN, which names the user twice. */
const SASL_BODY_BYTES_MAX = KEY_BYTES_MAX + 2 * USER_BYTES_MAX + PASSWORD_BYTES_MAX + 2;

/**
 * The binary protocol's SASL login. As in memcached, a client may request the version before logging in. The response
 * echoes the opcode and opaque that `parser` has read.
 */
export class SaslParser<User> extends LoginParser<BinaryParser, User> {
  readonly successReply = AUTHENTICATED;
  readonly failureReply = AUTHENTICATION_ERROR;

  intentOf(): AnonymousRequestKind {
    const { command, opcode } = this.parser;
    const isSasl = opcode === Opcode.saslList || opcode === Opcode.saslAuth || opcode === Opcode.saslStep;
    return isSasl && command === Command.reply ? 'login' : 'request';
  }

  parse(buffer: Buffer, start: number, end: number): number {
    const parser = this.parser;
    parser.skipBytes = -1;
    if (buffer[start] !== REQUEST_MAGIC) return this.replyWith('hangUp', EMPTY_REPLY, end - start);
    if (end - start < PACKET_HEADER_BYTES) return 0;
    parser.readHeader(buffer, start);
    const { opcode, keyBytes, extrasBytes, bodyBytes } = parser;
    const isLogin = opcode === Opcode.saslAuth || opcode === Opcode.saslStep;
    const isQuery = opcode === Opcode.saslList || opcode === Opcode.version;
    if (!isLogin && !isQuery) return this.replyWith('hangUp', AUTHENTICATION_ERROR, end - start);
    const isValid = isLogin ? keyBytes > 0 && keyBytes <= bodyBytes && extrasBytes === 0 : bodyBytes === 0;
    if (!isValid || bodyBytes > SASL_BODY_BYTES_MAX) return this.replyWith('hangUp', INVALID_ARGUMENTS, end - start);
    const consumed = PACKET_HEADER_BYTES + bodyBytes;
    if (end - start < consumed) return 0;
    if (isQuery)
      return this.replyWith('refused', opcode === Opcode.version ? VERSION_TEXT : SASL_MECHANISMS_RESPONSE, consumed);
    const messageStart = start + PACKET_HEADER_BYTES + keyBytes;
    const mechanism = buffer.toString('latin1', start + PACKET_HEADER_BYTES, messageStart);
    return this.#logIn(mechanism, buffer.toString('latin1', messageStart, start + consumed), consumed);
  }

  /** @param message `<authorization identity>\0<user>\0<password>`; the identity is empty or the same user */
  #logIn(mechanism: string, message: string, consumed: number): number {
    if (mechanism.length > MECHANISM_BYTES_MAX) return this.replyWith('refused', INVALID_ARGUMENTS, consumed);
    if (mechanism !== SASL_MECHANISM) return this.replyWith('refused', AUTHENTICATION_ERROR, consumed);
    if (message === '') return this.replyWith('refused', AUTHENTICATION_CONTINUES, consumed);
    const [identity, user = '', password, ...rest] = message.split('\0');
    const isValid = password !== undefined && rest.length === 0 && (identity === '' || identity === user);
    return isValid
      ? this.attemptLogin(user, password, consumed)
      : this.replyWith('refused', AUTHENTICATION_ERROR, consumed);
  }
}
