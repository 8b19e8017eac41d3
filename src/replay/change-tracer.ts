import { CommandReader } from '../kv/operations/command-reader.ts';
import { MetaBlock, MetaFlag } from '../kv/operations/meta.ts';
import {
  type AppliedOp,
  exptimeToExpiryMs,
  type Item,
  Op,
  type ResultCode,
  type ResultSink,
} from '../kv/operations/operations.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { Entry } from '../raft/state/types.ts';
import { applyEntry } from '../replica/applying/apply-entry.ts';
import { timeOf } from './replay.ts';

/**
 * Finds out what each command changes, by comparing its items before and after the real state machine executes it. It
 * therefore also sees side effects such as a rejected `set` deleting the old value.
 */

/** The parts of an item that count for a change. Keys and values are latin1 strings, one character per byte. */
export type ItemState = Pick<Item, 'value' | 'flags' | 'expiresAtMs'>;

/** A difference in one item's existence, value, flags or expiration time. */
export interface ItemChange {
  readonly key: string;
  /** The name of the command in the memcached protocol. */
  readonly operation: string;
  /** Null if the item did not exist or had expired. */
  readonly before: ItemState | null;
  readonly after: ItemState | null;
}

/** The effect of one command or transaction. */
export interface Change {
  /**
   * `INDEX.POSITION`: the log entry of the command, and its position in that entry. A delayed flush whose command is
   * older than the history has the id `INDEX.flush`, after the entry at which it fired.
   */
  readonly id: string;
  /** The log entry at which the change took effect. */
  readonly index: number;
  /** The cluster time at which the change took effect, rounded up to whole milliseconds. */
  readonly timeMs: number;
  /** Null if the log does not record an author. */
  readonly user: string | null;
  /** The id of the client session that sent the command. Null if it had none, and for a delayed flush. */
  readonly session: number | null;
  readonly kind: 'command' | 'transaction' | 'flush';
  /** Valid only during the listener's call, because a flush reads its items from the store. Empty for some flushes. */
  readonly items: Iterable<ItemChange>;
  /** Successful writes that changed nothing, such as storing an identical item or deleting a missing one. */
  readonly redundantWrites: readonly ItemChange[];
  /** The commands of a transaction, including its checks. Empty for the other kinds. */
  readonly commands: readonly { readonly op: AppliedOp; readonly key: string }[];
}

type Origin = Pick<Change, 'user' | 'session'>;

/** A command that is being executed. */
interface Running extends Pick<Change, 'kind' | 'commands'> {
  readonly origin: Origin;
  /** The earlier state of the items that it may change. */
  readonly items: readonly Omit<ItemChange, 'after'>[];
  /** The results which mean that the items are now as the client wants them. */
  readonly successCodes: readonly ResultCode[];
}

const WRITE_SUCCESS: readonly ResultCode[] = ['stored', 'touched', 'number', 'value', 'committed'];
const DELETE_SUCCESS: readonly ResultCode[] = ['deleted', 'notFound'];

const ID = /^([1-9]\d{0,14})\.(?:0|[1-9]\d{0,9}|flush)$/;

/** Returns the log index in a change id, or null if the text is not a change id. */
export function indexOfChange(id: string): number | null {
  const [, index] = ID.exec(id) ?? [];
  return index === undefined ? null : Number(index);
}

/** The name of each operation that can change an item. */
const OPERATIONS: Readonly<Record<AppliedOp, string | null>> = {
  [Op.set]: 'set',
  [Op.put]: 'set',
  [Op.putKeepTtl]: 'set',
  [Op.add]: 'add',
  [Op.replace]: 'replace',
  [Op.append]: 'append',
  [Op.prepend]: 'prepend',
  [Op.cas]: 'cas',
  [Op.casKeepTtl]: 'cas',
  [Op.delete]: 'delete',
  [Op.incr]: 'incr',
  [Op.decr]: 'decr',
  [Op.sumUp]: 'incr',
  [Op.sumDown]: 'decr',
  [Op.touch]: 'touch',
  [Op.getAndTouch]: 'gat',
  [Op.metaGet]: 'mg',
  [Op.metaSet]: 'ms',
  [Op.metaDelete]: 'md',
  [Op.metaArithmetic]: 'ma',
  [Op.flushAll]: null,
  [Op.transaction]: null,
  [Op.get]: null,
  [Op.check]: null,
  [Op.guard]: null,
  [Op.reject]: null,
  [Op.part]: null,
  [Op.beginSession]: null,
  [Op.resumeSession]: null,
  [Op.endSession]: null,
};

/** Whether a `touch`, `gat` or `mg` changed only the expiration time. One that removes the item is not a touch. */
export function isTouch(item: ItemChange): item is ItemChange & { before: ItemState; after: ItemState } {
  const { operation, before, after } = item;
  return before !== null && after !== null && (operation === 'touch' || operation === 'gat' || operation === 'mg');
}

/** Applies log entries to a state machine, and reports their changes in log order. */
export class ChangeTracer implements ResultSink {
  readonly #machine: StateMachine;
  readonly #onChange: (change: Change) => void;
  readonly #transactionReader = new CommandReader();
  readonly #metaBlock = new MetaBlock();
  #index = 0;
  #position = 0;
  #running: Running | null = null;
  /** The id of the command that scheduled the pending delayed flush; null if it precedes the base snapshot. */
  #flushId: string | null = null;

  constructor(machine: StateMachine, onChange: (change: Change) => void) {
    this.#machine = machine;
    this.#onChange = onChange;
    machine.beforeCommand = (command, payload) => this.#beforeCommand(command, payload);
  }

  apply(entry: Entry): void {
    this.#index = entry.index;
    this.#position = 0;
    const timeMs = timeOf(entry);
    // A delayed flush fires before the commands of the first entry that reaches its time.
    if (timeMs >= this.#machine.flushAtMs)
      this.#reportFlush(
        this.#flushId ?? `${entry.index}.flush`,
        { user: this.#machine.flushAuthor, session: null },
        timeMs,
      );
    applyEntry(this.#machine, entry, this);
  }

  #beforeCommand(command: Readonly<CommandReader>, payload: Buffer): void {
    const origin = { user: command.author.name, session: command.sessionId || null };
    if (command.op === Op.flushAll) {
      const { timeMs } = this.#machine;
      this.#flushId = this.#id();
      if (command.argAsNumber() === 0 || exptimeToExpiryMs(command.argAsNumber(), timeMs) <= timeMs)
        this.#reportFlush(this.#flushId, origin, timeMs);
    } else if (command.op === Op.transaction) {
      const items = [];
      const commands = [];
      for (let at = command.valueStart; at < command.valueStart + command.valueLength; ) {
        at = this.#transactionReader.read(payload, at);
        commands.push({ op: this.#transactionReader.op, key: this.#transactionReader.key(payload) });
        items.push(...this.#capture(this.#transactionReader, payload));
      }
      this.#running = { kind: 'transaction', origin, items, commands, successCodes: WRITE_SUCCESS };
    } else {
      const successCodes = this.#successCodesOf(command, payload);
      this.#running = { kind: 'command', origin, items: this.#capture(command, payload), commands: [], successCodes };
    }
  }

  #successCodesOf({ op, valueStart }: Readonly<CommandReader>, payload: Buffer): readonly ResultCode[] {
    if (op === Op.delete || op === Op.metaDelete) return DELETE_SUCCESS;
    if (op !== Op.metaGet) return WRITE_SUCCESS;
    // An `mg` that sets no TTL is a read, although it may go through the log.
    this.#metaBlock.read(payload, valueStart);
    return this.#metaBlock.has(MetaFlag.exptime) ? WRITE_SUCCESS : [];
  }

  /** Called by the state machine after each command. */
  result(position: number, code: ResultCode): void {
    if (this.#running !== null) this.#reportCommand(this.#running, code);
    this.#running = null;
    this.#position = position + 1;
  }

  #reportCommand({ kind, origin, commands, successCodes, items: captured }: Running, code: ResultCode): void {
    const items: ItemChange[] = [];
    const redundantWrites: ItemChange[] = [];
    for (const { key, operation, before } of captured) {
      const item = { key, operation, before, after: copyOf(this.#machine.get(key)) };
      if (!isSame(before, item.after)) items.push(item);
      else if (successCodes.includes(code)) redundantWrites.push(item);
    }
    if (items.length + redundantWrites.length === 0) return;
    const timeMs = Math.ceil(this.#machine.timeMs);
    this.#onChange({ id: this.#id(), index: this.#index, timeMs, ...origin, kind, items, redundantWrites, commands });
  }

  #capture(command: Readonly<CommandReader>, payload: Buffer): Omit<ItemChange, 'after'>[] {
    const operation = OPERATIONS[command.op];
    if (operation === null) return [];
    const key = command.key(payload);
    return [{ key, operation, before: copyOf(this.#machine.get(key)) }];
  }

  #reportFlush(id: string, origin: Origin, timeMs: number): void {
    const machine = this.#machine;
    const items = {
      *[Symbol.iterator](): Iterator<ItemChange> {
        for (const [key, item] of machine.entries())
          if (item.expiresAtMs > timeMs) yield { key, operation: 'flush_all', before: copyOf(item), after: null };
      },
    };
    this.#onChange({
      id,
      timeMs: Math.ceil(timeMs),
      index: this.#index,
      ...origin,
      kind: 'flush',
      items,
      redundantWrites: [],
      commands: [],
    });
  }

  #id(): string {
    return `${this.#index}.${this.#position}`;
  }
}

function copyOf(item: Item | undefined): ItemState | null {
  return item === undefined ? null : { value: item.value, flags: item.flags, expiresAtMs: item.expiresAtMs };
}

function isSame(a: ItemState | null, b: ItemState | null): boolean {
  if (a === null || b === null) return a === b;
  return a.value === b.value && a.flags === b.flags && a.expiresAtMs === b.expiresAtMs;
}
