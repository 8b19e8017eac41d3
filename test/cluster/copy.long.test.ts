import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { installedMemcached, type RunningMemcached, startMemcached } from '../fuzz/memcached.ts';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { connect, type MemcachedClient } from '../support/memcached-client.ts';

/** Tests `raftkv copy` from the installed memcached into a real cluster. For other sources, see test/cli/commands. */

const version = installedMemcached();
const hasMeta = version !== null && Number.parseFloat(version) >= 1.6;
if (!hasMeta) console.warn('skipped: no memcached 1.6 on this machine');

const ITEMS = 1000;
const BATCH = 250;

describe.skipIf(!hasMeta)('raftkv copy from memcached', () => {
  let memcached: RunningMemcached;
  let cluster: Cluster;
  let source: MemcachedClient;
  let target: MemcachedClient;
  showLogOfFailure(() => cluster);
  beforeAll(async () => {
    memcached = await startMemcached([]);
    cluster = await startCluster({ nodes: 1, inProcess: true });
    source = await connect(memcached.port);
    target = await cluster.connect(1);
  });
  afterAll(async () => {
    source?.destroy();
    await Promise.all([cluster?.stop(), memcached?.stop()]);
  });

  /** Every thirtieth key is not valid in the text protocol. */
  const isBinary = (i: number) => i % 30 === 0;
  const keyOf = (i: number) => (isBinary(i) ? `binary ${i}\r\n` : `key:\xe4\xa0/${i}`);
  const wordOf = (i: number) => Buffer.from(keyOf(i), 'latin1').toString('base64');
  const textOf = (i: number) => `${i}\r\nEN\r\n`.repeat(1 + (i % 100));

  /** Sends one request per item and returns the single-line replies. */
  async function ask(client: MemcachedClient, requestOf: (i: number) => string): Promise<string[]> {
    const replies: string[] = [];
    for (let from = 0; from < ITEMS; from += BATCH) {
      const numbers = Array.from({ length: BATCH }, (_, i) => from + i);
      client.send(numbers.map(requestOf).join(''));
      replies.push(...(await Promise.all(numbers.map(() => client.reply()))));
    }
    return replies;
  }
  const copy = async () => {
    const { stdout, code } = await cluster.command('copy', '--from', `127.0.0.1:${memcached.port}`, '--json');
    return { code, ...JSON.parse(stdout) };
  };

  it('copies every item once, without changing which items memcached evicts', async () => {
    const stored = await ask(source, (i) => {
      const value = textOf(i);
      return `ms ${wordOf(i)} ${value.length} b F${i * 800_000} T${i % 3 === 0 ? 0 : 10_000 + i}\r\n${value}\r\n`;
    });
    expect(new Set(stored)).toEqual(new Set(['HD']));
    expect(await copy()).toMatchObject({ code: 0, listed: ITEMS, added: ITEMS, complete: true });
    expect(await copy()).toMatchObject({ code: 0, listed: ITEMS, unchanged: ITEMS, complete: true });
    // Flag h: whether the item was fetched before.
    const facts = (i: number) => `mg ${wordOf(i)} b h f s t u\r\n`;
    for (const client of [source, target]) {
      for (const [i, line] of (await ask(client, facts)).entries()) {
        const [known, ttl] = line.split(' t');
        expect(known).toBe(`HD h0 f${i * 800_000} s${textOf(i).length}`);
        // Allows for however long this test has taken.
        expect(i % 3 === 0 ? -1 : 10_000 + i - Number(ttl)).toBeLessThan(1000);
        expect(Number(ttl) < 0).toBe(i % 3 === 0);
      }
    }
    for (let i = 0; i < ITEMS; i++) if (!isBinary(i)) expect(await target.get(keyOf(i))).toBe(textOf(i));
  });
});
