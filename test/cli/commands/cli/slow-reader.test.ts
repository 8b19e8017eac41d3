import { Readable } from 'node:stream';
import { expect, it, vi } from 'vitest';
import type { ItemPage } from '../../../../src/cli/commands/cli/items.ts';
import { runLines } from '../../../../src/cli/commands/cli/shell.ts';
import { runStoreCommand, type StoreContext } from '../../../../src/cli/commands/cli/store-commands.ts';
import { ShellTransaction } from '../../../../src/cli/commands/cli/transaction.ts';
import { printData, printError } from '../../../../src/cli/terminal/output.ts';
import type { Item, RaftkvClient } from '../../../../src/client/api.ts';
import { collectGarbage } from '../../../support/garbage.ts';
import { SlowReader } from '../../../support/standard-streams.ts';
import { turn } from '../../../support/text-client.ts';

const MIB = 1024 * 1024;
const PIECES = 40;
const PIECE = 'x'.repeat(MIB / 4);

const itemOf = (value: string): Item => ({ value: Buffer.from(value), flags: 0, ttlSeconds: null, unique: '1' });

/** The clients below never wait for I/O, so after one turn of the event loop, only the reader holds a command up. */
function run(words: string[], stub: object, signal = new AbortController().signal) {
  const client = stub as RaftkvClient;
  const show: StoreContext['show'] = ({ text }) => printData(`${text}\n`);
  const context = { client, pages, show, signal, transaction: new ShellTransaction(client) };
  return runStoreCommand({ words }, context as StoreContext);
}

async function* pages(_prefix: string): AsyncIterable<ItemPage> {
  for (let i = 1; i <= PIECES; i++) yield [{ key: Buffer.from(`${i}`), item: itemOf(PIECE) }];
}

it('`list` waits for its reader, and then prints everything', async () => {
  const reader = new SlowReader('stdout');
  const listing = run(['list'], {});
  await turn();
  reader.resume();
  expect((await listing).json).toEqual({ count: PIECES });
  expect(reader.unreadBytesMax).toBeLessThan(2 * MIB);
  expect(reader.text.match(/^\d+: x/gm)).toHaveLength(PIECES);
});

it('`list` can be interrupted while it waits', async () => {
  new SlowReader('stdout');
  const interrupt = new AbortController();
  const listing = run(['list'], {}, interrupt.signal);
  await turn();
  interrupt.abort();
  expect((await listing).text).toMatch(/^stopped after/);
});

it('`follow` gives a slow reader the latest state, without the keys that came and went', async () => {
  const reader = new SlowReader('stdout');
  async function* changes() {
    yield new Map([['old', itemOf('1')]]);
    for (let i = 0; i < PIECES; i++) yield new Map([['large', itemOf(PIECE)]]);
    await turn();
    for (let i = 0; i < PIECES; i++) yield new Map([['large', itemOf(PIECE)]]);
    for (let i = 0; i < PIECES; i++) {
      await turn();
      yield new Map([['large', itemOf(PIECE)]]);
    }
    yield new Map([['brief', itemOf('1')]]);
    yield new Map(Object.entries({ brief: null, old: null, large: itemOf('last') }));
  }
  await run(['follow'], { follow: async () => Object.assign(changes(), { items: new Map() }) });
  reader.resume();
  await turn();
  expect(reader.unreadBytesMax).toBeLessThan(2 * MIB);
  expect(reader.text.slice(-200)).toMatch(/\nlarge: last\n.*\nold: not found\n$/);
  expect(reader.text.includes('brief')).toBe(false);
});

it('`watch` fails if its reader falls behind', async () => {
  new SlowReader('stdout');
  const watch: RaftkvClient['watch'] = async (onChange) => {
    for (let i = 0; i < PIECES; i++) onChange({ timeMs: 0, key: 'a', command: 'set', status: PIECE, valueBytes: 1 });
  };
  await expect(run(['watch'], { watch })).rejects.toMatchObject({
    code: 'WATCH_ENDED',
    message: expect.stringContaining('fell behind'),
  });
});

it.each([
  ['stdout', printData],
  ['stderr', printError],
] as const)('a script waits for the reader of %s', async (name, print) => {
  const reader = new SlowReader(name);
  const lines = `${'x'.repeat(1023)}\n`.repeat(256);
  const runLine = vi.fn(async () => {
    print(lines);
    return 0;
  });
  const input = Readable.from([Buffer.from('get a\n'.repeat(PIECES))]);
  const running = runLines(input, { cluster: 'c', keys: async () => [], run: runLine });
  await turn();
  reader.resume();
  await running;
  expect(reader.unreadBytesMax).toBeLessThan(2 * MIB);
  expect(runLine).toHaveBeenCalledTimes(PIECES);
});

it('a script that waits for its reader reads only a limited part of an endless input', { tags: 'long' }, async () => {
  const reader = new SlowReader('stdout');
  const command = Buffer.from(`get ${'k'.repeat(MIB - 5)}\n`);
  let [mibsRead, isEndless] = [0, true];
  async function* input() {
    for (; isEndless; mibsRead++) yield command;
  }
  const runLine = async () => {
    if (isEndless) printData(PIECE.repeat(5));
    return 0;
  };
  const running = runLines(input(), { cluster: 'c', keys: async () => [], run: runLine });
  await turn();
  expect(mibsRead).toBe(64);
  isEndless = false;
  reader.resume();
  await running;
});

it('a script that waits for its reader takes little more memory than its single lines', async () => {
  const reader = new SlowReader('stdout');
  const lines = Array.from({ length: 50_000 }, (_, i) => `get ${i}\n`);
  async function* input() {
    for (const line of lines) yield Buffer.from(line);
  }
  let heapBytes = 0;
  const keys: string[] = [];
  const runLine = async ({ words }: { words: readonly string[] }) => {
    if (keys.push(`get ${words[1]}\n`) > 1) return 0;
    printData(PIECE.repeat(5));
    collectGarbage();
    heapBytes = process.memoryUsage().heapUsed;
    return 0;
  };
  const running = runLines(input(), { cluster: 'c', keys: async () => [], run: runLine });
  await turn();
  collectGarbage();
  expect(process.memoryUsage().heapUsed - heapBytes).toBeLessThan(2 * MIB);
  reader.resume();
  await running;
  expect(keys).toEqual(lines);
});
