import { CommandReader } from '../kv/operations/command-reader.ts';
import { type AppliedOp, exptimeToExpiryMs, type Item, Op, type ResultSink } from '../kv/operations/operations.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { Entry } from '../raft/state/types.ts';
import { applyEntry } from '../replica/applying/apply-entry.ts';
import { timeOf } from './replay.ts';

/**
 * Finds out what each command changes, by comparing its items before and after the real state machine executes it. It
 * has no rules for individual commands, so it also sees side effects such as a rejected `set` deleting the old value.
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
}

type Origin = Pick<Change, 'user' | 'session'>;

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
  [Op.part]: null,
  [Op.beginSession]: null,
  [Op.resumeSession]: null,
  [Op.endSession]: null,
};

/** Whether a `touch`, `gat` or `mg` changed only the expiration time. One that removes the item is not a touch. */
export function isTouch({ operation, before, after }: ItemChange): boolean {
  return before !== null && after !== null && (operation === 'touch' || operation === 'gat' || operation === 'mg');
}

/** Applies log entries to a state machine, and reports their changes in log order. */
export class ChangeTracer implements ResultSink {
  readonly #machine: StateMachine;
  readonly #onChange: (change: Change) => void;
  readonly #transactionReader = new CommandReader();
  #index = 0;
  #position = 0;
  /** The command being executed, with the earlier state of the items that it may change. */
  #running: { kind: Change['kind']; origin: Origin; items: Omit<ItemChange, 'after'>[] } | null = null;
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
      for (let at = command.valueStart; at < command.valueStart + command.valueLength; ) {
        at = this.#transactionReader.read(payload, at);
        items.push(...this.#capture(this.#transactionReader, payload));
      }
      this.#running = { kind: 'transaction', origin, items };
    } else {
      this.#running = { kind: 'command', origin, items: this.#capture(command, payload) };
    }
  }

  /** Called by the state machine after each command. */
  result(position: number): void {
    const running = this.#running;
    this.#running = null;
    if (running !== null) {
      const items = running.items
        .map(({ key, operation, before }) => ({ key, operation, before, after: copyOf(this.#machine.get(key)) }))
        .filter(({ before, after }) => !isSame(before, after));
      const { kind, origin } = running;
      if (items.length > 0)
        this.#onChange({
          id: this.#id(),
          timeMs: Math.ceil(this.#machine.timeMs),
          index: this.#index,
          ...origin,
          kind,
          items,
        });
    }
    this.#position = position + 1;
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
    this.#onChange({ id, timeMs: Math.ceil(timeMs), index: this.#index, ...origin, kind: 'flush', items });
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
