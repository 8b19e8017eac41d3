import { CommandList } from '../../src/kv/operations/command-list.ts';
import { CommandReader } from '../../src/kv/operations/command-reader.ts';
import { Op, type ResultCode } from '../../src/kv/operations/operations.ts';
import type { ItemState } from '../../src/replay/change-tracer.ts';
import type { Selection } from '../../src/replay/changes.ts';
import type { Plan } from '../../src/undo/plan.ts';
import { addTo, type Command } from '../kv/harness.ts';
import { RecordedHistory } from '../replay/recorded-history.ts';
import type { Random } from '../support/random.ts';
import { type UndoOptions, undoIn } from './undo-in-history.ts';

/** The live items. */
export type Store = ReadonlyMap<string, ItemState>;

export interface Request extends Command {
  readonly purpose?: 'transfer' | 'undo' | 'read';
}

/** A request, its result, and what a client could read just before and after it. */
export interface Step extends Request {
  readonly id: string;
  readonly timeMs: number;
  readonly code: ResultCode;
  readonly before: Store;
  readonly after: Store;
}

/** A cluster as its clients see it. Its log has batches, duplicate batches and commands in parts. */
export class ObservedCluster {
  readonly history = Object.assign(new RecordedHistory(), { itemBytesMax: 120 });
  /** The steps since the last restore. */
  steps: Step[] = [];
  readonly random: Random;
  #lastFlush: Step | undefined;
  #undos = 0;

  constructor(random: Random) {
    this.random = random;
  }

  get store(): Store {
    const { machine, timeMs } = this.history;
    const live = [...machine.entries()].filter(([, item]) => item.expiresAtMs > timeMs);
    return new Map(live.map(([key, { value, flags, expiresAtMs }]) => [key, { value, flags, expiresAtMs }]));
  }

  casOf(key: string): bigint {
    return BigInt(this.history.machine.get(key)?.cas ?? 0);
  }

  send(first: Request, ...others: Request[]): void {
    const { history, random } = this;
    const stores: Store[] = [];
    history.machine.beforeCommand = () => stores.push(this.store);
    const index = history.write(random.chance(0.2) ? this.#sendFirstPart(first) : first, ...others);
    const { results, timeMs } = history;
    for (const [i, request] of [first, ...others].entries()) {
      const [before = new Map(), after = this.store] = stores.slice(i);
      const step = { ...request, id: `${index}.${i}`, timeMs, code: results[i]?.code ?? 'ok', before, after };
      if (request.op === Op.flushAll && request.arg) this.#lastFlush = step;
      else this.steps.push(step);
    }
    if (first.purpose !== 'undo' && random.chance(0.1)) history.repeat(index);
  }

  wait(ms: number): void {
    const { history } = this;
    history.timeMs += ms;
    if (this.#lastFlush !== undefined && history.timeMs >= history.machine.flushAtMs)
      this.steps.push({ ...this.#lastFlush, timeMs: history.timeMs, before: this.store, after: new Map() });
    history.advance(0);
  }

  /** Each undo runs as a user of its own. */
  async undo(selection: Selection, options: UndoOptions = {}): Promise<Plan & { user: string }> {
    const user = `operator${++this.#undos}`;
    const write = (command: Command) => this.send({ ...command, author: user, purpose: 'undo' });
    return { ...(await undoIn(this.history, selection, { ...options, write })), user };
  }

  async restore(directory: string): Promise<void> {
    // A flush that is pending in a backup loses the id of its command.
    if (Number.isFinite(this.history.machine.flushAtMs)) return;
    await this.history.restore(directory);
    this.steps = [];
  }

  /** Returns the second part. */
  #sendFirstPart(command: Command): Command {
    const list = new CommandList(0, 0);
    addTo(list, command);
    const bytes = list.bytes.toString('latin1', 0, list.length);
    const part = (from: number, to: number) => ({
      ...(command.author !== undefined && { author: command.author }),
      op: Op.part,
      value: bytes.slice(from, to),
      arg: (BigInt(bytes.length) << 32n) | BigInt(from),
    });
    this.history.write(part(0, 10));
    return part(10, bytes.length);
  }
}

/** Returns the command itself, or the commands of a transaction other than its checks. */
export function writesOf({ op, key = '', value = '' }: Command): { op: Op; key: string }[] {
  if (op !== Op.transaction) return [{ op, key }];
  const [bytes, reader] = [Buffer.from(value, 'latin1'), new CommandReader()];
  const writes = [];
  for (let at = 0; at < bytes.length; ) {
    at = reader.read(bytes, at);
    if (reader.op !== Op.check) writes.push({ op: reader.op, key: reader.key(bytes) });
  }
  return writes;
}

/** Formats an item for comparison, with its expiration time rounded up to a second as undo writes it. */
export function show(item: ItemState | undefined): string {
  return item === undefined ? 'missing' : JSON.stringify([item.value, item.flags, Math.ceil(item.expiresAtMs / 1000)]);
}

export function changedKeys(before: Store, after: Store): string[] {
  const keys = new Set([...before.keys(), ...after.keys()]);
  return [...keys].filter((key) => show(before.get(key)) !== show(after.get(key)));
}
