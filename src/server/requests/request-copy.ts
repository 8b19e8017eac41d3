import { hash } from 'node:crypto';
import { Op, WriteCommand } from '../../kv/operations/operations.ts';
import {
  EPOCH_OFFSET,
  FINGERPRINT_BYTES,
  ID_BYTES,
  MAY_WAIT_OFFSET,
  REQUEST_BLOCK_BYTES,
} from '../../kv/operations/request-id.ts';
import type { RequestRecords } from '../../kv/request-records.ts';
import type { Replica, WriteCompletion } from '../../replica/replica.ts';
import type { RequestId, RequestIdentity } from '../../requests/request.ts';
import { parseBasicAuth } from '../access/credentials.ts';
import type { Proposer } from './proposals.ts';
import type { Slot } from './slots.ts';

const scratchCommand = new WriteCommand();

/**
 * One copy of a write that has a request ID. It labels what it proposes, and the state machine decides whether that
 * runs (`kv/request-records.ts`).
 *
 * A waiter's failed attempts are not recorded, and it looks for a record every five seconds. If its client disconnects,
 * nothing is recorded, because the client may be waiting on another node.
 */
export class RequestCopy implements Proposer {
  readonly #block = Buffer.allocUnsafe(REQUEST_BLOCK_BYTES);
  readonly #proposer: Proposer;
  readonly #neverMatches: boolean;

  /**
   * @param epoch an epoch of the request records from before the copy reached this machine
   * @param mayWait whether the request goes on waiting for its lock when its condition fails
   */
  constructor(identity: RequestIdentity, epoch: number, mayWait: boolean, proposer: Proposer) {
    this.#proposer = proposer;
    this.#neverMatches = identity.neverMatches;
    writeHashes(identity, this.#block);
    this.#block.writeUInt32LE(epoch, EPOCH_OFFSET);
    this.#block[MAY_WAIT_OFFSET] = Number(mayWait);
  }

  propose(write: WriteCommand, completion: WriteCompletion): void {
    const command = this.#neverMatches ? rejectionOf('') : write;
    command.requestBlock = this.#block;
    this.#proposer.propose(command, completion);
  }

  /**
   * Makes a rejection the result of the request, unless it already has one. The node must not send a final response by
   * itself, because another copy may have succeeded, or may still do so.
   * @param cause a quota's message, or empty for a request that has waited for its lock in vain
   */
  proposeRejection(slot: Slot, cause: string): void {
    slot.startProposal();
    this.propose(rejectionOf(cause), slot);
  }

  /**
   * For a copy that waits: returns whether proposing it would now end the request. If not, the request has had no
   * record so far, so the copy may count as having just arrived. Must be called at least once per epoch.
   */
  isDecidedOrRenew({ requestRecords }: Replica['view']): boolean {
    if (requestRecords.find(this.#block, 0) !== null) return true;
    this.#block.writeUInt32LE(requestRecords.epoch, EPOCH_OFFSET);
    return false;
  }
}

/** Without a cause, the result is a failed condition. */
function rejectionOf(cause: string): WriteCommand {
  const text = Buffer.from(cause, 'latin1');
  return scratchCommand.begin(Op.reject, text, 0, 0).setStorageFields(0, 0, 0, text.length);
}

/** Returns whether no request with this ID has a record. */
export function isUndecided(id: RequestId, records: RequestRecords): boolean {
  return records.store.find(Buffer.from(sha256(scopeOf(id)), 'latin1'), 0, ID_BYTES) === undefined;
}

/**
 * The user is the one that the request names, even on a node without logins, so that both kinds of nodes agree while
 * logins are being enabled.
 */
function scopeOf({ id, authorization }: RequestId): string {
  const user = authorization === undefined ? '' : (parseBasicAuth(authorization)?.user ?? '');
  return JSON.stringify([user, id]);
}

/** Nodes of different releases must compute the same hashes. */
function writeHashes(identity: RequestIdentity, block: Buffer): void {
  const { head, body } = identity;
  const scope = scopeOf(identity);
  block.write(sha256(scope), 0, ID_BYTES, 'latin1');
  block.write(sha256(scope + JSON.stringify(head) + sha256(body)), ID_BYTES, FINGERPRINT_BYTES, 'latin1');
}

/** Returns latin1. A `Hash` object or a `Buffer` would cost more than the hashing itself. */
function sha256(data: string | Buffer): string {
  return hash('sha256', data, 'binary');
}
