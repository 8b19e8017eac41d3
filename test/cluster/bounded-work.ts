import { equal } from 'node:assert/strict';
import { join } from 'node:path';
import { type Cluster, until } from '../support/cluster.ts';

/** Small commands and events that would stall every replica if their cost were not bounded. */

/** A command that would take milliseconds if it read or copied the whole value. */
export interface CostlyCommand {
  readonly what: string;
  /** The initial value of the key `large`. */
  readonly value: string;
  readonly command: string;
  /** How much longer each command makes the value. */
  readonly addedBytes: number;
}

const VALUE_BYTES = 1_000_000;

export const COSTLY_COMMANDS: readonly CostlyCommand[] = [
  { what: 'incr of white space', value: ' '.repeat(VALUE_BYTES), command: 'incr large 1 noreply\r\n', addedBytes: 0 },
  {
    what: 'incr of a padded number',
    value: '1'.padEnd(VALUE_BYTES),
    command: 'incr large 1 noreply\r\n',
    addedBytes: 0,
  },
  {
    what: 'empty append',
    value: 'x'.repeat(VALUE_BYTES),
    command: 'append large 0 0 0 noreply\r\n\r\n',
    addedBytes: 0,
  },
  {
    what: 'one-byte append',
    value: 'x'.repeat(VALUE_BYTES),
    command: 'append large 0 0 1 noreply\r\nx\r\n',
    addedBytes: 1,
  },
  {
    what: 'one-byte prepend with ms',
    value: 'x'.repeat(VALUE_BYTES),
    command: 'ms large 1 MP q\r\nx\r\n',
    addedBytes: 1,
  },
];

/** Stores the value and pipelines the commands through node 1. Resolves once all nodes have applied them. */
export async function sendCostly(cluster: Cluster, { value, command }: CostlyCommand, count: number): Promise<void> {
  const client = await cluster.connect(1);
  equal(await client.set('large', value), 'STORED');
  client.send(command.repeat(count));
  equal(await client.request('mn\r\n'), 'MN');
  client.destroy();
  await cluster.caughtUp();
}

/** Node.js flags that make SIGWINCH move a node's clock a month ahead, and the next SIGWINCH back. */
export const MOVABLE_CLOCK_FLAGS = ['--import', join(import.meta.dirname, 'ahead-clock.mjs')];

const SETS_AT_ONCE = 5_000;
const DAY_SECONDS = 24 * 3600;

/** Stores items that all expire at the same moment tomorrow. */
export async function storeExpiring(cluster: Cluster, count: number): Promise<void> {
  const client = await cluster.connect(1);
  const exptime = Math.floor(Date.now() / 1000) + DAY_SECONDS;
  for (let from = 0; from < count; from += SETS_AT_ONCE) {
    let requests = '';
    for (let i = from; i < Math.min(count, from + SETS_AT_ONCE); i++)
      requests += `set due${i} 0 ${exptime} 1 noreply\r\nx\r\n`;
    equal(await client.request(`${requests}mn\r\n`), 'MN');
  }
  client.destroy();
  await cluster.caughtUp();
}

/** Moves all clocks a month ahead, and waits until no node has more than `itemsLeft` items in memory. */
export async function expireAll(cluster: Cluster, itemsLeft: number): Promise<void> {
  for (const id of cluster.running()) process.kill(cluster.pid(id), 'SIGWINCH');
  for (const id of cluster.running()) {
    const isFreed = async () => (await cluster.metric(id, 'raftkv_store_items')) <= itemsLeft || undefined;
    await until(`node ${id} to free the expired items`, isFreed);
  }
}
