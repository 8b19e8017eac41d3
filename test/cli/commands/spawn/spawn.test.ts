import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../../../src/base/clock.ts';
import { type Logger, silentLogger } from '../../../../src/base/logger.ts';
import { requireClusterStopped } from '../../../../src/cli/commands/spawn/spawn.ts';
import { nodeDirectory } from '../../../../src/config/load.ts';
import { findLocalLockHolder } from '../../../../src/offline/directory.ts';
import { type DataDirLock, lockDataDir } from '../../../../src/storage/lock/lock.ts';
import type { SystemInfo } from '../../../../src/storage/lock/system.ts';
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

/** A machine on which every pid is in use. */
function fakeSystem(started: string | null): SystemInfo {
  const place = { boot: 'boot', pidNamespace: 'pids' };
  return { pid: process.pid, host: 'laptop', place, started, stateOf: () => ({ kind: 'alive', started }) };
}
const WITH_START_TIMES = fakeSystem('1');

/** Locks a node's data directory, as its process would. */
async function useNode(id: number, system = WITH_START_TIMES, clock = systemClock): Promise<void> {
  const directory = nodeDirectory(config(), id);
  mkdirSync(directory);
  locks.push(await lockDataDir(directory, { clock, system, logger: silentLogger, onLost() {} }));
}

describe('a second spawner for the same cluster', () => {
  it('waits a few seconds for the running nodes, then reports which process holds the lock', async () => {
    await useNode(1);
    await useNode(2);
    const clock = createManualClock();
    const warnings: string[] = [];
    const logger: Logger = { ...silentLogger, warn: (_fields, message) => void warnings.push(message) };
    const refusal = requireClusterStopped(config(), clock, logger, WITH_START_TIMES).catch((error: unknown) => error);
    while (clock.nowMs < 6_000) (await clock.timerSet.next()).fire();
    expect(await refusal).toMatchObject({
      code: 'DATA_DIR_LOCKED',
      message: expect.stringContaining(`already running with the data in ${dataDir}: node 1 is process ${process.pid}`),
    });
    expect(warnings).toEqual([expect.stringContaining('waiting 6 s in case it is stopping')]);
  });

  it.each([
    { hasHeartbeat: true, outcome: 'DATA_DIR_LOCKED' },
    { hasHeartbeat: false, outcome: 'started' },
  ])(
    'goes by the heartbeat where pids have no start times, as on macOS: $outcome',
    async ({ hasHeartbeat, outcome }) => {
      const [system, nodeClock, clock] = [fakeSystem(null), createManualClock(), createManualClock()];
      await useNode(1, system, nodeClock);
      const result = requireClusterStopped({ ...fakeConfig(1), dataDir }, clock, silentLogger, system).then(
        () => 'started',
        (error) => error.code,
      );
      if (hasHeartbeat) {
        const readBeat = () => findLocalLockHolder(nodeDirectory(config(), 1), system)?.beat ?? 0;
        const before = readBeat();
        (await nodeClock.timerSet.next()).fire();
        await vi.waitFor(() => expect(readBeat()).toBeGreaterThan(before), { timeout: 60_000 });
      }
      while (clock.nowMs < 6_000) (await clock.timerSet.next()).fire();
      expect(await result).toBe(outcome);
    },
  );

  it('continues once one of the running nodes has stopped', async () => {
    await useNode(1);
    await useNode(2);
    const clock = createManualClock();
    const start = requireClusterStopped(config(), clock, silentLogger, WITH_START_TIMES);
    const timer = await clock.timerSet.next();
    await locks.pop()?.release();
    timer.fire();
    await start;
  });

  it('starts if only some nodes are running, such as a standalone node', async () => {
    await useNode(1);
    await requireClusterStopped(config(), createManualClock(), silentLogger, WITH_START_TIMES);
  });
});
