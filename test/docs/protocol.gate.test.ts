import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import type { MemcachedClient } from '../support/memcached-client.ts';

/**
 * Runs the examples of docs/reference/memcached-protocol.md against real nodes. Each ```memcached block is one
 * connection:
 *
 * - `> ` lines are sent, followed by \r\n.
 * - `< ` lines are the expected replies. `…` matches any text within a line, or on its own, any number of lines.
 * - `# 2 seconds later` waits. Any other `# ` line is a comment.
 */
const FILE = resolve(import.meta.dirname, '../../docs/reference/memcached-protocol.md');
const WAITS_MS_MAX = 6_000;

interface Conversation {
  readonly line: number;
  readonly section: string;
  readonly steps: readonly string[];
}

/** The cluster of all examples that do not wait. */
const SHARED = 'three nodes';

const conversations = readConversations(readFileSync(FILE, 'utf8'));
const clusters = new Map<string, Cluster>();
/** The replies of examples that wait, by line. Each has its own node and starts early, so that the waits overlap. */
const waiting = new Map<number, Promise<string>>();
let current: Cluster | undefined;
showLogOfFailure(() => current);

beforeAll(async () => {
  const startShared = async () => clusters.set(SHARED, await startCluster({ inProcess: true }));
  const startWaiting = async ({ line, steps }: Conversation) => {
    const cluster = await startCluster({ nodes: 1, inProcess: true });
    clusters.set(`line ${line}`, cluster);
    const replies = converse(await cluster.connect(1), steps);
    // The example's test awaits this promise and reports a rejection.
    replies.catch(() => {});
    waiting.set(line, replies);
  };
  const slow = conversations.filter(({ steps }) => steps.some((step) => waitMsOf(step) > 0));
  await Promise.all([...slow.map(startWaiting), startShared()]);
});
afterAll(() => Promise.all([...clusters.values()].map((cluster) => cluster.stop())));

describe('docs/reference/memcached-protocol.md', () => {
  it('has examples', () => expect(conversations.length).toBeGreaterThan(5));

  for (const { line, section, steps } of conversations) {
    it(`has a correct example in line ${line}, "${section}"`, async () => {
      current = clusters.get(waiting.has(line) ? `line ${line}` : SHARED);
      if (current === undefined) throw new Error(`line ${line}: the cluster did not start`);
      const [id = 0] = await current.followers();
      const replies = waiting.get(line) ?? converse(await current.connect(id), steps);
      const sent = steps.filter((step) => step.startsWith('> '));
      expect(await replies, `after ${JSON.stringify(sent)}`).toMatch(
        expectationOf(steps.filter((step) => step.startsWith('< '))),
      );
    });
  }
});

function readConversations(text: string): Conversation[] {
  const found: Conversation[] = [];
  let section = '';
  let open: { line: number; steps: string[] } | null = null;
  for (const [index, line] of text.split('\n').entries()) {
    if (open !== null && line === '```') {
      found.push({ section, ...open });
      open = null;
    } else if (open !== null) {
      if (!/^[<>#] |^[<>]$/.test(line)) throw new Error(`line ${index + 1}: not a request, reply or comment: ${line}`);
      open.steps.push(line.length === 1 ? `${line} ` : line);
    } else if (line === '```memcached') {
      open = { line: index + 1, steps: [] };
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
    if (step.startsWith('> ')) client.send(`${step.slice(2)}\r\n`);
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
