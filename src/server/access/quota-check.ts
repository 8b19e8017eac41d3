import { META_BLOCK_BYTES } from '../../kv/operations/meta.ts';
import { Op, WriteCommand } from '../../kv/operations/operations.ts';
import type { Failure } from '../../replica/failure.ts';
import type { Replica } from '../../replica/replica.ts';
import { argumentOf, type TransactionRequest } from '../../requests/arguments.ts';
import { Command, commandSpecOf } from '../../requests/commands.ts';
import { PROBE_KEY } from '../../requests/probe-key.ts';
import type { Request } from '../../requests/request.ts';
import { hasFalseCondition, pinFailedCondition } from './failed-condition.ts';
import { type Growth, mayGrow, requestGrowthBytes, transactionGrowth } from './growth.ts';
import { Quota, type QuotaRejection, type Quotas, type Writer } from './quotas.ts';

/** Null if the request may run. After `mustWait`, the connection is served again when the request can be retried. */
export type QuotaVerdict = null | 'mustWait' | QuotaRejection | FailedSync;

/** The request was not executed, because the node could not find out whether it fits. */
export interface FailedSync {
  readonly kind: 'failed';
  readonly failure: Failure;
}

/** Like a verdict, but with the quota that the write does not fit instead of a rejection. */
type Decision = null | 'mustWait' | Quota | FailedSync;

interface QuotaClient extends Writer {
  readonly replica: Pick<Replica, 'view' | 'propose'>;
  readonly session: { isRetry(number: number): boolean; isAfterGap(number: number): boolean };
  readonly transaction: { readonly isOpen: boolean; toRequest(): TransactionRequest };
}

/**
 * Other connections may keep reserving the free bytes without filling them, for example if they delete what they store.
 * A write waits for them only this often, and then may reserve those bytes a second time.
 */
const SYNCS_PER_WRITE_MAX = 3;

/** An `mg` without flags, which goes through the log and changes nothing. */
const NO_OP_BYTES = Buffer.concat([Buffer.alloc(META_BLOCK_BYTES), Buffer.from(PROBE_KEY)]);
const NO_OP = new WriteCommand()
  .begin(Op.metaGet, NO_OP_BYTES, META_BLOCK_BYTES, NO_OP_BYTES.length)
  .setStorageFields(0, 0, 0, META_BLOCK_BYTES);

/**
 * Applies the quotas to the requests of one connection.
 *
 * A write that fits reserves its growth. One that seems not to fit waits for a *sync*: a no-op that goes through the
 * log. After it, the local store reflects this node's earlier proposals, and every acknowledged write. So:
 *
 * - No write is rejected because this node lags, or because the `delete` before it was still pending.
 * - Only a sync releases reservations. A write's own outcome could not: after a timeout it may still be applied, so a
 *   node that is cut off would hand out the same free space again and again.
 *
 * There are three exceptions:
 *
 * - After a rejection, a session's pipelined writes are out of order, so a `delete` among them frees nothing for the
 *   rest. Having the client resend them all instead would take quadratic time when none of them fits.
 * - A sync also releases what other connections have reserved but not fully proposed: the one write that is being split
 *   into parts, and at most one item-creating `mg` per connection. The quota can be exceeded by that much.
 * - It can also be exceeded by as much as was free, through writes that have waited for `SYNCS_PER_WRITE_MAX`.
 */
export class QuotaCheck {
  /** Whether the last request has reserved anything. */
  hasReserved = false;
  /** Whether the last request is a single write that does not fit, and whose condition is false. */
  mustFail = false;
  readonly #client: QuotaClient;
  readonly #quotas: Quotas;
  readonly #onSynced: () => void;
  #sync: 'none' | 'pending' | 'done' | FailedSync = 'none';
  /** How many syncs the current request has waited for, not counting those that could release nothing. */
  #syncCount = 0;
  #receivedBytes = 0;
  /** How much input had arrived when the last sync started. */
  #syncedBytes = 0;

  constructor(client: QuotaClient, quotas: Quotas, onSynced: () => void) {
    this.#client = client;
    this.#quotas = quotas;
    this.#onSynced = onSynced;
  }

  get isPending(): boolean {
    return this.#sync === 'pending';
  }

  /** The requests that had arrived when a sync started share it, until one of them may have freed space. */
  beginRequest(endOffset: number, receivedBytes: number): void {
    if (endOffset > this.#syncedBytes) this.#sync = 'none';
    this.#receivedBytes = receivedBytes;
  }

  admit(command: Command, request: Request, input: Buffer): QuotaVerdict {
    this.hasReserved = false;
    this.mustFail = false;
    const verdict = this.#check(command, request, input);
    if (verdict !== 'mustWait') this.#syncCount = 0;
    if (verdict === 'conflict') return null;
    if (verdict === null && this.#sync !== 'none' && this.#mayFreeSpace(command, request)) this.#sync = 'none';
    return verdict;
  }

  #mayFreeSpace(command: Command, { number }: Request): boolean {
    const { session, transaction } = this.#client;
    const isBuffered = transaction.isOpen && command !== Command.commit;
    return commandSpecOf(command).kind === 'write' && !isBuffered && !session.isAfterGap(number);
  }

  #check(command: Command, request: Request, input: Buffer): QuotaVerdict | 'conflict' {
    const { index } = this.#quotas;
    if (index === null) return null;
    const { replica, session, transaction } = this.#client;
    // A retry has no effect, and must get the result of the attempt that was applied.
    if (session.isRetry(request.number)) return null;
    if (command === Command.commit || command === Command.transact) {
      const { encoded } = transaction.isOpen ? transaction.toRequest() : argumentOf(request, 'transaction');
      const verdict = this.#decide(transactionGrowth(encoded, index, replica.view.store));
      if (!(verdict instanceof Quota)) return verdict;
      return pinFailedCondition(encoded, replica.view)
        ? 'conflict'
        : this.#quotas.recordExceeded(verdict, this.#client);
    }
    const { op } = commandSpecOf(command);
    if (op === null || transaction.isOpen || !mayGrow(op, request)) return null;
    const key = request.decodedKey ?? input;
    const quotas = index.matching(key, request.keyStart, request.keyEnd);
    if (quotas.length === 0) return null;
    const item = replica.view.store.find(key, request.keyStart, request.keyEnd);
    const bytes = requestGrowthBytes(op, request, input, item);
    const verdict = bytes <= 0 ? null : this.#decide(growthsOf(quotas, bytes));
    if (!(verdict instanceof Quota)) return verdict;
    this.mustFail = hasFalseCondition(op, request, key, replica.view);
    return this.mustFail ? 'conflict' : this.#quotas.recordExceeded(verdict, this.#client);
  }

  get #hasWaitedEnough(): boolean {
    return this.#sync === 'done' && this.#syncCount >= SYNCS_PER_WRITE_MAX;
  }

  #decide(growths: readonly Growth[]): Decision {
    const blocked = growths.find(this.#hasWaitedEnough ? exceedsSecondReservation : isBlocked);
    if (blocked !== undefined) return this.#syncOrReject(blocked, growths);
    for (const growth of growths) {
      const { quota } = growth;
      if (quota.isEnforced) {
        quota.admittedBytes += growth.bytes;
        this.hasReserved = true;
      } else if (freeBytesAfter(growth) < 0) this.#quotas.recordExceeded(quota, this.#client);
    }
    return null;
  }

  #syncOrReject(blocked: Growth, growths: readonly Growth[]): Decision {
    if (typeof this.#sync === 'object') return this.#sync;
    if (this.#hasWaitedEnough || (this.#sync === 'done' && freeBytesAfter(blocked) < 0)) return blocked.quota;
    this.#startSync(growths);
    return 'mustWait';
  }

  #startSync(growths: readonly Growth[]): void {
    const admitted = growths.map(({ quota }) => [quota, quota.admittedBytes] as const);
    this.#sync = 'pending';
    if (growths.every(({ quota }) => quota.isCounted)) this.#syncCount++;
    this.#syncedBytes = this.#receivedBytes;
    this.#client.replica.propose(NO_OP, {
      onWriteResult: () => {
        // An unfinished count may not include the applied writes yet.
        for (const [quota, bytes] of admitted) if (quota.isCounted) quota.settledBytes = bytes;
        this.#sync = 'done';
        this.#onSynced();
      },
      onWriteFailed: (failure) => {
        this.#sync = { kind: 'failed', failure };
        this.#onSynced();
      },
    });
  }
}

function growthsOf(quotas: readonly Quota[], bytes: number): Growth[] {
  return quotas.map((quota) => ({ quota, bytes, uncertainFreedBytes: 0 }));
}

function freeBytesAfter({ quota, bytes, uncertainFreedBytes }: Growth): number {
  return quota.bytesMax - quota.bytes - bytes + uncertainFreedBytes;
}

function exceedsSecondReservation(growth: Growth): boolean {
  const { bytesMax, bytes, reservedBytes } = growth.quota;
  return isBlocked(growth) && freeBytesAfter(growth) < Math.max(0, reservedBytes - (bytesMax - bytes));
}

function isBlocked(growth: Growth): boolean {
  return growth.quota.isEnforced && freeBytesAfter(growth) < growth.quota.reservedBytes;
}
