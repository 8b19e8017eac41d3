import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import type { MemcachedClient } from '../support/memcached-client.ts';

/**
 * Runs the examples of docs/reference/memcached-protocol.md against real nodes. Each ```memcached block is one
 * connection, to the cluster named after `memcached`:
 *
 * - `> ` lines are sent, followed by \r\n. `(800 bytes)` stands for a value of that length.
 * - `< ` lines are the expected replies. `…` matches any text within a line, or on its own, any number of lines.
 * - `# 2 seconds later` waits. Any other `# ` line is a comment.
 */
const FILE = resolve(import.meta.dirname, '../../docs/reference/memcached-protocol.md');
const WAITS_MS_MAX = 6_000;

interface Conversation {
  readonly line: number;
  readonly section: string;
  readonly cluster: string;
  readonly steps: readonly string[];
}

const CLUSTERS: Readonly<Record<string, Readonly<Record<string, unknown>>>> = {
  'three nodes': {},
  'full store': { limits: { itemBytesMax: 1024, storeBytesMax: 1_048_576 } },
  'no connection left': { limits: { connectionsMax: 1 } },
  'no quorum': { requestTimeoutMs: 1_000 },
};
const SINGLE_NODE_CLUSTERS = ['full store', 'no connection left'];

const conversations = readConversations(readFileSync(FILE, 'utf8'));
const clusters = new Map<string, Cluster>();
/** The replies of examples that wait, by line. Each has its own node and starts early, so that the waits overlap. */
const waiting = new Map<number, Promise<string>>();
let current: Cluster | undefined;
showLogOfFailure(() => current);

beforeAll(async () => {
  const start = async ([name, settings]: [string, Readonly<Record<string, unknown>>]) => {
    const nodes = SINGLE_NODE_CLUSTERS.includes(name) ? 1 : 3;
    clusters.set(name, await startCluster({ settings, nodes, inProcess: true }));
  };
  const startWaiting = async ({ line, steps }: Conversation) => {
    const cluster = await startCluster({ nodes: 1, inProcess: true });
    clusters.set(`line ${line}`, cluster);
    const replies = converse(await cluster.connect(1), steps);
    // The example's test awaits this promise and reports a rejection.
    replies.catch(() => {});
    waiting.set(line, replies);
  };
  const slow = conversations.filter(({ steps }) => steps.some((step) => waitMsOf(step) > 0));
  await Promise.all([...slow.map(startWaiting), ...Object.entries(CLUSTERS).map(start)]);
  await Promise.all([fillStore(), takeLastConnection(), stopMajority()]);
});
afterAll(() => Promise.all([...clusters.values()].map((cluster) => cluster.stop())));

describe('docs/reference/memcached-protocol.md', () => {
  it('has examples', () => expect(conversations.length).toBeGreaterThan(15));

  for (const { line, section, cluster, steps } of conversations) {
    it(`has a correct example in line ${line}, "${section}"`, async () => {
      current = clusters.get(waiting.has(line) ? `line ${line}` : cluster);
      if (current === undefined) throw new Error(`line ${line}: no cluster is called "${cluster}"`);
      const [id = 0] = cluster === 'three nodes' ? await current.followers() : current.running();
      const replies = waiting.get(line) ?? converse(await current.connect(id), steps);
      const sent = steps.filter((step) => step.startsWith('> '));
      expect(await replies, `after ${JSON.stringify(sent)}`).toMatch(
        expectationOf(steps.filter((step) => step.startsWith('< '))),
      );
    });
  }
});

async function fillStore(): Promise<void> {
  const client = await clusters.get('full store')?.connect(1);
  const value = 'x'.repeat(800);
  const replies = await Promise.all(Array.from({ length: 1500 }, (_, i) => client?.set(`fill${i}`, value)));
  expect(replies.at(-1)).toBe('SERVER_ERROR out of memory storing object');
}

async function takeLastConnection(): Promise<void> {
  const client = await clusters.get('no connection left')?.connect(1);
  expect(await client?.request('mn\r\n')).toBe('MN');
}

async function stopMajority(): Promise<void> {
  const cluster = clusters.get('no quorum');
  const [kept = 0] = (await cluster?.followers()) ?? [];
  const others = cluster?.nodes.filter(({ id }) => id !== kept) ?? [];
  await Promise.all(others.map(({ id }) => cluster?.kill(id, 'SIGTERM')));
}

function readConversations(text: string): Conversation[] {
  const found: Conversation[] = [];
  let section = '';
  let open: { line: number; cluster: string; steps: string[] } | null = null;
  for (const [index, line] of text.split('\n').entries()) {
    const fence = /^```memcached ?(.*)$/.exec(line);
    if (open !== null && line === '```') {
      found.push({ section, ...open });
      open = null;
    } else if (open !== null) {
      if (!/^[<>#] |^[<>]$/.test(line)) throw new Error(`line ${index + 1}: not a request, reply or comment: ${line}`);
      open.steps.push(line.length === 1 ? `${line} ` : line);
    } else if (fence !== null) {
      open = { line: index + 1, cluster: fence[1] === '' ? 'three nodes' : (fence[1] ?? ''), steps: [] };
    } else if (line.startsWith('#')) {
      section = line.replace(/^#+ /, '');
    }
  }
  return found;
}

/**
 * Sends all requests, half-closes the connection, and returns all replies. A wait starts only after the replies to all
 * earlier requests have arrived, so the result does not depend on the machine's speed.
 */
async function converse(client: MemcachedClient, steps: readonly string[]): Promise<string> {
  const received: string[] = [];
  for (const [i, step] of steps.entries()) {
    if (step.startsWith('> ')) client.send(`${bytesOf(step.slice(2))}\r\n`);
    const waitMs = waitMsOf(step);
    if (waitMs === 0) continue;
    const expected = steps.slice(0, i).filter((earlier) => earlier.startsWith('< ')).length;
    while (received.length < expected) received.push(`${await client.reply()}\r\n`);
    await new Promise((resolve) => setTimeout(resolve, waitMs));
  }
  client.end();
  return received.join('') + (await client.rest());
}

/** Returns 0 if the step is not a wait. */
function waitMsOf(step: string): number {
  const seconds = /^# (\d+) seconds? later/.exec(step)?.[1] ?? 0;
  return Math.min(Number(seconds) * 1000, WAITS_MS_MAX);
}

/** Expands `(800 bytes)` to a value of that length. */
function bytesOf(text: string): string {
  const count = /^\((\d+) bytes\)$/.exec(text)?.[1];
  return count === undefined ? text : 'x'.repeat(Number(count));
}

function expectationOf(replies: readonly string[]): RegExp {
  const lines = replies.map((reply) => {
    const text = reply.slice(2);
    if (text === '…') return '(?:[^\\n]*\\n)*?';
    return `${text.split('…').map(escapeText).join('[^\\n]*?')}\\r?\\n`;
  });
  return new RegExp(`^${lines.join('')}$`);
}

function escapeText(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
}
