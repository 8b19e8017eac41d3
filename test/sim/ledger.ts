import { SUM_DOWN_FLAGS } from '../../src/kv/operations/bound.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import type { Command, Item } from '../kv/harness.ts';
import { ReferenceStore } from '../kv/reference-store.ts';
import type { World } from './world.ts';

/** One client's transaction. No other client writes keys with this prefix. */
export interface Transaction {
  readonly client: number;
  /** A key that only this transaction writes, so the store shows whether it took effect. */
  readonly receipt: string;
  readonly commands: readonly Command[];
  readonly call: number;
}

interface Finished extends Transaction {
  readonly return: number;
  /** The lines of the reply; null if the outcome is unknown. */
  readonly reply: readonly string[] | null;
}

interface Committed extends Finished {
  readonly unique: number;
}

/** A short read of several items. */
interface Read {
  readonly client: number;
  readonly keys: readonly string[];
  readonly items: readonly { readonly key: string; readonly value: string; readonly unique: number | null }[];
  readonly call: number;
  readonly return: number;
}

/** The store after one transaction. */
interface State {
  readonly unique: number;
  readonly items: ReadonlyMap<string, Item>;
  /** The latest call time of the transactions up to this one, and the earliest return time of those after it. */
  lastCall: number;
  firstReturnAfter: number;
}

const OUT_OF_MEMORY = 'SERVER_ERROR out of memory storing object';

/**
 * Records the transactions that clients observed. Each has its own CAS value, and CAS values increase in log order. The
 * order of transactions is therefore known, and a reference model that applies them in that order must produce the same
 * replies and state.
 */
export class Ledger {
  committed = 0;
  readonly #world: World;
  readonly #finished: Finished[] = [];
  readonly #reads: Read[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  get length(): number {
    return this.#finished.length;
  }

  /** The number of transactions that a bound stopped. */
  get outOfBounds(): number {
    return this.#finished.filter(({ reply }) => reply?.at(-1)?.endsWith(' OUT_OF_BOUNDS')).length;
  }

  end(transaction: Transaction, reply: readonly string[] | null): void {
    this.#finished.push({ ...transaction, reply, return: this.#world.nextTimestamp() });
  }

  read(read: Omit<Read, 'return'>): void {
    this.#reads.push({ ...read, return: this.#world.nextTimestamp() });
  }

  /**
   * Checks the ledger against the final state, on which all nodes agree. Trailing spaces are ignored, because `decr`
   * pads a number only below a certain cluster level, which a run can reach at any time.
   */
  check(machine: StateMachine): void {
    const committed = this.#finished.flatMap((finished) => this.#committedOf(finished, machine));
    this.committed = committed.length;
    committed.sort((one, other) => one.unique - other.unique);
    const states = this.#replay(committed);
    const last = states.at(-1)?.items ?? new Map<string, Item>();
    for (const key of new Set(this.#finished.flatMap(({ commands }) => commands.map(({ key: name = '' }) => name)))) {
      const [expected, found] = [last.get(key), machine.get(key)];
      if (expected?.value.trimEnd() !== found?.value.trimEnd() || expected?.cas !== found?.cas)
        this.#fail('exactly once', `${key} is ${show(found)}, but replaying the transactions gives ${show(expected)}`);
    }
    for (const read of this.#reads) this.#checkRead(read, states);
    for (const finished of this.#finished) this.#checkRejection(finished, states);
  }

  #committedOf(finished: Finished, machine: StateMachine): Committed[] {
    const [, known] = /^COMMITTED (\d+)$/.exec(finished.reply?.at(-1) ?? '') ?? [];
    if (known !== undefined) return [{ ...finished, unique: Number(known) }];
    const receipt = finished.reply === null ? machine.get(finished.receipt) : undefined;
    return receipt === undefined ? [] : [{ ...finished, unique: Number(receipt.cas) }];
  }

  #replay(committed: readonly Committed[]): State[] {
    const store = new ReferenceStore();
    const states: State[] = [{ unique: 0, items: store.items, lastCall: 0, firstReturnAfter: 0 }];
    let lastCall = 0;
    for (const { unique, commands, reply, call, client } of committed) {
      store.lastCas = unique - 1;
      const { code, text } = store.transact(commands, Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY);
      const [, ...expected] = text.split(' ');
      const actual = reply?.slice(0, -1).map(resultNameOf) ?? [];
      if (code !== 'committed' || (actual.length > 0 && actual.join() !== expected.join()))
        this.#fail('serializability', `${unique} of client ${client}: ${actual} instead of ${code} ${text}`);
      lastCall = Math.max(lastCall, call);
      states.push({ unique, items: store.items, lastCall, firstReturnAfter: 0 });
    }
    let firstReturn = Number.POSITIVE_INFINITY;
    for (let i = states.length - 1; i >= 0; i--) {
      const state = states[i];
      if (state === undefined) continue;
      state.firstReturnAfter = firstReturn;
      // A transaction without a reply may have taken effect at any time.
      const { reply = null, return: returned = 0 } = committed[i - 1] ?? {};
      if (reply !== null) firstReturn = Math.min(firstReturn, returned);
      if (state.lastCall > state.firstReturnAfter)
        this.#fail(
          'real-time order',
          `a transaction ordered after CAS value ${state.unique} returned before an earlier one was sent`,
        );
    }
    return states;
  }

  /** Checks that a read saw the state after a transaction that could have been the latest one during the read. */
  #checkRead({ client, keys, items, call, return: returned }: Read, states: readonly State[]): void {
    const matches = (state: State) => {
      const found = keys.flatMap((key) => {
        const item = state.items.get(key);
        return item === undefined ? [] : [`${key} ${item.value.trimEnd()} ${item.cas}`];
      });
      return found.join() === items.map(({ key, value, unique }) => `${key} ${value.trimEnd()} ${unique}`).join();
    };
    if (possibleAt(call, returned, states).some(matches)) return;
    const seen = items.map(({ key, value, unique }) => `${key}=${value} (${unique})`).join(', ');
    this.#fail('atomic multi-key reads', `client ${client} read ${seen}`);
  }

  #checkRejection({ client, commands, reply, call, return: returned }: Finished, states: readonly State[]): void {
    const [, position, reason = ''] = /^NOT_COMMITTED (\d+) (.*)$/.exec(reply?.at(-1) ?? '') ?? [];
    if (position === undefined || reason === OUT_OF_MEMORY) return;
    const matches = ({ items }: State) => {
      const store = Object.assign(new ReferenceStore(), { items: new Map(items) });
      const { text } = store.transact(commands, Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY);
      return text === `${position} ${resultNameOf(reason)}`;
    };
    if (possibleAt(call, returned, states).some(matches)) return;
    this.#fail('serializability', `client ${client} received ${reply}`);
  }

  #fail(check: string, message: string): void {
    this.#world.fail(check, message);
  }
}

/** Returns the states that could have been current at some time between `call` and `returned`. */
function possibleAt(call: number, returned: number, states: readonly State[]): readonly State[] {
  return states.filter(({ lastCall, firstReturnAfter }) => lastCall < returned && firstReturnAfter > call);
}

/** Converts a reply to the state machine's result name: `NOT_STORED` → `notStored`. */
function resultNameOf(line: string): string {
  return line.toLowerCase().replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
}

function show(item: Pick<Item, 'value' | 'cas'> | undefined): string {
  return item === undefined ? 'missing' : `${item.value} (${item.cas})`;
}

/** The command as a client sends it. */
export function lineOf({ op, key = '', value = '', flags, arg = 0n }: Command): string {
  switch (op) {
    case Op.check:
      return `check ${key} ${arg}\r\n`;
    case Op.incr:
      return `incr ${key} ${arg}\r\n`;
    case Op.decr:
      return `decr ${key} ${arg}\r\n`;
    case Op.boundedSum:
      return `${flags === SUM_DOWN_FLAGS ? 'sumdown' : 'sumup'} ${key} ${arg} 0 ${value}\r\n`;
    case Op.delete:
      return `delete ${key}\r\n`;
    case Op.cas:
      return `cas ${key} 0 0 ${value.length} ${arg}\r\n${value}\r\n`;
    case Op.put:
      return `set ${key} 0 0 ${value.length} keepold\r\n${value}\r\n`;
    case Op.add:
      return `add ${key} 0 0 ${value.length}\r\n${value}\r\n`;
    default:
      return `set ${key} 0 0 ${value.length}\r\n${value}\r\n`;
  }
}
