import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { systemClock } from '../../../../src/base/clock.ts';
import { type Logger, silentLogger } from '../../../../src/base/logger.ts';
import { requireClusterStopped } from '../../../../src/cli/commands/spawn/spawn.ts';
import { nodeDirectory } from '../../../../src/config/load.ts';
import { type DataDirLock, lockDataDir } from '../../../../src/storage/lock/lock.ts';
import { systemInfo } from '../../../../src/storage/lock/system.ts';
import { createManualClock, fakeConfig } from '../../fake-cluster.ts';

let dataDir: string;
let locks: DataDirLock[];
beforeEach(() => {
  dataDir = mkdtempSync(join(tmpdir(), 'raftkv-second-'));
  locks = [];
});
afterEach(async () => {
  for (const lock of locks) await lock.release();
  rmSync(dataDir, { recursive: true });
});

const config = () => ({ ...fakeConfig(2), dataDir });

/** Locks a node's data directory, as its process would. */
async function useNode(id: number): Promise<void> {
  const directory = nodeDirectory(config(), id);
  mkdirSync(directory);
  locks.push(await lockDataDir(directory, { clock: systemClock, logger: silentLogger, onLost() {} }));
}

describe.skipIf(systemInfo().place === null)('a second spawner for the same cluster', () => {
  it('waits a few seconds for the running nodes, then reports which process holds the lock', async () => {
    await useNode(1);
    await useNode(2);
    const clock = createManualClock();
    const warnings: string[] = [];
    const logger: Logger = { ...silentLogger, warn: (_fields, message) => void warnings.push(message) };
    const refusal = requireClusterStopped(config(), clock, logger).catch((error: unknown) => error);
    while (clock.nowMs < 6_000) (await clock.timerSet.next()).fire();
    expect(await refusal).toMatchObject({
      code: 'DATA_DIR_LOCKED',
      message: expect.stringContaining(`already running with the data in ${dataDir}: node 1 is process ${process.pid}`),
    });
    expect(warnings).toEqual([expect.stringContaining('waiting 6 s in case it is stopping')]);
  });

  it('continues once one of the running nodes has stopped', async () => {
    await useNode(1);
    await useNode(2);
    const clock = createManualClock();
    const start = requireClusterStopped(config(), clock, silentLogger);
    const timer = await clock.timerSet.next();
    await locks.pop()?.release();
    timer.fire();
    await start;
  });

  it('starts if only some nodes are running, such as a standalone node', async () => {
    await useNode(1);
    await requireClusterStopped(config(), createManualClock(), silentLogger);
  });
});
