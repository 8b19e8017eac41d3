import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { TemporaryFile } from '../../src/base/temporary-files.ts';
import { connectNodes, runBulkWrite } from '../../src/cli/admin/bulk-write.ts';
import type { Sender } from '../../src/client/nodes/failover.ts';
import { applyUndo, isAtomic } from '../../src/undo/apply.ts';
import type { Group, Write } from '../../src/undo/writes.ts';
import { type Cluster, startCluster, untilHighestLevel } from '../support/cluster.ts';
import type { MemcachedClient } from '../support/memcached-client.ts';

const ITEM_BYTES_MAX = 1024 * 1024;
let cluster: Cluster;
let client: MemcachedClient;
let sender: Sender;
let values: TemporaryFile;
beforeAll(async () => {
  cluster = await startCluster({
    nodes: 1,
    inProcess: true,
    settings: { limits: { storeBytesMax: 4 * ITEM_BYTES_MAX } },
  });
  await untilHighestLevel(cluster);
  client = await cluster.connect(1);
  const { host, clientPort: port } = cluster.node(1);
  sender = connectNodes([{ address: { host, port }, tls: null, login: null }]);
  values = new TemporaryFile();
});
afterAll(async () => {
  values?.close();
  sender?.close();
  await cluster?.stop();
});

function restore(key: string, cas: Write['cas'] = null, value = 'old'): Write {
  const action = {
    valueOffset: values.add(value),
    valueBytes: value.length,
    flags: 0,
    expiresAtMs: Number.POSITIVE_INFINITY,
  };
  values.flush();
  return { key, cas, action, exptime: 0, growthBytes: value.length };
}

const remove = (key: string, cas: Write['cas']): Write => ({ key, cas, action: 'delete', exptime: 0, growthBytes: -1 });

async function casOf(key: string, exptime = 0): Promise<number> {
  await client.set(key, 'bad', { exptime });
  return Number((await client.gets(key))[0]?.unique);
}

function start(groups: readonly Group[], stopsAtFirstOutcome = false) {
  const stop = new AbortController();
  const run = { restored: [] as string[], changed: [] as string[], transactions: 0 };
  const done = applyUndo(groups, {
    values,
    itemBytesMax: ITEM_BYTES_MAX,
    signal: stop.signal,
    sender: {
      send(keys, bytes, effect, shape) {
        if (bytes.toString('latin1', 0, 5) === 'begin') run.transactions++;
        return sender.send(keys, bytes, effect, shape);
      },
    },
    onOutcome(group, outcome) {
      run[outcome].push(...group.map(({ key }) => key));
      if (stopsAtFirstOutcome) stop.abort();
    },
  });
  return { run, done };
}

describe('applyUndo', () => {
  it('leaves keys alone that changed after the plan, along with their groups, and retries only once', async () => {
    const groups: Group[] = [
      [remove('unwanted', await casOf('unwanted'))],
      [restore('created')],
      [restore('overwritten', await casOf('overwritten'))],
      [restore('intact', await casOf('intact'))],
      [remove('rewritten', await casOf('rewritten'))],
      [restore('partner'), { ...restore('checked'), action: 'keep' }],
      [restore('with space')],
    ];
    const written = ['created', 'overwritten', 'rewritten', 'checked'];
    for (const key of written) await client.set(key, 'newer');
    await client.request(`ms ${btoa('with space')} 5 b\r\nnewer\r\n`);
    const { run, done } = start(groups);
    await done;
    expect(run.restored).toEqual(['unwanted', 'intact']);
    expect(run.changed.sort()).toEqual([...written, 'partner', 'with space'].sort());
    // One transaction frees space, and the other is sent twice.
    expect(run.transactions).toBe(3);
    const found = await client.gets(...written, 'unwanted', 'partner', 'intact');
    expect(found.map(({ value }) => value)).toEqual(['newer', 'newer', 'newer', 'newer', 'old']);
  });

  it('keeps a touch that arrives after the plan', async () => {
    const exptime = Math.floor(Date.now() / 1000) + 100_000;
    const groups = [
      [restore('sameTtl', await casOf('sameTtl'))],
      [remove('permanent', await casOf('permanent'))],
      [{ ...restore('otherTtl', await casOf('otherTtl', exptime)), exptime }],
      [{ ...remove('untouched', await casOf('untouched', exptime)), exptime }],
    ];
    const touched = ['sameTtl', 'permanent', 'otherTtl'];
    for (const key of touched) await client.request(`touch ${key} 5999\r\n`);
    const { run, done } = start(groups);
    await done;
    expect(run.restored).toEqual(['sameTtl', 'untouched']);
    for (const key of touched) expect(await client.request(`mg ${key} t\r\n`)).toMatch(/^HD t5\d{3}$/);
  });

  it('uses one transaction up to its limits', async () => {
    const groups = Array.from({ length: 999 }, (_, i) => [restore(`atomic${i}`)]);
    expect([isAtomic(groups, ITEM_BYTES_MAX), isAtomic(groups.slice(1), ITEM_BYTES_MAX)]).toEqual([false, true]);
    const { run, done } = start(groups.slice(1));
    await done;
    expect([run.transactions, run.restored.length]).toEqual([1, 998]);
  });

  it('stops when interrupted, and reports exactly the keys that it has written', async () => {
    const keys = Array.from({ length: 4000 }, (_, i) => `stop${i}`);
    const { run, done } = start(
      keys.map((key) => [restore(key)]),
      true,
    );
    await done;
    expect(run.restored).toHaveLength(2 * 998);
    expect((await client.gets(...keys)).map(({ key }) => key)).toEqual(run.restored);
  });

  it('explains a full store, and reports the keys that it has written until then', async () => {
    const keys = ['full1', 'full2', 'full3', 'full4', 'full5'];
    const { run, done } = start(keys.map((key) => [restore(key, null, 'x'.repeat(1_000_000))]));
    await expect(runBulkWrite(() => done)).rejects.toMatchObject({
      message: 'the store is full (limits.storeBytesMax)',
    });
    expect(run.restored).toHaveLength(3);
    expect((await client.gets(...keys)).map(({ key }) => key)).toEqual(run.restored);
  });
});
