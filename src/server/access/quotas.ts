import { RaftkvError } from '../../base/errors.ts';
import type { RateLimitedLog } from '../../base/logger.ts';
import { PrefixIndex } from '../../kv/items/prefix-index.ts';
import { PrefixSize, PrefixSizes } from '../../kv/items/prefix-sizes.ts';
import type { Replica } from '../../replica/replica.ts';
import { quoteKey } from './authorization.ts';
import type { User } from './credentials.ts';
import type { Permissions } from './grants.ts';

/** The storage quotas of one node, and how much of each is used. `quota-check.ts` applies them to requests. */

/** About a millisecond of work. A smaller store is counted in one step, so its quotas apply immediately. */
const ITEMS_PER_COUNTING_STEP = 4096;

export const QUOTA_REMEDY = 'Raise the quota in the permissionsFile, or delete items under the prefix.';

export class Quota extends PrefixSize {
  bytesMax = 0;
  isEnforced = true;
  /** The number of writes that did not fit: those that were rejected, and those that ran anyway. */
  rejectedWrites = 0;
  unenforcedWrites = 0;
  /** The growth of all writes that this node has ever admitted, and the part that `bytes` is known to reflect. */
  admittedBytes = 0;
  settledBytes = 0;

  /** An upper bound on what this node's pending writes will add to `bytes`. */
  get reservedBytes(): number {
    return this.admittedBytes - this.settledBytes;
  }
}

export interface QuotaRejection {
  readonly kind: 'quotaExceeded';
  /**
   * One line of ASCII, which the client library recognizes by its first two words. It omits the current size, which may
   * include the data of other users.
   */
  readonly message: string;
}

export interface Writer {
  readonly remoteAddress: string;
  readonly user: User | null;
}

interface CountedReplica {
  readonly view: Replica['view'];
  readonly scheduler: Pick<Replica['scheduler'], 'waitForSlice'>;
}

export class Quotas {
  /** Null if there are no quotas. */
  index: PrefixIndex<Quota> | null = null;
  readonly #replica: CountedReplica;
  readonly #log: RateLimitedLog;
  readonly #itemsPerStep: number;
  #byPrefix = new Map<string, Quota>();
  #isCounting = false;

  constructor(replica: CountedReplica, log: RateLimitedLog, itemsPerStep = ITEMS_PER_COUNTING_STEP) {
    this.#replica = replica;
    this.#log = log;
    this.#itemsPerStep = itemsPerStep;
  }

  get all(): readonly Readonly<Quota>[] {
    return [...this.#byPrefix.values()];
  }

  /** Replaces all quotas. A prefix that already had one keeps its counts, so a reload opens no gap in enforcement. */
  configure(permissions: Permissions | null): void {
    const previous = this.#byPrefix;
    this.#byPrefix = new Map();
    for (const [prefix, { bytesMax, enforce }] of permissions?.quotas ?? []) {
      const quota = previous.get(prefix) ?? new Quota(Buffer.from(prefix));
      quota.bytesMax = bytesMax;
      quota.isEnforced = enforce && permissions?.enforce === true;
      this.#byPrefix.set(prefix, quota);
    }
    const quotas = [...this.#byPrefix.values()];
    this.index = quotas.length === 0 ? null : new PrefixIndex(quotas);
    this.#replica.view.store.prefixSizes = this.index && new PrefixSizes(quotas, () => void this.#countInBackground());
    void this.#countInBackground();
  }

  /** Counts and logs a write that does not fit. */
  recordExceeded(quota: Quota, { user, remoteAddress }: Writer): QuotaRejection {
    quota[quota.isEnforced ? 'rejectedWrites' : 'unenforcedWrites']++;
    const prefix = quoteKey(quota.prefix);
    const heading = quota.isEnforced ? 'quota exceeded: ' : 'quota not enforced: ';
    const message = `${heading}prefix ${prefix} is limited to ${quota.bytesMax} bytes`;
    const fields = { user: user?.name, client: remoteAddress, usedBytes: quota.bytes };
    this.#log.warn(`quota ${prefix}`, new RaftkvError('QUOTA_EXCEEDED', message, QUOTA_REMEDY), fields);
    return { kind: 'quotaExceeded', message };
  }

  async #countInBackground(): Promise<void> {
    if (this.#isCounting) return;
    this.#isCounting = true;
    const { view, scheduler } = this.#replica;
    while (!view.store.countPrefixSizes(this.#itemsPerStep)) await scheduler.waitForSlice();
    this.#isCounting = false;
  }
}
