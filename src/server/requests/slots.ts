import type { Passed } from '../../kv/items/copy.ts';
import type { Cas, Item, ResultCode, ResultDetail } from '../../kv/operations/operations.ts';
import type { Stat } from '../../memcached/items.ts';
import type { Output } from '../../memcached/output.ts';
import type { Failure } from '../../replica/failure.ts';
import type { ReadCompletion, Replica, WriteCompletion } from '../../replica/replica.ts';
import { Command } from '../../requests/commands.ts';
import type { KeyList } from '../../requests/key-list.ts';
import type { HttpForm, ListingRequest, Request } from '../../requests/request.ts';
import { NOTHING } from '../../requests/request.ts';
import type { LongWrites } from '../sharing/long-writes.ts';
import type { PortMemory } from '../sharing/memory.ts';
import { keptBytes, type Part } from './page.ts';

/** What a request takes while it waits for its reply: its slot with a key, and its place at the replica. */
const SLOT_BYTES = 512;

/** The calls of a slot to its connection. */
export interface SlotOwner {
  /** The slot's last answer from the replica is in. */
  slotAnswered(slot: Slot): void;
  /** A slot holds so many bytes more for its request, or fewer if negative. */
  slotHolds(bytes: number): void;
}

/** An item as it is now or, without `copyValue`, as it was when its operation was applied. */
export type FoundItem = Omit<Item, 'value' | 'copyValue'> & Partial<Pick<Item, 'copyValue'>>;

/**
 * The place of one request in its connection's row of replies. Slots are used again: one holds its request from the
 * parse to the last byte of its reply. It is what the replica calls back, so that a request costs neither a closure
 * nor a promise.
 */
export class Slot implements WriteCompletion, ReadCompletion {
  /** Null once the connection is gone: the answers still come, and the last one frees the slot. */
  owner: SlotOwner | null = null;
  next: Slot | null = null;
  command: Command = Command.reply;
  /** For the binary protocol: what the response repeats of the request. */
  opcode = 0;
  opaque = 0;
  http: HttpForm | null = null;
  noreply = false;
  /** Answers that the replica still owes. */
  awaited = 0;
  /** The reads behind this one use its confirmation, because they had arrived when it was asked for. */
  confirms = false;
  failure: Failure | null = null;
  code: ResultCode = 'ok';
  /** The number of incr and decr; the subject of stats. */
  text = '';
  detail: ResultDetail | null = null;
  /** The cas unique of the item after the write; 0 if there is none. */
  cas: Cas = 0;
  /** For Command.reply. */
  reply: Buffer = NOTHING;
  /** The key of a read of one; otherwise `keys` holds them. */
  key = '';
  keys: KeyList | null = null;
  /** For meta commands: the flags as they stood in the line. */
  metaFlags = '';
  /** For meta commands: q was among them. For `commit`: the answers of its commands are left out. */
  quiet = false;
  /** For a transaction: the `Command` of each of its commands, one character. */
  commands = '';
  /** Whether the operation counts as a fetch of the item. */
  fetches = false;
  /** The length of the data of an `ms`, or of the values that a `get` has written. */
  valueBytes = 0;
  /** The number of keys, or of parts of a page, that were answered before a long reply had to wait for its reader. */
  keysAnswered = 0;
  /** For gat, gats, meta commands with a block and reads that were proposed: what each key had; null for a miss. */
  found: (FoundItem | null)[] | null = null;
  listing: Iterator<[string, Item]> | null = null;
  /** For list and follow: what it asks for. For list: the rest of its page once that was gathered. */
  asked: ListingRequest | null = null;
  page: Part[] | null = null;
  /** For list: how far it has looked in vain. */
  passed: Passed | null = null;
  /** What the request holds: its slot, keys, flags, and the values that it found. */
  heldBytes = 0;
  /** What its writes will find, as far as is known. */
  #expectedBytes = 0;
  /** The length of a long write that is under way (`LongWrites`); 0 for any other request. */
  longBytes = 0;

  readonly #pool: SlotPool;

  constructor(pool: SlotPool) {
    this.#pool = pool;
  }

  /** Counts what the request holds from now on, until its slot is used again. */
  hold(bytes: number): void {
    this.heldBytes += bytes;
    this.owner?.slotHolds(bytes);
    this.#pool.memory.add(bytes);
  }

  /**
   * Makes room for what the write of this slot will find: the value as it is now. So a client that asks for many values
   * at once gets them a few at a time. Nothing is held yet, so this does not count for the port.
   */
  expect(key: string): void {
    const bytes = this.#pool.replica.get(key)?.valueLength ?? 0;
    this.#expectedBytes += bytes;
    this.owner?.slotHolds(bytes);
  }

  /**
   * What the request holds and nobody else does. Of the values that were found, these are the short ones, and those
   * that the store has replaced since.
   */
  ownBytes(): number {
    const { replica } = this.#pool;
    if (this.page !== null) return this.heldBytes - keptBytes(this.page, replica);
    if (this.found === null) return this.heldBytes;
    const keys = this.keys?.again() ?? null;
    let bytes = SLOT_BYTES;
    for (const item of this.found) {
      const key = keys === null ? this.key : keys.next();
      if (item === null) continue;
      const isOwn = typeof item.lastingValue === 'string' || replica.get(key)?.lastingValue !== item.lastingValue;
      if (isOwn) bytes += item.valueLength;
    }
    return bytes;
  }

  /** The connection is gone. The answers that the replica still owes come to this slot, which then is used again. */
  abandon(): void {
    this.owner = null;
    this.found = null;
    this.keys = null;
    this.hold(SLOT_BYTES - this.heldBytes);
  }

  written(code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null): void {
    this.code = code;
    this.text = text;
    this.detail = detail;
    this.cas = item === null ? 0 : item.cas;
    if (this.found !== null) {
      this.found.push(item === null ? null : copyOf(item));
      if (item !== null) {
        this.hold(item.valueLength);
        this.#pool.memory.relieve();
      }
    }
    // After the copy, which says whether there was a fetch before this one. The time of the fetch comes with the reply;
    // that it was one holds for the commands right behind.
    if (item !== null && this.fetches) item.accessedAtSeconds = Math.abs(item.accessedAtSeconds);
    this.#answered();
  }

  writeFailed(failure: Failure): void {
    this.failure = failure;
    this.#answered();
  }

  readable(): void {
    this.#answered();
  }

  readFailed(failure: Failure): void {
    this.failure = failure;
    this.#answered();
  }

  #answered(): void {
    this.awaited--;
    if (this.awaited > 0) return;
    if (this.longBytes > 0) {
      this.#pool.longWrites.ended(this.longBytes, this.failure);
      this.longBytes = 0;
    }
    if (this.#expectedBytes > 0) {
      this.owner?.slotHolds(-this.#expectedBytes);
      this.#expectedBytes = 0;
    }
    if (this.owner === null) this.#pool.give(this);
    else this.owner.slotAnswered(this);
  }
}

/** The item may change with the next command. */
function copyOf({ lastingValue, valueLength, flags, expiresAtMs, cas, tokens, accessedAtSeconds }: Item): FoundItem {
  return { lastingValue, valueLength, flags, expiresAtMs, cas, tokens, accessedAtSeconds };
}

/** Slots that wait to be used again. */
export class SlotPool {
  /** The number of slots that are kept for reuse: as many as a busy turn uses. */
  static readonly KEPT_MAX = 4096;
  readonly replica: Pick<Replica, 'get'>;
  readonly memory: Pick<PortMemory, 'add' | 'relieve'>;
  readonly longWrites: Pick<LongWrites, 'ended'>;
  readonly #free: Slot[] = [];

  constructor(
    replica: Pick<Replica, 'get'>,
    memory: Pick<PortMemory, 'add' | 'relieve'>,
    longWrites: Pick<LongWrites, 'ended'>,
  ) {
    this.replica = replica;
    this.memory = memory;
    this.longWrites = longWrites;
  }

  take(owner: SlotOwner, command: Command, { opcode, opaque, http }: Request): Slot {
    const slot = this.#free.pop() ?? new Slot(this);
    slot.owner = owner;
    slot.command = command;
    slot.opcode = opcode;
    slot.opaque = opaque;
    slot.http = http;
    slot.hold(SLOT_BYTES);
    return slot;
  }

  give(slot: Slot): void {
    this.memory.add(-slot.heldBytes);
    if (this.#free.length >= SlotPool.KEPT_MAX) return;
    slot.owner = null;
    slot.next = null;
    slot.noreply = false;
    slot.awaited = 0;
    slot.confirms = false;
    slot.failure = null;
    slot.text = '';
    slot.detail = null;
    slot.reply = NOTHING;
    slot.key = '';
    slot.keys = null;
    slot.metaFlags = '';
    slot.quiet = false;
    slot.commands = '';
    slot.fetches = false;
    slot.valueBytes = 0;
    slot.keysAnswered = 0;
    slot.found = null;
    slot.listing = null;
    slot.asked = null;
    slot.page = null;
    slot.passed = null;
    slot.heldBytes = 0;
    this.#free.push(slot);
  }
}

/** The slots of one connection in the order of its requests. */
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

  /** What the end of this connection would free. */
  heldBytes(): number {
    let bytes = 0;
    for (let slot = this.head; slot !== null; slot = slot.next) bytes += slot.ownBytes();
    return bytes;
  }

  /** Takes the head out of the row. */
  shift(): void {
    const { head } = this;
    if (head === null) return;
    this.head = head.next;
    head.next = null;
    if (this.head === null) this.tail = null;
    this.length--;
  }
}

/** The context for writing a reply, and the signal to stop in the middle of a long one. */
export interface AnswerContext {
  readonly output: Output;
  readonly replica: Replica;
  readonly counters: Counters;
  /** Told when the client has begun a session over this connection, gone on with one, or ended it. */
  readonly session: { goOn(sessionId: number, way: number): void; end(): void };
  /** Told when a `begin` that had to ask the cluster may be answered. Returns the reply. */
  readonly transaction: { confirm(): Buffer };
  /** Null unless the client has asked to follow items, and may. */
  following: {
    /** The client follows from now on. */
    begin(asked: ListingRequest): void;
    /** The client is to be told when it has all that is in the store now. */
    oweEnd(): void;
  } | null;
  /** This node's Unix time as of when it began to write replies. */
  readonly nowMs: number;
  /** Returns the statistics, or the line that the text protocol has for a reply without any. */
  stats(subject: string): readonly Stat[] | Buffer;
  /** Called for each key that the client has asked for; `item` is null for a miss. */
  fetched(key: string, item: FoundItem | null): void;
  /** Called before a longer piece of work. False: it is done later. */
  mayGoOn(): boolean;
  /** Called after each key of a read. False: the reply goes on later, from where it stopped. */
  mayWriteMore(): boolean;
  /** Called before a value of so many bytes is written. False: it is written later, with the rest of the reply. */
  mayWriteValue(bytes: number): boolean;
}

/** What a read of one key shows; null for a miss. */
export function foundBy({ found, key }: Slot, replica: Replica): FoundItem | null {
  return (found === null ? replica.get(key) : found[0]) ?? null;
}

/** Records when an item was fetched by an operation that was just answered, unless the item was written since. */
export function recordFetch(key: string, found: FoundItem, { replica, nowMs }: AnswerContext): void {
  const isInStore = found.copyValue !== undefined;
  const item = isInStore ? found : replica.get(key);
  // The operation has made the time of its item positive (see `Slot.written`), and a write makes it negative.
  const isFetched = isInStore || (item !== undefined && item.accessedAtSeconds > 0);
  if (item !== undefined && isFetched) item.accessedAtSeconds = Math.trunc(nowMs / 1000);
}

/** Counts a get of one key; `item` is null for a miss. */
export function countGet(key: string, item: FoundItem | null, context: AnswerContext): void {
  const { counters } = context;
  counters.cmd_get++;
  if (item === null) counters.get_misses++;
  else counters.get_hits++;
  context.fetched(key, item);
}

function noFailures(): Record<Failure, number> {
  return { timeout: 0, stopping: 0, overtaken: 0, outOfService: 0, diskFull: 0 };
}

/**
 * What this port has counted since it was opened or since `stats reset`: of this node's own clients only. Names are
 * memcached's if it has one.
 */
export function newCounters() {
  return {
    total_connections: 0,
    rejected_connections: 0,
    cmd_get: 0,
    cmd_set: 0,
    cmd_flush: 0,
    cmd_touch: 0,
    cmd_meta: 0,
    get_hits: 0,
    get_misses: 0,
    delete_hits: 0,
    delete_misses: 0,
    incr_hits: 0,
    incr_misses: 0,
    decr_hits: 0,
    decr_misses: 0,
    cas_hits: 0,
    cas_misses: 0,
    cas_badval: 0,
    touch_hits: 0,
    touch_misses: 0,
    store_too_large: 0,
    store_no_memory: 0,
    auth_cmds: 0,
    auth_errors: 0,
    idle_kicks: 0,
    memory_kicks: 0,
    log_watcher_skipped: 0,
    log_watcher_sent: 0,
    bytes_read: 0,
    bytes_written: 0,
    failed_reads: noFailures(),
    failed_writes: noFailures(),
  };
}

export type Counters = ReturnType<typeof newCounters>;
