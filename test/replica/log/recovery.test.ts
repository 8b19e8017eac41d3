import { describe, expect, it } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { createVoterConfiguration, encodeConfiguration } from '../../../src/raft/state/configuration.ts';
import { ENTRY_HEADER_BYTES, NO_DIGEST, sealEntry } from '../../../src/raft/state/entry.ts';
import type { Entry } from '../../../src/raft/state/types.ts';
import { encodeHardState } from '../../../src/replica/log/hard-state.ts';
import { LogRecovery } from '../../../src/replica/log/recovery.ts';
import type { LogBase } from '../../../src/storage/wal/types.ts';
import { openWal } from '../../../src/storage/wal/wal.ts';
import { baselineBufferBytes, bufferBytesAtMost } from '../../support/garbage.ts';
import { MemoryDisk } from '../../support/memory-disk.ts';
import { seededRandom } from '../../support/random.ts';
import { sampleOf } from '../../support/sweep.ts';
import { batchOf, beginSession, LIMITS, ManualClock } from '../support.ts';
import { FollowerModel, votersOf } from './follower-model.ts';

function dataEntry(index: number, term: number, value = `${index}@${term}`): Entry {
  const batch = batchOf(`k${index}`, value, { sessionId: 1, sequence: index });
  return sealEntry(batch, 'data', term, index);
}

function hardState(term: number, commitIndex: number): Buffer {
  return encodeHardState({ term, vote: 2, commitIndex });
}

function feed(recovery: LogRecovery, ...records: (Entry | Buffer)[]): LogRecovery {
  for (const record of records) {
    if (Buffer.isBuffer(record)) recovery.onHardState(record);
    else recovery.onEntry(record.index, record.bytes);
  }
  return recovery;
}

const BLANK = { index: 0, term: 0 };
const MiB = 1024 * 1024;

function recoveryFrom({ index, term }: LogBase, cacheBytesMax = LIMITS.logCacheBytesMax): LogRecovery {
  const stateMachine = new StateMachine();
  beginSession(stateMachine, 1, 1);
  for (let i = 1; i <= index; i++)
    stateMachine.apply(dataEntry(i, 1, 'of the snapshot').bytes, ENTRY_HEADER_BYTES, i, null);
  const base = { index, term, logDigest: NO_DIGEST, configuration: createVoterConfiguration([1, 2, 3]), stateMachine };
  return new LogRecovery(base, cacheBytesMax, () => false);
}

function configurationEntry(index: number, term: number, voters: number[]): Entry {
  return sealEntry(
    encodeConfiguration(createVoterConfiguration(voters), ENTRY_HEADER_BYTES),
    'configuration',
    term,
    index,
  );
}

describe('recovery', () => {
  it('applies the entries known to be committed and keeps the rest in the log', () => {
    const recovery = feed(recoveryFrom(BLANK), dataEntry(1, 1), dataEntry(2, 1), hardState(3, 1), dataEntry(3, 3));
    const recovered = recovery.finish();
    const { log, stateMachine } = recovered;
    expect(recovered.hardState).toEqual({ term: 3, vote: 2, commitIndex: 1 });
    expect([log.lastIndex, log.persistedIndex, log.commitIndex, log.appliedIndex]).toEqual([3, 3, 1, 1]);
    expect([log.termAt(1), log.termAt(2), log.termAt(3)]).toEqual([1, 1, 3]);
    expect(stateMachine.get('k1')?.value).toBe('1@1');
    expect(stateMachine.get('k2')).toBeUndefined();
  });

  it('uses the last hard state but never lowers the commit index', () => {
    const records = [dataEntry(1, 1), dataEntry(2, 1), hardState(1, 2), hardState(5, 0)];
    const recovery = feed(recoveryFrom(BLANK), ...records);
    const recovered = recovery.finish();
    expect(recovered.hardState.term).toBe(5);
    expect(recovered.log.commitIndex).toBe(2);
    expect(recovered.stateMachine.get('k2')?.value).toBe('2@1');
  });

  it('lets a later entry with the same index replace the earlier entry and its successors', () => {
    const old = [dataEntry(1, 1), dataEntry(2, 1), dataEntry(3, 1), dataEntry(4, 1), hardState(1, 1)];
    const recovery = feed(recoveryFrom(BLANK), ...old, dataEntry(2, 2), dataEntry(3, 2), hardState(2, 3));
    const recovered = recovery.finish();
    const { log, stateMachine } = recovered;
    expect([log.lastIndex, log.termAt(2), log.termAt(3), log.termAt(4)]).toEqual([3, 2, 2, -1]);
    expect([1, 2, 3, 4].map((i) => stateMachine.get(`k${i}`)?.value)).toEqual(['1@1', '2@2', '3@2', undefined]);
  });

  it('keeps no reference to the buffers passed to it', () => {
    const entry = dataEntry(1, 1);
    const recovery = feed(recoveryFrom(BLANK), entry);
    entry.bytes.fill(0);
    feed(recovery, hardState(1, 1));
    const recovered = recovery.finish();
    expect(recovered.stateMachine.get('k1')?.value).toBe('1@1');
  });

  it('keeps the log within the cache limit and leaves evicted entries to be read from disk', () => {
    const cacheBytesMax = 8 * 1024;
    const recovery = recoveryFrom(BLANK, cacheBytesMax);
    for (let index = 1; index <= 1000; index++) feed(recovery, dataEntry(index, 1, 'x'.repeat(200)));
    feed(recovery, hardState(1, 900));
    const recovered = recovery.finish();
    const { log } = recovered;
    expect(log.slice(log.firstCachedIndex, Number.POSITIVE_INFINITY).length).toBeLessThan((8 * 1024) / 200);
    expect([log.lastIndex, log.commitIndex, log.appliedIndex]).toEqual([1000, 900, 0]);
  });

  it('applies committed entries during replay, so that a log larger than the cache is read only once', () => {
    const recovery = recoveryFrom(BLANK, 8 * 1024);
    for (let index = 1; index <= 1000; index++) {
      feed(recovery, dataEntry(index, 1, 'x'.repeat(200)));
      if (index % 10 === 0) feed(recovery, hardState(1, index));
    }
    const recovered = recovery.finish();
    expect(recovered.log.appliedIndex).toBe(1000);
    expect(recovered.stateMachine.items).toBe(1000);
  });

  it('releases the memory of evicted entries after replay', { tags: 'long' }, async () => {
    const recovery = recoveryFrom(BLANK);
    const bytesMax = (await baselineBufferBytes()) + 4 * MiB;
    // Use commands that leave no value in the store.
    for (let index = 1; index <= 100; index++) {
      feed(recovery, sealEntry(Buffer.alloc(MiB / 10), 'noop', 1, index));
    }
    feed(recovery, hardState(1, 100));
    const recovered = recovery.finish();
    expect(await bufferBytesAtMost(bytesMax)).toBeLessThanOrEqual(bytesMax);
    expect(recovered.log.appliedIndex).toBe(100);
  });

  it('reports corruption if committed entries are missing', () => {
    const recovery = feed(recoveryFrom(BLANK), dataEntry(1, 1), hardState(1, 2));
    expect(() => recovery.finish()).toThrow(expect.objectContaining({ code: 'WAL_DAMAGED' }));
  });

  it('accepts a commit index that precedes its entries in a repaired log', () => {
    const recovery = feed(recoveryFrom(BLANK), hardState(5, 2), dataEntry(1, 1), dataEntry(2, 1), dataEntry(3, 5));
    const recovered = recovery.finish();
    expect(recovered.logReset).toBeNull();
    expect([recovered.log.commitIndex, recovered.log.appliedIndex]).toEqual([2, 2]);
  });

  it('rebuilds the state from a real WAL after any truncations, compactions and resets', { tags: 'long' }, async () => {
    for (let seed = 1; seed <= sampleOf(25); seed++) {
      const model = new FollowerModel(seed);
      for (let life = 0; life < 6; life++) {
        await model.runIncarnation(60, 128 * 1024);
        const recovery = await model.runIncarnation(0, seed % 2 === 0 ? 16 * 1024 : MiB);
        const { entries, commitIndex, term, base } = model;
        const { log, configurations, stateMachine, logReset, hardState: read } = recovery.finish();
        expect([logReset, read]).toEqual([null, { term, vote: 0, commitIndex }]);
        expect([log.lastIndex, log.commitIndex]).toEqual([entries.length, commitIndex]);
        const held = entries.slice(log.snapshotIndex);
        expect(held.map(({ index }) => log.termAt(index))).toEqual(held.map((entry) => entry.term));
        const behind = entries.filter(({ kind, index }) => kind === 'configuration' && index > base.index);
        expect(configurations.map(({ index, configuration }) => [index, configuration.voters])).toEqual([
          [base.index, model.votersAt(base.index)],
          ...behind.map((entry) => [entry.index, votersOf(entry)]),
        ]);
        expect(stateMachine.hash()).toBe(model.stateAt(Math.max(base.index, log.appliedIndex)).hash());
      }
    }
  });
});

describe('a repaired log', () => {
  it('is replayed from the start into a fresh state', async () => {
    const disk = new MemoryDisk();
    const read: LogRecovery[] = [];
    const openLog = () =>
      openWal({
        ...{
          disk,
          clock: new ManualClock().forProcess(() => true),
          directory: '/wal',
          clusterName: 'test',
          mustExist: false,
        },
        ...{ random: seededRandom(1), logger: silentLogger, onFatal: fail, onFull: () => {} },
        onDamage: async () => '/damaged',
        async newSink() {
          const recovery = recoveryFrom(BLANK);
          read.push(recovery);
          return recovery;
        },
      });
    const { wal } = await openLog();
    for (let index = 1; index <= 5; index++) {
      const { bytes } = dataEntry(index, 1);
      const write = { reset: null, hardState: hardState(1, index - 1), firstIndex: index, entries: [bytes] };
      await new Promise<void>((done) => wal.append({ ...write, done }));
    }
    await wal.close();
    const path = '/wal/0000000000000001.wal';
    disk.flipBit(path, disk.contentOf(path).lastIndexOf('5@1') * 8);

    read.length = 0;
    const repaired = await openLog();
    expect(read).toHaveLength(2);
    expect(repaired.sink).toBe(read[1]);
    const { log, stateMachine } = repaired.sink.finish();
    expect([log.lastIndex, log.appliedIndex]).toEqual([4, 3]);
    expect([3, 4].map((index) => stateMachine.get(`k${index}`)?.value)).toEqual(['3@1', undefined]);
    await repaired.wal.close();
  });
});

describe('recovery from a snapshot', () => {
  const S = { index: 5, term: 1 };
  const entries = (from: number, to: number, term = 1) =>
    Array.from({ length: to - from + 1 }, (_, i) => dataEntry(from + i, term));

  it('starts at the end of the snapshot if the log is empty', () => {
    const recovery = recoveryFrom(S);
    const recovered = recovery.finish();
    expect(recovered.logReset).toBeNull();
    const { log } = recovered;
    expect([log.snapshotIndex, log.lastIndex, log.commitIndex, log.appliedIndex]).toEqual([5, 5, 5, 5]);
  });

  it('uses the term of the snapshot if a corrupt log has lost its hard state', () => {
    const recovery = recoveryFrom({ index: 5, term: 3 });
    const recovered = recovery.finish();
    expect(recovered.hardState).toMatchObject({ term: 3, vote: 0 });
  });

  it('keeps a log that starts before the snapshot and applies only the later entries', () => {
    const recovery = feed(recoveryFrom(S), ...entries(3, 8), hardState(1, 7));
    const recovered = recovery.finish();
    expect(recovered.logReset).toBeNull();
    const { log, stateMachine } = recovered;
    // The first entry becomes the log's base, because the term of its predecessor is unknown.
    expect([log.snapshotIndex, log.snapshotTerm, log.lastIndex, log.commitIndex, log.appliedIndex]).toEqual([
      3, 1, 8, 7, 7,
    ]);
    expect(log.cachedEntryAt(4)?.index).toBe(4);
    expect([5, 6, 7, 8].map((i) => stateMachine.get(`k${i}`)?.value)).toEqual([
      'of the snapshot',
      '6@1',
      '7@1',
      undefined,
    ]);
    expect(recovered.bytesAfterBase).toBe(entries(6, 7).reduce((sum, { bytes }) => sum + bytes.length, 0));
  });

  it('keeps a complete log starting at entry 1', () => {
    const recovery = feed(recoveryFrom(S), ...entries(1, 8));
    const recovered = recovery.finish();
    expect(recovered.logReset).toBeNull();
    const { log } = recovered;
    expect([log.snapshotIndex, log.lastIndex, log.commitIndex, log.appliedIndex]).toEqual([0, 8, 5, 5]);
  });

  it('resets the log if it lacks the last entry of the snapshot', () => {
    for (const held of [entries(1, 4), entries(1, 8, 3), [...entries(1, 8, 3), ...entries(4, 4, 4)]]) {
      const recovery = feed(recoveryFrom(S), ...held, hardState(4, 3));
      const recovered = recovery.finish();
      expect(recovered.logReset).toEqual(S);
      const { log } = recovered;
      expect([log.snapshotIndex, log.lastIndex, log.commitIndex, log.appliedIndex]).toEqual([5, 5, 5, 5]);
      expect(recovered.hardState).toMatchObject({ term: 4, vote: 2 });
      expect(recovered.stateMachine.get('k4')?.value).toBe('of the snapshot');
    }
  });

  it('handles a log that was reset at or before the end of the snapshot', () => {
    for (const index of [2, 5]) {
      const recovery = feed(recoveryFrom(S), ...entries(1, 9, 2));
      recovery.onLogReset(index, 1);
      feed(recovery, ...entries(index + 1, 7), hardState(1, 6));
      const recovered = recovery.finish();
      expect(recovered.logReset).toBeNull();
      const { log } = recovered;
      expect([log.snapshotIndex, log.lastIndex, log.commitIndex, log.appliedIndex]).toEqual([index, 7, 6, 6]);
      expect(recovered.stateMachine.get('k6')?.value).toBe('6@1');
    }
  });

  it('restarts the log if entries before its first entry are rewritten', () => {
    const recovery = feed(recoveryFrom(S), ...entries(4, 6), ...entries(3, 3, 1), ...entries(4, 7));
    const recovered = recovery.finish();
    expect(recovered.logReset).toBeNull();
    const { log } = recovered;
    expect([log.snapshotIndex, log.lastIndex, log.commitIndex]).toEqual([3, 7, 5]);
  });

  it('restores the configuration of the snapshot and the later ones in the log', () => {
    const log = [...entries(4, 4), configurationEntry(5, 1, [9]), configurationEntry(6, 1, [1, 2]), dataEntry(7, 1)];
    const recovery = feed(recoveryFrom(S), ...log, configurationEntry(8, 1, [1]), dataEntry(8, 2));
    const recovered = recovery.finish();
    const voters = recovered.configurations.map(({ index, configuration }) => [index, configuration.voters]);
    expect(voters).toEqual([
      [5, [1, 2, 3]],
      [6, [1, 2]],
    ]);
  });

  it('drops a configuration that was overwritten together with the first entry of the log', () => {
    for (const first of [1, 3]) {
      const replaced = [...entries(4, 5, 2), configurationEntry(6, 2, [9])];
      const recovery = feed(recoveryFrom(S), ...replaced, ...entries(first, 8), hardState(3, 7));
      const recovered = recovery.finish();
      expect(recovered.logReset).toBeNull();
      expect(recovered.configurations.map(({ index }) => index)).toEqual([5]);
    }
  });

  it('drops the configurations of a log that must be reset', () => {
    const recovery = feed(recoveryFrom(S), ...entries(1, 5, 2), configurationEntry(6, 2, [1]));
    const recovered = recovery.finish();
    expect(recovered.logReset).toEqual(S);
    expect(recovered.configurations.map(({ index }) => index)).toEqual([5]);
  });
});

function fail(error: unknown): never {
  throw error;
}
