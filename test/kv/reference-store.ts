import { createHash } from 'node:crypto';
import { Op, type ResultCode } from '../../src/kv/operations/operations.ts';
import { applyCommand, numberIn, type WriteCommand } from '../support/reference-model.ts';
import type { Command, Item, Result } from './harness.ts';

const CODES: Readonly<Record<string, ResultCode>> = {
  STORED: 'stored',
  NOT_STORED: 'notStored',
  EXISTS: 'exists',
  NOT_FOUND: 'notFound',
  DELETED: 'deleted',
  TOUCHED: 'touched',
  'CLIENT_ERROR cannot increment or decrement non-numeric value': 'nonNumeric',
};
/** These reply like memcached's commands, and differ only in what they preserve or create. */
const CLASSIC_EQUIVALENTS: Readonly<Partial<Record<Op, Op>>> = {
  [Op.put]: Op.set,
  [Op.putKeepTtl]: Op.set,
  [Op.casKeepTtl]: Op.cas,
  [Op.sumUp]: Op.incr,
  [Op.sumDown]: Op.decr,
};
/** Duplicated rather than imported, so that the model cannot share a bug with the code that it checks. */
const ITEM_OVERHEAD = 59;
const STORE_OVERHEAD = 200;

/**
 * The reference model of an entire store, for the state machine's property tests. ../support/reference-model.ts defines
 * what a command does to one value; this class adds multiple keys, time, flags, limits and expiry.
 */
export class ReferenceStore {
  items = new Map<string, Item>();
  timeMs = 0;
  flushAtMs = Number.POSITIVE_INFINITY;
  lastCas = 0;
  totalItems = 0;

  apply(timeMs: number, commands: readonly Command[], itemBytesMax: number, storeBytesMax: number): Result[] {
    this.timeMs = Math.max(this.timeMs, timeMs);
    if (this.flushAtMs <= this.timeMs) {
      this.items.clear();
      this.flushAtMs = Number.POSITIVE_INFINITY;
    }
    this.#sweep();
    return commands.map((command) => {
      const before = this.items.get(command.key ?? '');
      const outcome = this.#run(command, itemBytesMax, storeBytesMax);
      this.#sweep();
      const [code, text = ''] = outcome.split(' ') as [ResultCode, string?];
      if (code === 'stored' || code === 'number') {
        return { code, item: this.items.get(command.key ?? '') ?? null, text };
      }
      if (code !== 'value' || before === undefined) return { code, item: null, text };
      if (command.op === Op.get) return { code, item: before, text };
      // An item that is touched with a past time is returned unchanged, and then removed.
      const touchedMs = this.#expiry(command);
      const expiresAtMs = touchedMs > this.timeMs ? touchedMs : before.expiresAtMs;
      return { code, item: { ...before, expiresAtMs }, text };
    });
  }

  /** Executes all of the commands or none. Each is tried separately on a copy of the original state. */
  transact(commands: readonly Command[], itemBytesMax: number, storeBytesMax: number): Result {
    const after = this.#copy();
    after.lastCas = this.lastCas + 1;
    const answers = [];
    const written = new Set<string>();
    let lastGrowingPosition = 0;
    let outOfBounds: Result | null = null;
    for (const [i, command] of commands.entries()) {
      const { op, key = '' } = command;
      const refuse = (code: string): Result => ({ code: 'notCommitted', item: null, text: `${i + 1} ${code}` });
      const trial = this.#copy();
      const old = trial.items.get(key);
      if (op === Op.check || op === Op.guard) {
        if (!isMet(command, old)) return refuse(old ? 'exists' : 'notFound');
        answers.push('ok');
        continue;
      }
      if (written.has(key)) return refuse('writtenTwice');
      written.add(key);
      const answer = trial.#run(command, itemBytesMax, Number.POSITIVE_INFINITY);
      if (answer === 'outOfBounds') {
        // Any other failure wins, even that of a later command.
        outOfBounds ??= refuse(answer);
        continue;
      }
      if (!/^(stored|deleted|touched|number \d+)$/.test(answer) && op !== Op.delete) return refuse(answer);
      trial.#sweep();
      answers.push(answer.replace('number ', ''));
      const item = trial.items.get(key);
      if (item === undefined) after.items.delete(key);
      else after.items.set(key, op === Op.touch ? item : { ...item, cas: after.lastCas });
      after.totalItems += trial.totalItems - this.totalItems;
      if (trial.bytes > this.bytes) lastGrowingPosition = i + 1;
    }
    if (outOfBounds !== null) return outOfBounds;
    if (after.bytes > this.bytes && after.bytes > storeBytesMax)
      return { code: 'notCommitted', item: null, text: `${lastGrowingPosition} outOfMemory` };
    Object.assign(this, { items: after.items, lastCas: after.lastCas, totalItems: after.totalItems });
    return { code: 'committed', item: null, text: [after.lastCas, ...answers].join(' ') };
  }

  #copy(): ReferenceStore {
    const copy = new ReferenceStore();
    copy.items = new Map(this.items);
    return Object.assign(copy, { timeMs: this.timeMs, lastCas: this.lastCas, totalItems: this.totalItems });
  }

  get bytes(): number {
    return [...this.items].reduce((sum, [key, { value }]) => sum + key.length + value.length + STORE_OVERHEAD, 0);
  }

  get nextEventMs(): number {
    return Math.min(this.flushAtMs, ...[...this.items.values()].map(({ expiresAtMs }) => expiresAtMs));
  }

  #sweep(): void {
    this.items = new Map([...this.items].filter(([, item]) => item.expiresAtMs > this.timeMs));
  }

  #expiry({ exptime = 0 }: Command): number {
    if (exptime === 0) return Number.POSITIVE_INFINITY;
    if (exptime < 0) return 0;
    return exptime <= 30 * 24 * 3600 ? this.timeMs + exptime * 1000 : exptime * 1000;
  }

  #run(command: Command, itemBytesMax: number, storeBytesMax: number): string {
    const { key = '', value = '', flags = 0, arg = 0n } = command;
    if (command.op === Op.boundedSum) {
      const sum = { ...command, op: flags === 0 ? Op.sumUp : Op.sumDown };
      const isStopped = crossesBound(sum, this.items.get(key)?.value ?? '0');
      return isStopped ? 'outOfBounds' : this.#run(sum, itemBytesMax, storeBytesMax);
    }
    const op = CLASSIC_EQUIVALENTS[command.op] ?? command.op;
    const old = this.items.get(key);
    const keepsTtl = command.op === Op.putKeepTtl || command.op === Op.casKeepTtl;
    const expiresAtMs = keepsTtl && old !== undefined ? old.expiresAtMs : this.#expiry(command);
    if (op === Op.flushAll) {
      const atMs = arg === 0n ? 0 : this.#expiry({ op, exptime: Number(arg) });
      if (atMs <= this.timeMs) this.items.clear();
      this.flushAtMs = atMs <= this.timeMs ? Number.POSITIVE_INFINITY : atMs;
      return 'ok';
    }
    if (op === Op.get) return old === undefined ? 'notFound' : 'value';
    // A command whose own value is too large is rejected regardless of the item; a `set` then also removes the item.
    const tooLarge = (length: number) => key.length + length + ITEM_OVERHEAD > itemBytesMax;
    if (op <= Op.cas && op !== Op.set && tooLarge(value.length)) return 'tooLarge';
    const unique = old === undefined ? null : Number(old.cas);
    const initial = command.op === Op.sumUp || command.op === Op.sumDown ? '0' : null;
    const { reply, after } = applyCommand(old?.value ?? initial, unique, writeCommandOf(op, value, arg));
    const code = CODES[reply] ?? `number ${reply}`;
    if (after === null) this.items.delete(key);
    if (old !== undefined && (op === Op.touch || op === Op.getAndTouch)) {
      this.items.set(key, { ...old, expiresAtMs: this.#expiry(command) });
      return op === Op.touch ? code : 'value';
    }
    if (typeof after !== 'string') return code;

    const changes = old !== undefined && [Op.append, Op.prepend, Op.incr, Op.decr].some((one) => one === op);
    const item = changes
      ? { ...old, value: after }
      : { value: after, flags: initial === null ? flags : 0, expiresAtMs };
    const refusal = tooLarge(after.length)
      ? 'tooLarge'
      : this.#lacksCapacity(key, item, storeBytesMax)
        ? 'outOfMemory'
        : null;
    if (refusal !== null) {
      if (command.op === Op.set) this.items.delete(key);
      return refusal;
    }
    this.items.set(key, { ...item, cas: ++this.lastCas });
    if (old === undefined || (op !== Op.incr && op !== Op.decr)) this.totalItems++;
    return code;
  }

  #lacksCapacity(key: string, item: Omit<Item, 'cas'>, storeBytesMax: number): boolean {
    if (item.expiresAtMs <= this.timeMs) return false;
    const trial = new ReferenceStore();
    trial.items = new Map(this.items).set(key, { ...item, cas: 0 });
    return trial.bytes > this.bytes && trial.bytes > storeBytesMax;
  }
}

/** The guard that `item` satisfies. */
export function guardOf(key: string, item: Pick<Item, 'value' | 'flags'> | undefined): Command {
  const value = item === undefined ? '' : createHash('sha256').update(item.value, 'latin1').digest('hex');
  return { op: Op.guard, key, value, arg: BigInt(item?.flags ?? 0) };
}

/**
 * Whether a sum, whose value is its bound, would move the counter beyond that bound. As from cluster level 12, a count
 * of 2^63 or more is a debt, and no increase may reach that.
 */
function crossesBound({ op, value = '', arg = 0n }: Command, counter: string): boolean {
  const count = numberIn(counter);
  if (count === null || arg === 0n) return false;
  const balance = BigInt.asIntN(64, count);
  if (op === Op.sumDown) return balance - arg < BigInt(value);
  return balance + arg > BigInt(value) || balance + arg >= 2n ** 63n;
}

function isMet({ op, key = '', value = '', arg = 0n }: Command, item: Item | undefined): boolean {
  if (op === Op.check) return arg === BigInt(item?.cas ?? 0);
  return value === guardOf(key, item).value && (item === undefined || arg === BigInt(item.flags));
}

function writeCommandOf(op: Op, value: string, arg: bigint): WriteCommand {
  switch (op) {
    case Op.set:
      return { kind: 'set', value };
    case Op.add:
      return { kind: 'add', value };
    case Op.replace:
      return { kind: 'replace', value };
    case Op.append:
      return { kind: 'append', value };
    case Op.prepend:
      return { kind: 'prepend', value };
    case Op.cas:
      // This store's CAS values are far below 2^53, so none can equal a number that is rounded here.
      return { kind: 'cas', value, unique: Number(arg) };
    case Op.delete:
      return { kind: 'delete' };
    case Op.incr:
      return { kind: 'incr', delta: arg };
    case Op.decr:
      return { kind: 'decr', delta: arg };
    case Op.touch:
    case Op.getAndTouch:
      return { kind: 'touch' };
    default:
      throw new RangeError(`operation ${op} is not a classic command`);
  }
}
