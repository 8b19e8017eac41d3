import type { StoredItem } from '../../kv/items/stored-item.ts';
import { CommandReader } from '../../kv/operations/command-reader.ts';
import { casFromHalves } from '../../kv/operations/meta.ts';
import { type Cas, Op, type ResultCode } from '../../kv/operations/operations.ts';
import type { Replica } from '../../replica/replica.ts';
import type { Request } from '../../requests/request.ts';

/**
 * A write whose condition is false is a conflict, whatever its size, so a quota must not reject it. It cannot be
 * proposed as it is either: another connection's `delete` could make an `add` succeed. It therefore goes through the log
 * as a `cas` that matches no item, which keeps its place and its sequence number in a session.
 */

type Proposer = Pick<Replica, 'propose'>;

/** The cluster never generates this CAS value. */
const NO_CAS = 0;
/** Where an encoded command has its CAS value; see `CommandReader`. */
const CAS_OFFSET = 20;

const command = new CommandReader();

/** Returns the result of a single write if its condition is false in `view`, and otherwise null. */
export function failedConditionOf(op: Op, request: Request, key: Buffer, view: Replica['view']): ResultCode | null {
  const item = liveItem(view, key, request.keyStart, request.keyEnd);
  if (op !== Op.metaSet) return failureOf(op, casFromHalves(request.argHigh, request.argLow), item);
  const { meta } = request;
  if (meta.mode === 'E') return failureOf(Op.add, NO_CAS, item);
  const isCas = meta.has('C') && !meta.has('I') && meta.mode !== 'A' && meta.mode !== 'P';
  return isCas ? failureOf(Op.cas, casFromHalves(meta.cas.high, meta.cas.low), item) : null;
}

/** Returns a proposer for a single write that stores nothing, and reports `failure`. */
export function failingProposer(proposer: Proposer, failure: ResultCode): Proposer {
  return {
    propose(write, completion) {
      proposer.propose(write.begin(Op.cas, write.source, write.keyStart, write.keyEnd), {
        author: completion.author ?? null,
        onWriteResult: (code) =>
          completion.onWriteResult(code === 'exists' || code === 'notFound' ? failure : code, null, '', null),
        onWriteFailed: (reason) => completion.onWriteFailed(reason),
      });
    },
  };
}

/** Rewrites the first command whose condition is false in `view`, so that it stays false. Returns whether there is one. */
export function pinFailedCondition(transaction: Buffer, view: Replica['view']): boolean {
  for (let start = 0; start < transaction.length; ) {
    const end = command.read(transaction, start);
    const item = liveItem(view, transaction, command.keyStart, command.valueStart);
    if (failureOf(command.op, command.cas(), item) !== null) {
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

function failureOf(op: Op, cas: Cas, item: StoredItem | undefined): ResultCode | null {
  // A client can give an item any CAS value, with the meta flag `E`.
  if (item?.cas === NO_CAS) return null;
  if (op === Op.add) return item === undefined ? null : 'notStored';
  if (op === Op.replace) return item === undefined ? 'notStored' : null;
  if (op !== Op.cas && op !== Op.casKeepTtl && op !== Op.check) return null;
  if (item !== undefined) return item.cas === cas ? null : 'exists';
  return op === Op.check && cas === NO_CAS ? null : 'notFound';
}
