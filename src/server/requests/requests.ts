import { KEY_BYTES_MAX } from '../../kv/operations/batch.ts';
import { Op, opTraits, WriteCommand } from '../../kv/operations/operations.ts';
import { KEEP_TTL_NOT_READY, NOTHING } from '../../memcached/replies.ts';
import { Command, type Request } from '../../memcached/request.ts';
import type { Replica } from '../../replica/replica.ts';
import { keepMeta, proposeMeta, proposeMetaRead } from './meta-requests.ts';
import type { Slot } from './slots.ts';

/** The place of a request in the order of its connection. */
export type RequestKind = 'local' | 'read' | 'write' | 'end';

interface RequestTraits {
  readonly kind: RequestKind;
  /** A meta command: its flags are kept as well as its keys. */
  readonly isMeta: boolean;
  /** A listing of the store: it has no keys. */
  readonly isListing: boolean;
  /** The operation of a write on the store; null if it depends on the request's flags, or for other requests. */
  readonly op: Op | null;
}

const local: RequestTraits = { kind: 'local', isMeta: false, isListing: false, op: null };
const read: RequestTraits = { kind: 'read', isMeta: false, isListing: false, op: null };
const listing: RequestTraits = { kind: 'read', isMeta: false, isListing: true, op: null };
const end: RequestTraits = { kind: 'end', isMeta: false, isListing: false, op: null };
const metaRead: RequestTraits = { kind: 'read', isMeta: true, isListing: false, op: null };
const metaWrite: RequestTraits = { kind: 'write', isMeta: true, isListing: false, op: null };
const write = (op: Op): RequestTraits => ({ kind: 'write', isMeta: false, isListing: false, op });

/** One row per command of the protocol. */
const TRAITS: Readonly<Record<Command, RequestTraits>> = {
  [Command.reply]: local,
  [Command.set]: write(Op.set),
  [Command.add]: write(Op.add),
  [Command.replace]: write(Op.replace),
  [Command.append]: write(Op.append),
  [Command.prepend]: write(Op.prepend),
  [Command.cas]: write(Op.cas),
  [Command.delete]: write(Op.delete),
  [Command.incr]: write(Op.incr),
  [Command.decr]: write(Op.decr),
  [Command.touch]: write(Op.touch),
  [Command.gat]: write(Op.getAndTouch),
  [Command.gats]: write(Op.getAndTouch),
  [Command.flushAll]: write(Op.flushAll),
  [Command.get]: read,
  [Command.gets]: read,
  // A `set` that fails must not leave the old value behind.
  [Command.setTooLarge]: write(Op.delete),
  [Command.stats]: local,
  [Command.listKeys]: listing,
  [Command.quit]: end,
  [Command.hangUp]: end,
  [Command.metaGet]: metaRead,
  [Command.metaTouch]: metaWrite,
  [Command.metaSet]: metaWrite,
  [Command.metaDelete]: metaWrite,
  [Command.metaArithmetic]: metaWrite,
  [Command.metaDebug]: metaRead,
  [Command.metaSetTooLarge]: metaWrite,
  [Command.watch]: local,
  [Command.lastReply]: local,
  [Command.listMetaGets]: listing,
  [Command.listSizes]: listing,
  [Command.session]: { ...local, kind: 'write' },
  [Command.list]: listing,
  [Command.begin]: { ...local, kind: 'write' },
  [Command.commit]: write(Op.transaction),
  [Command.abort]: local,
  [Command.check]: write(Op.check),
  [Command.follow]: listing,
  [Command.current]: listing,
  [Command.transact]: write(Op.transaction),
};

export function kindOf(command: Command): RequestKind {
  return TRAITS[command].kind;
}

/** What it takes to propose a write. */
export type Proposer = Pick<Replica, 'propose'>;

/** Reports the cluster level, which decides the operation of some writes. */
type LevelSource = Pick<Replica, 'mayPropose' | 'status'>;

/** Filled again for every request, so that a request costs no object. */
const command = new WriteCommand();

/** Proposes the write that the parser holds, of which `input` has the bytes. */
export function propose(slot: Slot, parser: Request, input: Buffer, replica: Proposer, cluster: LevelSource): void {
  if (needsUpgrade(parser, cluster)) {
    slot.command = Command.reply;
    slot.reply = parser.noreply ? NOTHING : KEEP_TTL_NOT_READY;
    return;
  }
  if (slot.command === Command.gat || slot.command === Command.gats) {
    copyArguments(slot, parser, input);
    proposeFetches(slot, Op.getAndTouch, parser.exptimeSeconds, replica);
    return;
  }
  const write = writeOf(parser, input, cluster);
  if (write === null) {
    proposeMeta(slot, parser, input, replica);
    return;
  }
  if (slot.command === Command.transact) slot.commands = parser.subject;
  slot.awaited = 1;
  replica.propose(write, slot);
}

/**
 * Returns the operation of the write that the parser holds, until the next call; null if it is a meta command or no
 * write.
 */
export function writeOf(parser: Request, input: Buffer, cluster: LevelSource): WriteCommand | null {
  const op = opOf(parser, cluster);
  if (op === null) return null;
  const { hasKey, stores, hasExptime } = opTraits(op);
  command.begin(op, input, hasKey ? parser.keyStart : 0, hasKey ? parser.keyEnd : 0);
  if (stores) command.store(parser.flags, parser.exptimeSeconds, parser.valueStart, parser.valueEnd);
  // Its value is its commands. The other fields are those of an earlier request, and no entry of the log may have them.
  else if (op === Op.transaction) command.store(0, 0, parser.valueStart, parser.valueEnd);
  else if (hasExptime) command.exptimeSeconds = parser.exptimeSeconds;
  return command.arg(parser.argHigh, parser.argLow);
}

/** Whether the cluster has `put` and its variants. `mayPropose` is cheaper, but also false while disks are full. */
function hasPut(cluster: LevelSource): boolean {
  return cluster.mayPropose(Op.put) || cluster.status().level >= opTraits(Op.put).level;
}

/** Whether the request needs `put` or one of its variants. A `set` over HTTP always does. */
function asksToKeep({ command, keep, http }: Request): boolean {
  if (command === Command.set) return keep !== 'nothing' || http !== null;
  return command === Command.cas && (keep === 'ttl' || keep === 'ttlOrFail');
}

/** Whether the request needs a cluster level that this node has not applied. */
export function lacksLevel(parser: Request, cluster: LevelSource): boolean {
  return asksToKeep(parser) && !hasPut(cluster);
}

/** Whether the write must be rejected because it lacks its level and forbids the fallback of `opOf`. */
export function needsUpgrade(parser: Request, cluster: LevelSource): boolean {
  return parser.keep === 'ttlOrFail' && lacksLevel(parser, cluster);
}

/** Until the cluster has `put`, a write that asks to keep something falls back to memcached's operation. */
function opOf(parser: Request, cluster: LevelSource): Op | null {
  const { command, keep } = parser;
  if (!asksToKeep(parser) || !hasPut(cluster)) return TRAITS[command].op;
  if (command === Command.cas) return Op.casKeepTtl;
  return keep === 'ttl' || keep === 'ttlOrFail' ? Op.putKeepTtl : Op.put;
}

const keyBytes = Buffer.alloc(KEY_BYTES_MAX);

/** Proposes one operation for each key that `slot` has, and has the slot collect what they find. */
function proposeFetches(slot: Slot, op: Op, exptimeSeconds: number, replica: Proposer): void {
  const keys = slot.keys?.again() ?? null;
  slot.found = [];
  slot.fetches = true;
  do {
    const key = keys === null ? slot.key : keys.next();
    slot.expect(key);
    slot.awaited++;
    // For a short text, a loop is faster than a call into native code.
    for (let i = 0; i < key.length; i++) keyBytes[i] = key.charCodeAt(i);
    command.begin(op, keyBytes, 0, key.length);
    command.exptimeSeconds = exptimeSeconds;
    replica.propose(command, slot);
  } while (keys !== null && !keys.isAtEnd);
}

/** A read of more keys is executed before the writes behind it: about a hundred of usual length. */
const PROPOSED_KEYS_BYTES_MAX = 4096;

/**
 * Proposes a read that waits for its execution, so that a write behind it need not wait: both take effect in the order
 * of the log. False if it has to be executed first.
 */
export function proposeRead(slot: Slot, replica: Proposer): boolean {
  if (slot.command === Command.metaGet) {
    if (slot.found === null) proposeMetaRead(slot, replica);
    return true;
  }
  const isGet = slot.command === Command.get || slot.command === Command.gets;
  if (!isGet || (slot.keys !== null && slot.keys.bytes.length > PROPOSED_KEYS_BYTES_MAX)) return false;
  proposeFetches(slot, Op.get, 0, replica);
  return true;
}

/** Keeps the arguments of a read beyond the life of its bytes. */
export function copyArguments(slot: Slot, parser: Request, input: Buffer): void {
  const { isMeta, isListing } = TRAITS[slot.command];
  if (isMeta) {
    keepMeta(slot, parser, input);
    return;
  }
  if (isListing) {
    slot.text = parser.subject;
    slot.asked = parser.listing;
    return;
  }
  if (!parser.hasMoreKeys) {
    slot.key = input.toString('latin1', parser.keyStart, parser.keyEnd);
    return;
  }
  slot.keys = parser.keyList(input);
  // The keys may keep a buffer of up to twice their length.
  slot.hold(2 * slot.keys.bytes.length);
}
