import { TemporaryFile } from '../../src/base/temporary-files.ts';
import type { Reply } from '../../src/client/nodes/reply-reader.ts';
import { TRANSACTION_COMMANDS_MAX } from '../../src/kv/operations/command-list.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import type { Selection } from '../../src/replay/changes.ts';
import { applyUndo } from '../../src/undo/apply.ts';
import { type Plan, planUndo } from '../../src/undo/plan.ts';
import { type Command, transactionOf } from '../kv/harness.ts';
import type { RecordedHistory } from '../replay/recorded-history.ts';

export interface UndoOptions {
  readonly force?: boolean;
  readonly splitTransactions?: boolean;
  /** Runs between the plan and its writes. */
  readonly meanwhile?: () => void;
  /** Appends one of the undo's commands to the history. */
  readonly write?: (command: Command) => void;
}

/** Plans and applies an undo. Its requests are answered from the history, as a node would answer them. */
export async function undoIn(history: RecordedHistory, selection: Selection, options: UndoOptions = {}): Promise<Plan> {
  const { meanwhile, write = (command) => history.write(command), ...flags } = options;
  const values = new TemporaryFile();
  try {
    const { itemBytesMax, timeMs: nowMs } = history;
    const plan = await planUndo(history, selection, { force: false, ...flags, values, itemBytesMax, nowMs });
    meanwhile?.();
    const sender = { send: async (_: unknown, bytes: Buffer) => respond(history, bytes.toString('latin1'), write) };
    await applyUndo(plan.groups, {
      sender,
      values,
      itemBytesMax,
      signal: new AbortController().signal,
      onOutcome() {},
    });
    return plan;
  } finally {
    values.close();
  }
}

const reply = (line: string): Reply => ({ line, values: new Map() });
const STORE_FULL = 'SERVER_ERROR out of memory';

function respond(history: RecordedHistory, request: string, write: (command: Command) => void): Reply {
  const lineEnd = request.indexOf('\r\n');
  const [verb, name = '', ...flags] = request.slice(0, lineEnd).split(' ');
  const body = request.slice(lineEnd + 2, -2);
  if (verb === 'begin') {
    write(parseTransaction(body));
    const detail = history.results[0]?.detail;
    if (detail?.kind !== 'refusal') return reply('COMMITTED');
    return reply(`NOT_COMMITTED ${detail.position} ${detail.reason === 'outOfMemory' ? STORE_FULL : 'EXISTS'}`);
  }
  const key = atob(name);
  const item = history.machine.get(key);
  if (verb === 'me' || verb === 'list') {
    if (item === undefined) return reply('EN');
    const orNever = (time: number) => (Number.isFinite(time) ? Math.ceil(time) : -1);
    if (verb === 'list') return { ...reply('EN'), before: [reply(`HD c${item.cas} e${orNever(item.expiresAtMs)}`)] };
    return reply(`ME ${name} exp=${orNever((item.expiresAtMs - history.timeMs) / 1000)} cas=${item.cas} `);
  }
  const flag = (letter: string) => Number(flags.find((word) => word.startsWith(letter))?.slice(1) ?? 0);
  if ((item?.cas ?? 0) !== flag('C')) return reply('EX');
  write(
    verb === 'md' ? { op: Op.delete, key } : { op: Op.put, key, value: body, flags: flag('F'), exptime: flag('T') },
  );
  return reply(history.results[0]?.code === 'outOfMemory' ? STORE_FULL : 'HD');
}

function parseTransaction(text: string): Command {
  const commands: Command[] = [];
  for (let at = 0; !text.startsWith('commit', at); ) {
    const end = text.indexOf('\r\n', at);
    const [verb, key = '', ...words] = text.slice(at, end).split(' ');
    at = end + 2;
    if (verb === 'add' || verb === 'cas') {
      const [flags = 0, exptime = 0, length = 0, cas = 0] = words.map(Number);
      const op = words.includes('keepttl') ? Op.casKeepTtl : Op[verb];
      commands.push({ op, key, flags, exptime, arg: BigInt(cas), value: text.slice(at, at + length) });
      at += length + 2;
    } else if (verb === 'check' || verb === 'delete') commands.push({ op: Op[verb], key, arg: BigInt(words[0] ?? 0) });
    else throw new Error(`unexpected command ${verb}`);
  }
  if (commands.length > TRANSACTION_COMMANDS_MAX) throw new Error('the transaction has too many commands');
  return transactionOf(commands);
}
