/** The trials of the examples that are whole programs. */
import { get } from 'node:http';
import { createInterface } from 'node:readline';
import { expect, onTestFinished } from 'vitest';
import { type RaftkvClient, RaftkvError, tryLock } from '../../../src/library/main.ts';
import { PATIENCE } from '../../server/clients/request-id-store.ts';
import { evaluate, textOf } from './guide-code.ts';
import { LARGE_ID, type Table, type TrialContext, USER_TEXT } from './trial.ts';

/** Runs examples/client.js, and returns what it has printed. */
async function runClient(store: RaftkvClient): Promise<unknown[]> {
  const lines: unknown[] = [];
  const connect = () => ({ ...store, close() {} });
  const console = { log: (line: unknown) => lines.push(line) };
  await evaluate(textOf('examples/client.js'), { connect, console, RaftkvError, tryLock, process: { argv: [] } });
  return lines;
}

/** Runs the script of the page against the trial's node, without a browser. Returns a check of the table's rows. */
async function openPage({ port }: TrialContext) {
  type Row = { cells: { textContent?: string }[] };
  let rows: Row[] = [];
  const errors: unknown[] = [];
  class EventSource {
    listeners: [string, (event: object) => void][] = [];
    onmessage = (_event: object) => {};
    addEventListener = (type: string, listener: (event: object) => void) => this.listeners.push([type, listener]);
    constructor(url: string) {
      let fields: Record<string, string> = {};
      const onLine = (line: string) => {
        const [, name, value = ''] = /^(\w+): (.*)$/s.exec(line) ?? [];
        if (name !== undefined) fields[name] = value;
        if (line !== '') return;
        const { event = 'message', data, id: lastEventId } = fields;
        fields = {};
        if (data === undefined) return;
        try {
          if (event === 'message') this.onmessage({ data });
          for (const [type, listener] of this.listeners) if (type === event) listener({ data, lastEventId });
        } catch (error) {
          errors.push(error);
        }
      };
      const request = get(url, { headers: { accept: 'text/event-stream' }, agent: false }, (input) =>
        createInterface({ input }).on('line', onLine).on('error', Boolean),
      );
      onTestFinished(() => void request.on('error', Boolean).destroy());
    }
  }
  const document = {
    querySelector: () => ({ replaceChildren: (...children: Row[]) => (rows = children) }),
    createElement() {
      const cells: Row['cells'] = [];
      return { cells, insertCell: () => cells[cells.push({}) - 1] };
    },
  };
  const [, script = ''] = /<script>(.*)<\/script>/s.exec(textOf('examples/live-configuration.html')) ?? [];
  await evaluate(script.replace(/:1521\d/g, `:${port}`), { EventSource, document, setTimeout() {} });
  return async (expected: string[][]) => {
    const shown = () => rows.map(({ cells }) => cells.map(({ textContent }) => textContent));
    await expect.poll(() => errors.length > 0 || rows.length === expected.length, PATIENCE).toBe(true);
    expect({ errors, rows: shown() }).toEqual({ errors: [], rows: expected });
  };
}

export const PROGRAMS: Table = {
  'examples/client.js': {
    async repeats({ store, repeat }) {
      // Runs that overlap share their keys, so only a later run has a fixed output.
      await repeat(runClient);
      expect(await runClient(store)).toEqual([
        'hello',
        '11 visits',
        '["tea","milk"]',
        'writing the report',
        'REQUEST_REFUSED',
      ]);
    },
    async expires({ store, slow, pass }) {
      // If the TTL that ends is the lock's, the program must fail and say so.
      const lines = await runClient(slow(61)).catch((error: RaftkvError) => [error.code]);
      expect(['REQUEST_REFUSED', 'LOCK_LOST']).toContain(lines.at(-1));
      pass(61);
      expect(await store.get('greeting')).toBeNull();
    },
    grows: 'It writes the same three small items in every run.',
    inputs: "Its only inputs are the nodes' addresses, which it passes to connect.",
  },

  'examples/live-configuration.html': {
    repeats: 'It only reads, and keeps items by key. test/cluster/http.gate.test.ts makes it resume on another node.',
    async expires(context) {
      await context.store.set('config:color', 'blue', { ttlSeconds: 60 });
      const shows = await openPage(context);
      await shows([['color', 'blue']]);
      context.pass(61);
      await shows([]);
    },
    async grows(context) {
      const names = Array.from({ length: 2500 }, (_, i) => `${i}`).sort();
      await Promise.all(names.map((name) => context.store.set(`config:${name}`, name)));
      await (await openPage(context))(names.map((name) => [name, name]));
    },
    async inputs(context) {
      const keyBase64 = Buffer.from('config:\xff', 'latin1').toString('base64');
      const operations = [
        { op: 'set', key: 'config:<b>', value: USER_TEXT },
        { op: 'set', key: 'config:id', value: `${LARGE_ID}` },
        { op: 'set', key: 'config:logo', valueBase64: '/w==' },
        { op: 'set', keyBase64, value: 'binary key' },
      ];
      const { status } = await context.send('POST /transactions', { body: JSON.stringify({ operations }) });
      expect(status).toBe(200);
      await (await openPage(context))([
        [`(base64) ${keyBase64}`, 'binary key'],
        ['<b>', USER_TEXT],
        ['id', `${LARGE_ID}`],
        ['logo', '(base64) /w=='],
      ]);
    },
  },

  'examples/redis-export.lua': {
    repeats: 'It only reads from Redis.',
    expires: 'Redis lets no key expire while a script runs.',
    grows: 'It has no pages and no transactions: one script reads all keys, while Redis serves nothing else.',
    inputs: 'It needs Redis, so test/cli/commands/import/redis.long.test.ts has this trial, in "keeps every byte".',
  },
};
