import type { StoredItem } from '../../kv/items/stored-item.ts';
import { CommandReader } from '../../kv/operations/command-reader.ts';
import { casFromHalves } from '../../kv/operations/meta.ts';
import { type Cas, Op, opTraits, type ResultCode, type WriteCommand } from '../../kv/operations/operations.ts';
import type { Replica } from '../../replica/replica.ts';
import { type Command, commandSpecOf } from '../../requests/commands.ts';
import type { MetaFlags } from '../../requests/meta-flags.ts';
import type { Request } from '../../requests/request.ts';

/**
 * A write whose condition is false is a conflict, whatever its size, so a quota must not reject it. It cannot be
 * proposed as it is either: another connection's `delete` could make an `add` succeed. It therefore goes through the
 * log as a `cas` that matches no item, which keeps its place and its sequence number in a session.
 */

type Proposer = Pick<Replica, 'propose'>;

/** The cluster never generates this CAS value. */
const NO_CAS = 0;
/** Where an encoded command has its CAS value; see `CommandReader`. */
const CAS_OFFSET = 20;

const command = new CommandReader();

/** Whether the condition of a single write is false in `view`. */
export function hasFalseCondition(op: Op, request: Request, key: Buffer, view: Replica['view']): boolean {
  const item = liveItem(view, key, request.keyStart, request.keyEnd);
  if (opTraits(op).condition !== 'byMetaFlags')
    return isFalse(op, casFromHalves(request.argHigh, request.argLow), item);
  const { meta } = request;
  if (meta.mode === 'A' || meta.mode === 'P' || meta.has('I')) return false;
  if (meta.mode !== 'E' && meta.has('C')) return isFalse(Op.cas, casFromHalves(meta.cas.high, meta.cas.low), item);
  return meta.mode === 'E' ? isFalse(Op.add, NO_CAS, item) : meta.mode === 'R' && item === undefined;
}

/** Replaces a write by a `cas` that matches no item. */
export function toFailingWrite(write: WriteCommand): WriteCommand {
  return write.begin(Op.cas, write.source, write.keyStart, write.keyEnd);
}

export function failingProposer(proposer: Proposer): Proposer {
  return { propose: (write, completion) => proposer.propose(toFailingWrite(write), completion) };
}

/** Turns the result of such a `cas` into that of the command that it replaced, also when a session resends it. */
export function resultOfReplaced(code: ResultCode, command: Command | undefined, meta?: MetaFlags): ResultCode {
  if ((code !== 'exists' && code !== 'notFound') || command === undefined) return code;
  const { op } = commandSpecOf(command);
  const condition = op === null ? 'none' : opTraits(op).condition;
  const isMetaWithoutCas = condition === 'byMetaFlags' && (meta?.mode === 'E' || !meta?.has('C'));
  return condition === 'missing' || condition === 'exists' || isMetaWithoutCas ? 'notStored' : code;
}

/**
 * Rewrites the first command whose condition is false in `view`, so that it stays false. Returns whether there is one.
 */
export function pinFailedCondition(transaction: Buffer, view: Replica['view']): boolean {
  for (let start = 0; start < transaction.length; ) {
    const end = command.read(transaction, start);
    const item = liveItem(view, transaction, command.keyStart, command.valueStart);
    if (isFalse(command.op, command.cas(), item)) {
      transaction[start] = Op.cas;
      transaction.fill(NO_CAS, start + CAS_OFFSET, command.keyStart);
      return true;
    }
    start = end;
  }
  return false;
}

function liveItem({ store, timeMs }: Replica['view'], bytes: Buffer, start: number, end: number) {
  const item = store.find(bytes, start, end);
  return item !== undefined && item.expiresAtMs > timeMs ? item : undefined;
}

function isFalse(op: Op, cas: Cas, item: StoredItem | undefined): boolean {
  // A client can give an item any CAS value, with the meta flag `E`.
  if (item?.cas === NO_CAS) return false;
  switch (opTraits(op).condition) {
    case 'missing':
      return item !== undefined;
    case 'exists':
      return item === undefined;
    case 'cas':
      return item?.cas !== cas;
    case 'casOrMissing':
      return (item?.cas ?? NO_CAS) !== cas;
    case 'byMetaFlags':
    case 'none':
      return false;
  }
}
