/** Consecutive `update` and `get` calls on one key, which share one write but have the outcomes of separate calls. */
import { RaftkvError, reasonOf } from '../base/errors.ts';
import type { Item, UpdateOptions } from './api.ts';
import { markApplicationError } from './calls.ts';
import { buildReplacementWrite, type Write } from './items.ts';
import type { SendOptions } from './nodes/call.ts';
import { notDoneError } from './nodes/outcomes.ts';
import type { QueuedCall, Request, Update } from './queued-call.ts';

/** What a call has done. It holds only if the write of its batch succeeds. */
interface Member {
  readonly call: QueuedCall;
  /** False for a read, and for an update that fails without being sent. */
  readonly hasWritten: boolean;
  readonly isRefused?: true;
  readonly deliver: () => void;
}

export type Refusal = NonNullable<Update['refusal']>;

/** Fits the lowest `limits.itemBytesMax` with any key. The client does not know the actual limit. */
const ALWAYS_VALID_BYTES = 512;
/** A much longer TTL may end after the last time that the protocol can express. */
const ALWAYS_VALID_TTL_SECONDS = 366 * 24 * 3600;

export class UpdateBatch {
  readonly key: string;
  /** The item before the batch, as it was read or predicted. */
  readonly item: Item | null;
  /** Null deletes the item, and undefined leaves it as it is. */
  write: Write | null | undefined;
  readonly #members: Member[] = [];

  constructor(key: string, item: Item | null) {
    this.key = key;
    this.item = item;
  }

  /** Reports the attempts of the shared write to the updates that are traced. */
  get sendOptions(): SendOptions | undefined {
    if (!this.#members.some(({ call }) => call.scope)) return undefined;
    return {
      onAttempt: (count, _, node) => {
        for (const { call } of this.#members) call.scope?.onAttempt(count, false, node);
      },
    };
  }

  get #value(): Buffer | null {
    const current = this.write === undefined ? this.item : this.write;
    return current && Buffer.from(current.value);
  }

  /** Runs the function on its predecessor's value. Returns false if one write cannot stand for both. */
  addUpdate(call: QueuedCall, { change, options, refusal }: Update): boolean {
    try {
      const current = this.#value;
      const { result, value } = change(current);
      const next = value && this.#buildWrite(value, options);
      if (next && refusal && isRefusedLikewise(next, current, refusal)) {
        // Like the error of a function, this counts only once the value that the function saw is confirmed.
        this.#members.push({ call, hasWritten: false, isRefused: true, deliver: () => call.fail(refusal.error) });
        return true;
      }
      if (this.write && !canSupersede(next, this.write)) return false;
      this.write = next;
      this.#members.push({ call, hasWritten: true, deliver: result });
    } catch (error) {
      markApplicationError(error);
      this.#members.push({ call, hasWritten: false, deliver: () => call.fail(error) });
    }
    return true;
  }

  /** Returns false unless the request reads only the value. Any other needs the write to have taken place. */
  addRead(call: QueuedCall, { bytes, effect, resolve }: Request): boolean {
    if (effect !== 'read' || bytes.toString() !== `get ${this.key}\r\n`) return false;
    const value = this.#value;
    const values = new Map(value === null ? [] : [[this.key, value]]);
    this.#members.push({ call, hasWritten: false, deliver: () => resolve({ line: 'END', values }) });
    return true;
  }

  onCommitted(): void {
    for (const { call, deliver } of this.#members) call.settle(deliver);
  }

  onConflict(): void {
    for (const { call } of this.#members) if (call.work.kind === 'update') call.recordConflict();
  }

  /** @param backlog the calls on this key that were made before the round began */
  onFailed(error: unknown, isGuarded: boolean, backlog: Iterable<QueuedCall>): void {
    if (isRefusal(error)) {
      this.#onRefused(error, isGuarded, backlog);
      return;
    }
    const reason = reasonOf(error);
    const lastWriter = this.#members.findLastIndex(({ hasWritten }) => hasWritten);
    for (const [index, { call, hasWritten }] of this.#members.entries()) {
      // The call may have seen a value that was never stored, but cannot run again after later calls. A read may,
      // unless its connection was working.
      const isOvertaken =
        call.work.kind === 'update' ? isGuarded || index < lastWriter : isGuarded && reason === 'BACKLOG';
      if (hasWritten) call.fail(error);
      else if (isOvertaken) call.fail(notDoneError('the value that the call has read could not be confirmed', reason));
    }
  }

  /** A refusal is final only for an unshared, unguarded write, whose value cannot come from a wrong prediction. */
  #onRefused(error: RaftkvError, isGuarded: boolean, backlog: Iterable<QueuedCall>): void {
    const { write } = this;
    const isShared = this.#members.filter(({ hasWritten }) => hasWritten).length > 1;
    const isFinal = !isShared && !isGuarded;
    // These limits refuse a size, wherever the value came from.
    const isAboutSize = error.code === 'QUOTA_EXCEEDED' || error.reason === 'TOO_LARGE';
    const refusal = write && (isFinal || isAboutSize) ? { write, error } : undefined;
    if (!isGuarded) this.#settleUntilFirstWrite();
    for (const { call, hasWritten } of this.#members) {
      const { work } = call;
      if (work.kind !== 'update') continue;
      work.mayShareWrite = false;
      if (isFinal && hasWritten) call.fail(error);
      // A shared refusal normally settles the update in the next round, so it gets one more guarded attempt.
      else if (isGuarded && !isShared) work.guardsLeft = refusal ? work.guardsLeft - 1 : 0;
    }
    if (refusal) this.#shareRefusal(backlog, refusal, isFinal);
  }

  /**
   * These calls have seen the item that was read, so a later write cannot change their outcomes. If they ran again, new
   * updates could join them and be refused in every round.
   */
  #settleUntilFirstWrite(): void {
    for (const { call, hasWritten, deliver } of this.#members) {
      if (hasWritten) return;
      call.settle(deliver);
    }
  }

  /**
   * Spares the waiting updates from sending what has just been refused. At a full quota, each would otherwise take a
   * round to fail, and the calls between them would time out.
   */
  #shareRefusal(backlog: Iterable<QueuedCall>, refusal: Refusal, isFinal: boolean): void {
    // Until another write can succeed, the item is the one that was read, and needs no guard to confirm it.
    let isUnchanged = isFinal;
    for (const call of backlog) {
      const { work } = call;
      if (work.kind === 'placeholder' || (work.kind === 'request' && work.effect === 'once')) {
        // A transaction may free space on its other keys.
        if (call.keys.length > 1) return;
        isUnchanged &&= refusesAnySize(refusal.error);
      }
      if (work.kind !== 'update') continue;
      work.refusal = refusal;
      isUnchanged &&= call.isRunning;
      if (!isUnchanged) continue;
      const batch = new UpdateBatch(this.key, this.item);
      batch.addUpdate(call, work);
      if (batch.#members[0]?.isRefused) call.fail(refusal.error);
      else isUnchanged = batch.write === undefined;
    }
  }

  #buildWrite(value: Uint8Array, options: UpdateOptions): Write {
    const earlier = this.write;
    if (!earlier) return buildReplacementWrite(earlier === null ? null : this.item, value, options);
    const { flags = earlier.flags, ttlSeconds } = options;
    return ttlSeconds === undefined ? { ...earlier, value, flags } : { value, flags, ttlSeconds, keepTtl: 'no' };
  }
}

function isRefusal(error: unknown): error is RaftkvError {
  if (!(error instanceof RaftkvError)) return false;
  if (error.code === 'NOT_DONE') return error.reason === 'DISK_FULL';
  return ['REQUEST_REFUSED', 'QUOTA_EXCEEDED', 'ACCESS_REFUSED'].includes(error.code);
}

/** Whether a node that accepts `next` would have accepted `earlier`, which is then acknowledged without being sent. */
function canSupersede(next: Write | null, earlier: Write): boolean {
  return (
    next !== null &&
    earlier.value.length <= Math.max(next.value.length, ALWAYS_VALID_BYTES) &&
    earlier.ttlSeconds <= Math.max(next.ttlSeconds, ALWAYS_VALID_TTL_SECONDS)
  );
}

function refusesAnySize({ code, reason }: RaftkvError): boolean {
  return code === 'ACCESS_REFUSED' || reason === 'DISK_FULL';
}

/** Whether the node would have refused `next` too. Quotas exempt a counter, and a write that does not grow its item. */
export function isRefusedLikewise(next: Write, current: Buffer | null, { write: refused, error }: Refusal): boolean {
  if (refusesAnySize(error)) return true;
  if (refused.ttlSeconds > ALWAYS_VALID_TTL_SECONDS) return false;
  if (next.value.length < refused.value.length || next.value.length <= (current?.length ?? -1)) return false;
  const isCounter = ({ keepTtl, value }: Write) =>
    keepTtl !== 'no' && /^\d{1,20} *$/.test(Buffer.from(value).toString());
  return isCounter(refused) || !isCounter(next);
}
