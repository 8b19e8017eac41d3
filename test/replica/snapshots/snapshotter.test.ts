import { expect, it } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { createVoterConfiguration } from '../../../src/raft/state/configuration.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from '../../../src/raft/state/entry.ts';
import type { Input } from '../../../src/raft/state/types.ts';
import type { Applier } from '../../../src/replica/applying/applier.ts';
import { Snapshotter } from '../../../src/replica/snapshots/snapshotter.ts';
import { openSnapshots } from '../../../src/storage/snapshots/files.ts';
import { MemoryDisk } from '../../support/memory-disk.ts';
import { coreOf } from '../cores.ts';
import { contextOf, loopOf, ManualClock, microtasks, newMetrics } from '../support.ts';

const LAST_INDEX = 10;

/** A WAL that lags the state machine has a short tail, so the first compaction retains more than intended. */
it('compacts further once the WAL has caught up, without taking another snapshot', async () => {
  const core = coreOf(1, { configuration: createVoterConfiguration([1]) });
  for (let index = 1; index <= LAST_INDEX; index++)
    core.log.append(sealEntry(Buffer.alloc(ENTRY_HEADER_BYTES), 'noop', 4, index));
  const compactions: number[] = [];
  const onStep = (input: Input) => {
    if (input.kind === 'snapshotStored') core.snapshot = { index: input.index, term: input.term };
    if (input.kind === 'compact') compactions.push(input.index);
  };
  let tailBegin = 3;
  const disk = new MemoryDisk();
  const store = { disk, directory: '/s', clusterName: 'test', logger: silentLogger, onDamage: null };
  const clock = new ManualClock();
  const metrics = newMetrics();
  const context = contextOf({
    metrics,
    clock: clock.forProcess(() => true),
    wal: { indexBeforeTail: () => tailBegin, compact: async () => {} },
    snapshots: await openSnapshots(store),
  });
  context.stateMachine.appliedIndex = LAST_INDEX;
  const applier = { bytesApplied: Number.POSITIVE_INFINITY } as Applier;
  const snapshotter = new Snapshotter(context, loopOf(core, { onStep }), applier, 0);
  snapshotter.onEntriesApplied();
  while (snapshotter.isRunning) {
    await microtasks();
    clock.endTurns();
    clock.moveTo(clock.nowMs + 10);
  }
  expect(compactions.at(-1)).toBe(3);
  expect(metrics.snapshots.count).toBe(1);
  tailBegin = 8;
  clock.moveTo(clock.nowMs + 1000);
  snapshotter.onTimer(clock.nowMs);
  expect(compactions.at(-1)).toBe(8);
  tailBegin = LAST_INDEX + 5;
  clock.moveTo(clock.nowMs + 1000);
  snapshotter.onTimer(clock.nowMs);
  expect(compactions.at(-1)).toBe(LAST_INDEX);
});
