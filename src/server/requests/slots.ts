import type { ScanProgress } from '../../kv/items/mirror-cursor.ts';
import type { Cas, Item, ResultCode, ResultDetail } from '../../kv/operations/operations.ts';
import type { Failure } from '../../replica/failure.ts';
import type { ReadCompletion, Replica, WriteCompletion } from '../../replica/replica.ts';
import { type Argument, argumentOf } from '../../requests/arguments.ts';
import { Command } from '../../requests/commands.ts';
import type { KeyList } from '../../requests/key-list.ts';
import type { MetaFlags } from '../../requests/meta-flags.ts';
import { EMPTY_REPLY } from '../../requests/request.ts';
import type { User } from '../access/credentials.ts';
import { RequestTrace } from '../diagnostics/request-trace.ts';
import type { LargeWrites } from '../sharing/large-writes.ts';
import type { PortMemory } from '../sharing/memory.ts';
import type { RequestWindow } from '../sharing/request-window.ts';
import type { ListingSurvey } from './listing-survey.ts';
import { bytesSharedWithStore, type PageChunk } from './page.ts';

/**
 * The estimated memory of a pending request: about 600 bytes for its slot, including the trace, and the rest for one
 * key and its entry in the replica's queue.
 */
const SLOT_OVERHEAD_BYTES = 896;
/** The estimated memory of a `KeptItem`, without its key and value. */
const KEPT_ITEM_OVERHEAD_BYTES = 200;

/** The pipeline that a slot belongs to. */
export interface SlotOwner {
  /** Called when the slot has received its last result from the replica. */
  handleSlotReady(slot: Slot): void;
  /** Called when the memory that the slot holds or expects changes. */
  addQueuedBytes(bytes: number): void;
}

/** An item in the store or, if it lacks `copyValue`, a copy from when its operation was applied. */
export type FoundItem = Omit<Item, 'value' | 'copyValue'> & Partial<Pick<Item, 'copyValue'>>;

/** What a key of a multi-get had at the moment of its snapshot. */
interface KeptItem {
  readonly key: string;
  readonly item: FoundItem | null;
}

/** What a protocol remembers about a request in order to reply. Only that protocol looks inside. */
export interface ProtocolData {
  /** The memory that it retains beyond its own size. */
  readonly heldBytes: number;
}

/**
 * How a request is executed. A slot starts as `local`, and only moves along these arrows:
 *
 *   local ─┬─▶ read ─▶ proposed     a write follows the read, or an `mg` has to change its item
 *          ├─▶ proposed
 *          └─▶ catchUp
 */
type Execution =
  /** Without the cluster: the request needs no items, or was rejected. */
  | 'local'
  /** Against the store, when the slot is at the head of its queue and the leader has confirmed the read. */
  | 'read'
  /** Through the log. From here on, a failure does not prove that nothing was changed. */
  | 'proposed'
  /** Not at all: the node performs a linearizable read instead, to catch up with the leader. */
  | 'catchUp';

/** How far a reply got before it had to wait for the client or for the next time slice. */
type ReplyProgress =
  | { readonly kind: 'values'; readonly keyCount: number; readonly valueBytes: number }
  | { readonly kind: 'dump'; readonly entries: Iterator<[string, Item]>; itemCount: number }
  /** A listing has found only expired items so far. */
  | { readonly kind: 'scan'; readonly passed: ScanProgress }
  | ListingSurvey
  | { readonly kind: 'page'; readonly parts: readonly PageChunk[]; partCount: number };

/**
 * A request in its connection's reply queue, from parsing to the last byte of its reply. Slots are pooled, and the
 * replica calls them back directly, so a request allocates neither a closure nor a promise.
 */
export class Slot implements WriteCompletion, ReadCompletion {
  /** Null once the connection has closed. The last result then returns the slot to the pool. */
  owner: SlotOwner | null = null;
  next: Slot | null = null;

  // The request.
  command: Command = Command.reply;
  /** Who sent the request; null if the node has no `authFile`. Requests on one connection can differ in this. */
  user: User | null = null;
  noreply = false;
  /** Whether the session has already used the write's number, so that the write gets the remembered result. */
  isSessionRetry = false;
  /** The key of a single-key read or of a meta command. */
  key = '';
  /** The keys of a request with several. */
  keys: KeyList | null = null;
  /** Read it with `argumentOf`. */
  argument: Argument | null = null;
  /** Survives `reset`, so that the protocol can reuse the object. */
  protocolData: ProtocolData | null = null;
  readonly trace = new RequestTrace();

  // Its execution.
  #execution: Execution = 'local';
  /** The number of results that the replica still owes. */
  pendingResultCount = 0;
  /** Whether the reads after this one still need the outcome of its confirmation (`PendingReads`). */
  ownsReadConfirmation = false;
  /** Whether the operation updates the access time of its item. */
  updatesAccessTime = false;

  // Its outcome.
  failure: Failure | null = null;
  code: ResultCode = 'ok';
  /** The new value after `incr` or `decr`. */
  text = '';
  detail: ResultDetail | null = null;
  /** The CAS value of the item after the write; 0 if there is no item. */
  cas: Cas = 0;
  /** For a request that returns items and goes through the log: the item of each key, or null for a miss. */
  found: (FoundItem | null)[] | null = null;
  /** For a read that was suspended within its snapshot: the items that it has yet to write, in order. */
  kept: KeptItem[] | null = null;
  /** The encoded reply, for the reply shape `fixed`. */
  reply: Buffer = EMPTY_REPLY;
  progress: ReplyProgress | null = null;
  /** How often an HTTP listing has yielded since its client closed or half-closed the connection. */
  yieldsSinceClientEnded = 0;

  // Its memory.
  heldBytes = 0;
  /** The size of a write that counts against the limit for large writes; otherwise 0. */
  #largeWriteBytes = 0;
  /** The estimated size of the values that its pending operations will find. */
  #reservedValueBytes = 0;

  // Its room in the `RequestWindow`s, which it keeps even if the connection closes.
  #isInWriteWindow = false;
  /** Includes the reads that share its confirmation. */
  #readsInWindow = 0;

  readonly #pool: SlotPool;

  constructor(pool: SlotPool) {
    this.#pool = pool;
  }

  get author(): string | null {
    return this.user === null ? null : this.user.name;
  }

  get execution(): Execution {
    return this.#execution;
  }

  /** The flags of a meta command. */
  get meta(): MetaFlags {
    return argumentOf(this, 'meta');
  }

  /** Replaces the command's normal reply with an encoded one. */
  replaceReply(reply: Buffer): void {
    this.command = Command.reply;
    this.reply = this.noreply ? EMPTY_REPLY : reply;
  }

  /** Prepares the slot for the next request. `onWriteResult` always overwrites `text` and `cas`. */
  reset(): void {
    this.owner = null;
    this.trace.command = Command.reply;
    this.noreply = false;
    this.isSessionRetry = false;
    this.key = '';
    this.keys = null;
    this.argument = null;
    this.#execution = 'local';
    this.ownsReadConfirmation = false;
    this.updatesAccessTime = false;
    this.failure = null;
    this.code = 'ok';
    this.detail = null;
    this.found = null;
    this.kept = null;
    this.reply = EMPTY_REPLY;
    this.progress = null;
    this.yieldsSinceClientEnded = 0;
    this.heldBytes = 0;
  }

  /** Charges memory to the connection and the port until the slot is released. */
  chargeMemory(bytes: number): void {
    this.heldBytes += bytes;
    this.owner?.addQueuedBytes(bytes);
    this.#pool.memory.add(bytes);
  }

  /** Counts a proposed write against the limit for large writes, until its last result arrives. */
  chargeLargeWrite(bytes: number): void {
    this.#largeWriteBytes = bytes;
    this.#pool.largeWrites.onWriteProposed(bytes);
  }

  /** Counts a proposed write until its last result arrives. */
  chargeWriteWindow(): void {
    this.#isInWriteWindow = true;
    this.#pool.windows.writes.onSubmitted();
  }

  /** Counts a read until this slot's pending confirmation arrives. */
  chargeReadWindow(): void {
    this.#readsInWindow++;
    this.#pool.windows.reads.onSubmitted();
  }

  /**
   * Reserves the current size of a key's value for an operation that will return it, so that a client that pipelines
   * many such operations gets their values a few at a time. Nothing is held yet, so the port is not charged.
   */
  reserveValueBytes(key: string): void {
    const bytes = this.#pool.replica.get(key)?.valueLength ?? 0;
    this.#reservedValueBytes += bytes;
    this.owner?.addQueuedBytes(bytes);
  }

  /** Copies an item for a reply that is written later. A large value is shared with the store. */
  keepItem(key: string, stored: Item | undefined): void {
    const kept = { key, item: stored === undefined ? null : copyFoundItem(stored) };
    // As in `onWriteResult`.
    if (stored !== undefined) stored.accessedAtSeconds = Math.abs(stored.accessedAtSeconds);
    this.kept ??= [];
    this.kept.push(kept);
    this.#chargeKeptItem(kept, 1);
  }

  /** Releases the first of the kept items, or as many as given. */
  releaseKeptItems(count = 1): void {
    for (const kept of this.kept?.splice(0, count) ?? []) this.#chargeKeptItem(kept, -1);
  }

  #chargeKeptItem({ key, item }: KeptItem, sign: 1 | -1): void {
    const value = item?.stableValue ?? '';
    const isShared = typeof value !== 'string';
    if (isShared) this.#pool.memory.addValue(sign * value.length);
    this.chargeMemory(sign * (KEPT_ITEM_OVERHEAD_BYTES + key.length + (isShared ? 0 : value.length)));
  }

  /** The memory that only this request holds. It excludes large values that the store still references. */
  exclusivelyHeldBytes(): number {
    const { replica } = this.#pool;
    if (this.progress?.kind === 'page') return this.heldBytes - bytesSharedWithStore(this.progress.parts, replica);
    if (this.found === null) {
      let bytes = this.heldBytes;
      for (const { key, item } of this.kept ?? []) {
        const value = item?.stableValue;
        if (Buffer.isBuffer(value) && replica.get(key)?.stableValue !== value) bytes += value.length;
      }
      return bytes;
    }
    const keys = this.keys?.newIterator() ?? null;
    let bytes = SLOT_OVERHEAD_BYTES;
    for (const item of this.found) {
      const key = keys === null ? this.key : keys.next();
      if (item === null) continue;
      const isOwn = typeof item.stableValue === 'string' || replica.get(key)?.stableValue !== item.stableValue;
      if (isOwn) bytes += item.valueLength;
    }
    return bytes;
  }

  /** Detaches a slot that still awaits results from its closed connection. */
  abandon(): void {
    this.owner = null;
    this.found = null;
    this.keys = null;
    this.argument = null;
    this.chargeMemory(SLOT_OVERHEAD_BYTES - this.heldBytes);
  }

  startRead(): void {
    this.#execution = 'read';
  }

  /** Asks the replica to confirm a linearizable read (ReadIndex) before this request is answered. */
  requestReadConfirmation(replica: Pick<Replica, 'read'>): void {
    this.ownsReadConfirmation = true;
    this.pendingResultCount++;
    replica.read(this);
  }

  startCatchUp(replica: Pick<Replica, 'read'>): void {
    this.#execution = 'catchUp';
    this.pendingResultCount++;
    replica.read(this);
  }

  /** Call once for each operation that the request proposes. */
  startProposal(): void {
    this.#execution = 'proposed';
    this.pendingResultCount++;
  }

  onWriteResult(code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null): void {
    this.code = code;
    this.text = text;
    this.detail = detail;
    this.cas = item === null ? 0 : item.cas;
    if (this.found !== null) {
      this.found.push(item === null ? null : copyFoundItem(item));
      if (item !== null) {
        this.chargeMemory(item.valueLength);
        this.#pool.memory.reclaim();
      }
    }
    // Marks the item as fetched right away, for the commands that follow; `recordFetch` sets the time later. This must
    // come after the copy, which records whether the item had been fetched before.
    if (item !== null && this.updatesAccessTime) item.accessedAtSeconds = Math.abs(item.accessedAtSeconds);
    this.#handleResult();
  }

  onWriteFailed(failure: Failure): void {
    this.failure = failure;
    this.#handleResult();
  }

  onReadReady(): void {
    this.#handleConfirmation();
  }

  onReadFailed(failure: Failure): void {
    this.failure = failure;
    this.#handleConfirmation();
  }

  #handleConfirmation(): void {
    if (this.#readsInWindow > 0) this.#pool.windows.reads.onCompleted(this.#readsInWindow, this.failure);
    this.#readsInWindow = 0;
    this.#handleResult();
  }

  #handleResult(): void {
    this.pendingResultCount--;
    if (this.pendingResultCount > 0) return;
    if (this.#isInWriteWindow) this.#pool.windows.writes.onCompleted(1, this.failure);
    this.#isInWriteWindow = false;
    if (this.#largeWriteBytes > 0) {
      this.#pool.largeWrites.onWriteCompleted(this.#largeWriteBytes, this.failure);
      this.#largeWriteBytes = 0;
    }
    if (this.#reservedValueBytes > 0) {
      this.owner?.addQueuedBytes(-this.#reservedValueBytes);
      this.#reservedValueBytes = 0;
    }
    if (this.owner === null) this.#pool.release(this);
    else this.owner.handleSlotReady(this);
  }
}

/** Copies an item, because the next command may change it. */
function copyFoundItem({
  stableValue,
  valueLength,
  flags,
  expiresAtMs,
  cas,
  tokens,
  accessedAtSeconds,
}: Item): FoundItem {
  return { stableValue, valueLength, flags, expiresAtMs, cas, tokens, accessedAtSeconds };
}

export class SlotPool {
  /** Enough slots for a busy event loop iteration. */
  static readonly POOLED_MAX = 4096;
  readonly replica: Pick<Replica, 'get'>;
  readonly memory: Pick<PortMemory, 'add' | 'addValue' | 'reclaim'>;
  readonly largeWrites: Pick<LargeWrites, 'onWriteProposed' | 'onWriteCompleted'>;
  readonly windows: Readonly<Record<'reads' | 'writes', Pick<RequestWindow, 'onSubmitted' | 'onCompleted'>>>;
  readonly #freeSlots: Slot[] = [];

  constructor(
    replica: SlotPool['replica'],
    memory: SlotPool['memory'],
    largeWrites: SlotPool['largeWrites'],
    windows: SlotPool['windows'],
  ) {
    this.replica = replica;
    this.memory = memory;
    this.largeWrites = largeWrites;
    this.windows = windows;
  }

  acquire(owner: SlotOwner, command: Command): Slot {
    const slot = this.#freeSlots.pop() ?? new Slot(this);
    slot.owner = owner;
    slot.command = command;
    slot.chargeMemory(SLOT_OVERHEAD_BYTES);
    return slot;
  }

  /** The slot must have left its queue and received all its results. */
  release(slot: Slot): void {
    if (slot.kept !== null) slot.releaseKeptItems(slot.kept.length);
    this.memory.add(-slot.heldBytes);
    if (this.#freeSlots.length >= SlotPool.POOLED_MAX) return;
    slot.reset();
    this.#freeSlots.push(slot);
  }
}

/** The slots of one connection, in request order. */
export class SlotQueue {
  head: Slot | null = null;
  tail: Slot | null = null;
  length = 0;

  push(slot: Slot): void {
    if (this.tail === null) this.head = slot;
    else this.tail.next = slot;
    this.tail = slot;
    this.length++;
  }

  /** The memory that closing the connection would free. */
  heldBytes(): number {
    let bytes = 0;
    for (let slot = this.head; slot !== null; slot = slot.next) bytes += slot.exclusivelyHeldBytes();
    return bytes;
  }

  shift(): void {
    const { head } = this;
    if (head === null) return;
    this.head = head.next;
    head.next = null;
    if (this.head === null) this.tail = null;
    this.length--;
  }
}
