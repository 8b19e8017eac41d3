import type { ResultCode } from '../../kv/operations/operations.ts';
import type { Failure } from '../../replica/failure.ts';
import type { Replica } from '../../replica/replica.ts';
import type { Command } from '../../requests/commands.ts';
import type { Output } from '../../requests/output.ts';
import type { AnonymousRequestKind, Request } from '../../requests/request.ts';
import type { User } from '../access/credentials.ts';
import type { Denial } from '../access/denials.ts';
import type { QuotaRejection } from '../access/quotas.ts';
import type { ConnectionRejection } from '../sharing/user-shares.ts';
import type { Counters } from './counters.ts';
import type { PageFormat } from './page.ts';
import type { FoundItem, ProtocolData, Slot } from './slots.ts';

/**
 * The boundary between the client protocols (`protocols/`) and the rest of the server: what a protocol provides, and
 * what its reply writer may use.
 */

/** Everything that differs between the protocols. One object serves all connections that use the protocol. */
export interface Protocol {
  readonly parser: Request;
  /** The login at the start of a connection; null if there is none. */
  readonly login: Login | null;
  /** Null unless each request has credentials of its own. */
  readonly requestLogin: PerRequestLogin | null;
  /** Returns the protocol that a connection with this first byte uses instead, or null. */
  negotiate(firstByte: number | undefined): Protocol | null;
  /**
   * Returns what `writeReply` must know about the request that the parser holds.
   * @param command `Command.reply` if the reply is already encoded
   * @param recycled the data of a completed request, possibly of another protocol, which may be overwritten
   */
  capture(command: Command, input: Buffer, recycled: ProtocolData | null): ProtocolData | null;
  /** Returns the format for the `follow` request that the parser holds; null if the protocol has no such request. */
  subscriptionFormat(): PageFormat | null;
  /** Writes the reply to a completed request. Returns false if it must be called again to finish. */
  writeReply(slot: Slot, context: ReplyContext): boolean;
  /** Returns the reply for a slot of `Command.reply`. */
  encodeStatus(status: ConnectionReplyStatus): Buffer;
  /** The replies to a request that the cluster has not completed, as far as this node knows. */
  readonly failures: Readonly<Record<'reads' | 'writes', FailureReplies>>;
  /** Sent to a client that exceeds the connection limit and has sent no request. */
  readonly tooManyConnections: Buffer;
  /** How many pipelined requests are parsed between two checks of the time slice. */
  readonly requestsPerTimeCheck: number;
}

export type FailureReplies = Readonly<Record<Failure, Buffer>>;

/** Parses what a client sends before it has logged in. */
export interface Login {
  /** Returns the length of the attempt that begins at `start`, or 0 if it is incomplete. */
  parse(buffer: Buffer, start: number, end: number): number;
  /** `refused`: the client may try again. `hangUp`: the connection is closed after `reply`. */
  readonly outcome: 'admitted' | 'refused' | 'hangUp';
  readonly reply: Buffer;
  /** Who has logged in, if the outcome is `admitted`. */
  readonly user: User | null;
  /** The user name, if the name or the password was wrong. */
  readonly failedUser: string | null;
  /** The user of clients that have not logged in; null if they must. */
  readonly anonymous: User | null;
  /** Classifies the request of an anonymous client that the protocol's parser holds. */
  intentOf(buffer: Buffer): AnonymousRequestKind;
}

/** Whether the last call to `Request.parse` has authenticated a request, and as whom. */
interface PerRequestLogin {
  readonly hasAuthenticated: boolean;
  /** The user name, if the name or the password was wrong. */
  readonly failedUser: string | null;
  readonly user: User | null;
}

/** A reply that the connection itself decides on. Adding one here makes the compiler ask each protocol to encode it. */
export type ConnectionReplyStatus =
  /** The node is shutting down, and has not executed the request. */
  'stopping' | 'flushDisabled' | Denial | QuotaRejection | ConnectionRejection | ExtensionStatus;

/** The replies to sessions, interactive transactions and stream commands, which not every protocol offers. */
export type ExtensionStatus =
  | ResultCode
  | 'malformed'
  /** Nothing was changed, and the same request will probably succeed now. */
  | 'retry'
  | 'noSession'
  | 'sessionsUnavailable'
  /** The record of a request ID says that the cluster level was too low for a sum with a bound. */
  | 'boundsUnavailable'
  | 'noTransaction'
  | 'notInTransaction'
  | 'transactionTooLarge'
  /** The request is not allowed while the connection has a subscription. */
  | 'subscribed'
  /** The same for a connection whose subscriptions have ids. */
  | 'sharing'
  | 'subscriptionIdInUse'
  | 'tooManySubscriptions'
  | 'tooManyUserSubscriptions'
  | 'tooManyWaiters'
  | 'tooManyWatchers'
  /** The shutdown notice. */
  | 'stopped'
  | { readonly kind: 'noticePromised'; readonly clusterTag: string; readonly clusterNotice: Buffer | null }
  | { readonly kind: 'sessionOpened'; readonly clusterTag: string; readonly sessionId: number; readonly last: number }
  /** `position` counts the commands of the transaction from 1. */
  | { readonly kind: 'notCommitted'; readonly position: number; readonly cause: ConnectionReplyStatus }
  /** A transaction contains a request that the parser replies to by itself, usually with a syntax error. */
  | { readonly kind: 'handledByParser'; readonly reply: Buffer };

/** For a status that none of a protocol's requests can lead to. */
export function unreachableStatus(status: ExtensionStatus | 'flushDisabled'): never {
  throw new Error(`this protocol has no reply for the status ${typeof status === 'string' ? status : status.kind}`);
}

const CLUSTER_TAG_DIGITS = 8;

/**
 * Returns the start of the cluster id. Session ids and stream positions contain it, so that those of another cluster,
 * or of this one before a restore, are never accepted.
 */
export function clusterTagOf(replica: Pick<Replica, 'status'>): string {
  return replica.status().clusterId.slice(0, CLUSTER_TAG_DIGITS);
}

/** Where a node keeps its data, and the configuration file that it was started from. */
export interface NodeFiles {
  readonly directory: string;
  readonly config?: string | undefined;
  /** Whether `raftkv node` runs it with TLS or on a network address, so that operators may have copies of the file. */
  readonly isDeployed: boolean;
}

export type ConnectionActivity = 'reading' | 'skipping' | 'waiting' | 'writing' | 'streaming' | 'closing';

/** A connection as statistics show it. */
export interface ConnectionInfo {
  readonly id: number;
  readonly remoteAddress: string;
  readonly user: User | null;
  readonly activity: ConnectionActivity;
  /** When it was last served, in Unix time. */
  readonly nowMs: number;
}

/**
 * The connection, as a reply writer sees it. If a `continueOrYield…` method returns false, it has arranged for the
 * writer to be called again later.
 */
export interface ReplyContext {
  readonly output: Output;
  readonly replica: Replica;
  readonly counters: Counters;
  /** This node's Unix time when it began to write replies. */
  readonly nowMs: number;
  /** Whether the client has closed or half-closed the connection. */
  readonly hasClientEnded: boolean;
  /** Reports a key that the client has read; `item` is null for a miss. */
  onKeyFetched(key: string, item: FoundItem | null): void;
  /** Call before an expensive step. */
  continueOrYield(): boolean;
  /** Call after each key of a read. Also flushes the output if it is full. */
  continueOrYieldAfterKey(): boolean;
  /** Call before writing a value of this size. */
  continueOrYieldBeforeValue(bytes: number): boolean;
}
