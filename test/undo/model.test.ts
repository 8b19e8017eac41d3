import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { CommandList } from '../../src/kv/operations/command-list.ts';
import { MetaFlag, MetaMode } from '../../src/kv/operations/meta.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import type { Selection } from '../../src/replay/changes.ts';
import { addTo, type Command, metaValue, transactionOf } from '../kv/harness.ts';
import { RecordedHistory } from '../replay/recorded-history.ts';
import { Random } from '../support/random.ts';
import { undoIn } from './undo-in-history.ts';

/**
 * Compares undo with a naive model. The model runs each command in a log entry of its own on a second state machine,
 * copies the whole store after each, and derives the expected result from those copies. The history under test has the
 * same commands in batches, with duplicates, commands in parts and base snapshots.
 */

const RUNS = 200;
const KEYS = ['a:1', 'a:2', 'a:\xff\x00', 'b:1', 'b:2', 'b:\x1b\xc3'];
const VALUES = ['', '1', '7', 'x', '\x00\xfe\r\n', 'y'.repeat(30), 'too large'.repeat(20)];
const AUTHORS = [{}, { author: 'deploy' }, { author: 'shöp' }];
const directory = mkdtempSync(join(tmpdir(), 'raftkv-undo-'));
afterAll(() => rmSync(directory, { recursive: true }));

interface ModelItem {
  readonly value: string;
  readonly flags: number;
  readonly expiresAtMs: number;
}
type Store = ReadonlyMap<string, ModelItem>;

interface Step {
  readonly id: string;
  readonly timeMs: number;
  readonly op: Op;
  readonly author: string | undefined;
  /** Without the items that had expired by `timeMs`. */
  readonly before: Store;
  readonly after: Store;
}

function storeOf({ machine, timeMs }: RecordedHistory): Store {
  const live = [...machine.entries()].filter(([, item]) => item.expiresAtMs > timeMs);
  return new Map(live.map(([key, { value, flags, expiresAtMs }]) => [key, { value, flags, expiresAtMs }]));
}

function randomCommand(random: Random, ops: readonly Op[]): Command {
  const op = random.pick(ops);
  const fields = { op, key: random.pick(KEYS), flags: random.below(2), exptime: random.pick([0, 0, 0, 2, 5, 60, -1]) };
  const value = random.pick(VALUES);
  const flags = [MetaFlag.exptime, MetaFlag.vivify, MetaFlag.invalidate, MetaFlag.removeValue, MetaFlag.decrement];
  const meta = { asked: flags.reduce<number>((all, flag) => all | (random.chance(0.4) ? flag : 0), 0), deltaLow: 1 };
  switch (op) {
    case Op.flushAll:
      return { op, arg: random.pick([0n, 1n, 3n]) };
    case Op.transaction:
      return transactionOf(Array.from({ length: 2 + random.below(2) }, () => randomCommand(random, TRANSACTION_OPS)));
    case Op.metaSet:
      return { ...fields, value: metaValue({ ...meta, mode: random.pick(Object.values(MetaMode)) }, value) };
    case Op.metaGet:
    case Op.metaDelete:
    case Op.metaArithmetic:
      return { ...fields, value: metaValue(meta) };
    default:
      return { ...fields, value: op <= Op.cas || op >= Op.put ? value : '', arg: BigInt(random.below(8)) };
  }
}

const TRANSACTION_OPS = [Op.set, Op.set, Op.set, Op.put, Op.add, Op.delete, Op.incr, Op.touch];
const OPS = [
  ...Object.values(Op)
    .filter((op) => op <= Op.get || op >= Op.put)
    .filter((op) => op <= Op.casKeepTtl),
  ...[Op.set, Op.set, Op.set, Op.transaction, Op.transaction, Op.transaction, Op.transaction],
];

function partsOf(command: Command): Command[] {
  const list = new CommandList(0, 0);
  addTo(list, command);
  const bytes = list.bytes.toString('latin1', 0, list.length);
  const part = (from: number, to: number) => ({
    ...(command.author !== undefined && { author: command.author }),
    op: Op.part,
    value: bytes.slice(from, to),
    arg: (BigInt(bytes.length) << 32n) | BigInt(from),
  });
  return [part(0, 10), part(10, bytes.length)];
}

async function randomHistory(random: Random): Promise<{ history: RecordedHistory; steps: Step[] }> {
  const history = Object.assign(new RecordedHistory(), { itemBytesMax: 120 });
  const model = Object.assign(new RecordedHistory(), { itemBytesMax: 120 });
  const steps: Step[] = [];
  let flush: { id: string; command: Command } = { id: '', command: { op: Op.flushAll } };
  const step = (id: string, { op, author }: Command, run: () => void) => {
    const before = storeOf(model);
    run();
    steps.push({ id, op, author, timeMs: model.timeMs, before, after: storeOf(model) });
  };
  for (let batches = 3 + random.below(12); batches > 0; batches--) {
    history.timeMs += random.pick([0, 1, 300, 1700]);
    model.timeMs = history.timeMs;
    step(flush.id, flush.command, () => model.advance(0));
    const commands = Array.from({ length: 1 + random.below(3) }, () => ({
      ...randomCommand(random, OPS),
      ...random.pick(AUTHORS),
    }));
    const encoded = [...commands];
    if (commands[0] !== undefined && random.chance(0.2)) {
      const [first, last] = partsOf(commands[0]);
      if (first !== undefined && last !== undefined) {
        history.write(first);
        encoded[0] = last;
      }
    }
    if (random.chance(0.15)) await history.takeBase(directory);
    const index = history.write(...encoded);
    if (random.chance(0.1)) history.repeat(index);
    for (const [position, command] of commands.entries()) {
      if (command.op === Op.flushAll) flush = { id: `${index}.${position}`, command };
      step(`${index}.${position}`, command, () => model.write(command));
    }
  }
  return { history, steps };
}

const show = (item: ModelItem | undefined) => JSON.stringify(item ?? null);
const rounded = (item: ModelItem | undefined) =>
  item && { ...item, expiresAtMs: Math.ceil(item.expiresAtMs / 1000) * 1000 };
const changedKeys = ({ before, after }: Step) => KEYS.filter((key) => show(before.get(key)) !== show(after.get(key)));

function randomSelection(random: Random, steps: readonly Step[]): Selection {
  // Transactions and flushes have the most rules, so they are selected more often.
  const weight = (step: Step) => (changedKeys(step).length > 1 ? 8 : changedKeys(step).length);
  const ids = steps.flatMap((step) => Array<string>(weight(step)).fill(step.id));
  const prefix = random.pick([undefined, undefined, 'a:', 'b:1']);
  if (ids.length > 0 && random.chance(0.6)) return { prefix, ids: [random.pick(ids), random.pick(ids)] };
  const [sinceMs, untilMs] = [random.pick(steps).timeMs, random.pick(steps).timeMs].sort();
  const user = random.pick([undefined, 'deploy', 'shöp']);
  return { prefix, user, sinceMs, untilMs: random.chance(0.8) ? untilMs : undefined };
}

function expectedUndo(steps: readonly Step[], selection: Selection, force: boolean, now: Store, nowMs: number) {
  const { ids, sinceMs = 0, untilMs = Number.POSITIVE_INFINITY, prefix = '', user } = selection;
  const targets = new Map<string, ModelItem | undefined>();
  const overwritten = new Set<string>();
  const transactions: string[][] = [];
  for (const step of steps) {
    const keys = changedKeys(step);
    const isInSpan = step.timeMs >= sinceMs && step.timeMs <= untilMs;
    const isMatch = isInSpan && (ids?.includes(step.id) ?? true) && (user === undefined || user === step.author);
    let selected = keys.filter((key) => isMatch && key.startsWith(prefix));
    if (step.op === Op.transaction && selected.length > 0) {
      selected = keys;
      transactions.push(keys);
    }
    for (const key of keys) {
      const [before, after] = [step.before.get(key), step.after.get(key)];
      const isTouchOp = [Op.touch, Op.getAndTouch, Op.metaGet, Op.transaction].some((op) => op === step.op);
      // In a transaction, a `set` that repeats the value with a new TTL looks like a touch, so those runs are skipped.
      const isTouch = isTouchOp && before && after && before.value === after.value && before.flags === after.flags;
      if (!selected.includes(key)) {
        if (targets.has(key) && isTouch && step.op === Op.transaction) return null;
        if (targets.has(key) && !isTouch) overwritten.add(key);
      } else if (!targets.has(key)) {
        targets.set(key, before !== undefined && before.expiresAtMs > nowMs ? rounded(before) : undefined);
      }
    }
  }
  const pending = [...targets.keys()].filter((key) => show(rounded(now.get(key))) !== show(targets.get(key)));
  const blocked = new Set(force ? [] : pending.filter((key) => overwritten.has(key)));
  for (const _ of transactions)
    for (const keys of transactions) if (keys.some((key) => blocked.has(key))) for (const key of keys) blocked.add(key);
  const store = new Map(now);
  for (const key of pending.filter((each) => !blocked.has(each))) {
    const target = targets.get(key);
    if (target === undefined) store.delete(key);
    else store.set(key, target);
  }
  const conflicts = pending.filter((key) => blocked.has(key)).sort();
  return { store, conflicts, writes: pending.length - conflicts.length, overwritten };
}

it('undo matches a reference model on random histories, and a second run changes nothing', async () => {
  const totals = { compared: 0, writes: 0, conflicts: 0, groupConflicts: 0 };
  for (let seed = 1; seed <= RUNS; seed++) {
    const random = new Random(seed);
    const { history, steps } = await randomHistory(random);
    const selection = randomSelection(random, steps);
    const force = random.chance(0.2);
    const expected = expectedUndo(steps, selection, force, storeOf(history), history.timeMs);
    if (expected === null) continue;
    const { conflicts } = await undoIn(history, selection, force);
    expect({ seed, store: storeOf(history), conflicts: conflicts.map(({ key }) => key).sort() }).toEqual({
      seed,
      store: expected.store,
      conflicts: expected.conflicts,
    });
    expect({ seed, groups: (await undoIn(history, selection, force)).groups }).toEqual({ seed, groups: [] });
    totals.compared++;
    totals.writes += expected.writes;
    totals.conflicts += expected.conflicts.length;
    totals.groupConflicts += expected.conflicts.filter((key) => !expected.overwritten.has(key)).length;
  }
  expect(totals.compared).toBeGreaterThan(RUNS * 0.9);
  expect(Math.min(...Object.values(totals))).toBeGreaterThan(5);
});
