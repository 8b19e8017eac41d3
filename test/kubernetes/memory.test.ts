import { describe, expect, it } from 'vitest';
import { runAsStory } from '../hosts/story.ts';
import { runWriter } from './application.ts';
import { MANIFEST, type Namespace, useNamespace } from './namespace.ts';

const MIB = 1024 * 1024;
const IDS = [1, 2, 3];
/** More than any store here holds. */
const ITEMS_MAX = 2_000_000;
/** A short log, so that fewer writes leave a node too far behind for it. It still fills the log cache. */
const LOG_SETTINGS = { snapshotLogBytes: 32 * MIB, walSegmentBytes: 32 * MIB };
const LOG_STEP_BYTES = 80 * MIB;
const IN_ORDER = { concurrent: false };

const limitMemory = (cluster: Namespace, mib: number) =>
  cluster.edit(MANIFEST, /limits: \{ memory: \w+/, `limits: { memory: ${mib}Mi`);
const fill = (cluster: Namespace, valueBytes: number) =>
  runWriter(cluster, IDS, `fill(store, ${valueBytes}, ${ITEMS_MAX})`);

/** Cuts off a running follower until the others no longer have the log that it needs. */
async function catchUpFromSnapshot(cluster: Namespace): Promise<void> {
  const follower = (await cluster.status()).leader === 3 ? 2 : 3;
  const others = IDS.filter((id) => id !== follower);
  const replicaOf = async (id: number) => {
    const path = `/api/v1/namespaces/${cluster.name}/pods/raftkv-${id}:13211/proxy/status`;
    return JSON.parse(await cluster.run(`kubectl get --raw ${path}`)).replica;
  };
  await cluster.whilePartitioned(follower, async () => {
    for (const id of others) {
      while ((await replicaOf(id)).firstLogIndex <= (await replicaOf(follower)).lastLogIndex + 1)
        expect(await runWriter(cluster, others, `overwrite(store, ${LOG_STEP_BYTES})`)).toBe('');
    }
  });
  await cluster.status();
}

describe.concurrent.each([256, 512])('in pods of %dMi', (memoryMib) => {
  const cluster = useNamespace(`memory-${memoryMib}`);
  runAsStory();

  it('the log and the status suggest a store limit, which ends the warning', IN_ORDER, async () => {
    await limitMemory(cluster, memoryMib);
    await cluster.follow('Kubernetes');
    const status = await cluster.raftkv('status --wait --strict');
    expect(status).toContain(`only ${memoryMib} MiB`);
    const [suggestion, bytes] = /storeBytesMax to (\d+)/.exec(status) ?? [];
    expect(await cluster.run('kubectl logs raftkv-1')).toContain(suggestion);
    await cluster.configure({ ...LOG_SETTINGS, limits: { storeBytesMax: Number(bytes) } });
    // Faster than a rollout.
    await cluster.follow('Pod memory and crash loops');
    expect(await cluster.raftkv('status --wait')).not.toContain('memory');
  });

  it.each([10_000, 1])(
    'no pod is killed by a full store of %d-byte values, or by a snapshot',
    IN_ORDER,
    async (bytes) => {
      expect(await fill(cluster, bytes)).toBe('STORE_FULL');
      await catchUpFromSnapshot(cluster);
      await cluster.raftkv('check');
      const peaks = await cluster.run('for id in 1 2 3; do kubectl exec raftkv-$id -- grep VmHWM /proc/1/status; done');
      console.log(`${cluster.name}, ${bytes}-byte values: peak resident KiB ${peaks.match(/\d+/g)?.join(', ')}`);
      expect(await cluster.podFields('.status.containerStatuses[0].restartCount')).toEqual(['0', '0', '0']);
    },
  );
});

describe.concurrent('an operator who ignored the warning', () => {
  const cluster = useNamespace('crash-loop');

  it('ends the crash loop, and keeps the data', async () => {
    await limitMemory(cluster, 256);
    await cluster.follow('Kubernetes');
    await cluster.setMarker('kept');
    expect(await fill(cluster, 10_000)).not.toContain('STORE_FULL');
    await cluster.retry('kubectl get pods -o yaml | grep OOMKilled');
    await limitMemory(cluster, 1536);
    await cluster.follow('Pod memory and crash loops');
    await cluster.status();
    expect(await cluster.raftkv('cli get marker')).toBe('kept');
    await cluster.raftkv('check');
  });
});
