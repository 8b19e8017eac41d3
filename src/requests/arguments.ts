import { RaftkvError } from '../base/errors.ts';
import type { KeyPattern } from '../base/key-pattern.ts';
import type { Direction } from '../kv/items/direction.ts';
import type { Command } from './commands.ts';
import type { MetaFlags } from './meta-flags.ts';

/**
 * The arguments of the commands that need more than a key, a value and a few numbers. They do not refer to the input
 * buffer, so they stay valid until the reply is written. Plain reads and writes have none, and so allocate nothing.
 */
export type Argument =
  | MetaFlags
  | ListingRequest
  | SessionRequest
  | TransactionRequest
  | WaitRequest
  /** A transaction that has been proposed, and no longer needs its bytes. */
  | { readonly kind: 'proposedTransaction'; readonly commands: readonly Command[] }
  /** `subject` is the rest of the line, such as `detail on`. */
  | { readonly kind: 'stats'; readonly subject: string }
  /** The `cluster` of `mn notice cluster`. */
  | { readonly kind: 'clusterNotices' }
  /** `topics` are separated by spaces. */
  | { readonly kind: 'watch'; readonly topics: string }
  /** The subscription that an `unfollow` or `mn` refers to. */
  | { readonly kind: 'subscription'; readonly id: number }
  | { readonly kind: 'dump'; readonly itemsMax: number };

export interface WaitRequest {
  readonly kind: 'wait';
  /** For `add`, how long to wait for the turn. For `follow`, how long the turn lasts. */
  readonly limitMs: number;
  /** How long the client's earlier requests have waited, which decides its place. */
  readonly waitedMs: number;
}

/** The most memory that a key in a `Buffer` of its own takes, including the object. */
export const LISTED_KEY_BYTES = 400;

/** The items that a `list` or `follow` selects. */
export interface ListingRequest {
  readonly kind: 'listing';
  /** The key prefix or, if `isExact` is set, the key. */
  readonly key: Buffer;
  readonly isExact: boolean;
  readonly direction: Direction;
  /** Keys that come before this one in `direction` are not listed. */
  readonly from: Buffer;
  /** The position of the client's existing mirror; null if it has none. */
  readonly position: string | null;
  /** The id of a subscription that shares its connection with others. */
  readonly id?: number;
  /** Such a subscription joins the lock queue of its key, and gets a single update, at its turn. */
  readonly turn?: WaitRequest;
  /** Limits a page of a `list` further. */
  readonly itemsMax?: number;
  /** Keys that have this after the prefix are not listed. Their start, up to and including it, is listed once. */
  readonly separator?: Buffer;
  /** Lists these items, in this order, instead of those with the prefix. */
  readonly namedKeys?: readonly Buffer[];
  /** Keys must also match this. */
  readonly pattern?: KeyPattern;
  /** HTTP's `cluster`, for the path of the next page. */
  readonly cluster?: string | undefined;
  readonly isLocksOnly?: boolean;
  /** HTTP's `values=false`. */
  readonly omitsValues?: boolean;
}

export type SessionRequest = { readonly kind: 'session' } & (
  | { readonly action: 'open' | 'end' | 'malformed' }
  /** `next` is the sequence number of the first write that the client will send or retry. */
  | { readonly action: 'resume'; readonly clusterTag: string; readonly sessionId: number; readonly next: number }
);

export interface TransactionRequest {
  readonly kind: 'transaction';
  readonly commands: readonly Command[];
  /** The log operation of each command. */
  readonly encoded: Buffer;
  /** Whether it has an `add` with `wait=0`. */
  readonly respectsQueue?: boolean;
}

/**
 * Returns the argument of a request or slot.
 * @throws RaftkvError INVARIANT_BROKEN if the command's parser has not supplied an argument of that kind
 */
export function argumentOf<Kind extends Argument['kind']>(
  { argument, command }: { readonly argument: Argument | null; readonly command: Command },
  kind: Kind,
): Extract<Argument, { kind: Kind }> {
  if (argument?.kind === kind) return argument as Extract<Argument, { kind: Kind }>;
  throw new RaftkvError('INVARIANT_BROKEN', `command ${command} has no argument of kind "${kind}"`);
}
