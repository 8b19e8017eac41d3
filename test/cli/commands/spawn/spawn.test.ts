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
import type { HolderRole } from '../../../../src/storage/lock/record.ts';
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
  return {
    pid: process.pid,
    host: 'laptop',
    place,
    started,
    stateOf: () => ({ kind: 'alive', started, hasLockOpen: started !== null }),
  };
}
const WITH_START_TIMES = fakeSystem('1');

/** Locks a node's data directory, as its process would. */
async function useNode(id: number, system = WITH_START_TIMES, clock = systemClock, role?: HolderRole): Promise<void> {
  const directory = nodeDirectory(config(), id);
  mkdirSync(directory);
  locks.push(await lockDataDir(directory, { clock, system, logger: silentLogger, onLost() {}, ...(role && { role }) }));
}

/** Makes the holder of node 1's directory renew its lock. */
async function sendHeartbeat(clock: ReturnType<typeof createManualClock>, system: SystemInfo): Promise<void> {
  const readBeat = () => findLocalLockHolder(nodeDirectory(config(), 1), system)?.record.beat ?? 0;
  const before = readBeat();
  (await clock.timerSet.next()).fire();
  await vi.waitFor(() => expect(readBeat()).toBeGreaterThan(before), { timeout: 60_000 });
}

describe('a second spawner for the same cluster', () => {
  it('waits a few seconds for the running nodes, then reports which process holds the lock', async () => {
    const [nodeClock, clock] = [createManualClock(), createManualClock()];
    await useNode(1, WITH_START_TIMES, nodeClock);
    await useNode(2);
    const warnings: string[] = [];
    const logger: Logger = { ...silentLogger, warn: (_fields, message) => void warnings.push(message) };
    const refusal = requireClusterStopped(config(), clock, logger, WITH_START_TIMES).catch((error: unknown) => error);
    await sendHeartbeat(nodeClock, WITH_START_TIMES);
    while (clock.nowMs < 6_000) (await clock.timerSet.next()).fire();
    expect(await refusal).toMatchObject({
      code: 'DATA_DIR_LOCKED',
      message: expect.stringContaining(`already running with the data in ${dataDir}: node 1 is process ${process.pid}`),
    });
    expect(warnings).toEqual([expect.stringContaining('waiting up to 6 s in case it is stopping')]);
  });

  it.each([
    ['a hung node', undefined, 'in use by process'],
    ['an offline command', 'offline command', 'in use by an offline command, process'],
    ['an archiver', 'archiver', 'in use by an archiver, process'],
  ] as const)('does not take %s for a running cluster', async (_, role, message) => {
    const [holderClock, clock] = [createManualClock(), createManualClock()];
    await useNode(1, WITH_START_TIMES, holderClock, role);
    const warn = vi.fn();
    const refusal = requireClusterStopped(
      { ...fakeConfig(1), dataDir },
      clock,
      { ...silentLogger, warn },
      WITH_START_TIMES,
    ).catch((error: unknown) => error);
    if (role !== undefined) await sendHeartbeat(holderClock, WITH_START_TIMES);
    while (clock.nowMs < 6_000) (await clock.timerSet.next()).fire();
    expect(await refusal).toMatchObject({ code: 'DATA_DIR_LOCKED', message: expect.stringContaining(message) });
    expect(warn).not.toHaveBeenCalled();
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
      if (hasHeartbeat) await sendHeartbeat(nodeClock, system);
      while (clock.nowMs < (hasHeartbeat ? 6_000 : 2_000)) (await clock.timerSet.next()).fire();
      expect(await result).toBe(outcome);
    },
  );

  it('reports a suspended node at once, even if the others are running', async () => {
    await useNode(1);
    await useNode(2, { ...WITH_START_TIMES, pid: process.pid + 1 });
    const stateOf = (pid: number) =>
      ({ kind: 'alive', started: '1', hasLockOpen: true, isSuspended: pid !== process.pid }) as const;
    const start = requireClusterStopped(config(), systemClock, silentLogger, { ...WITH_START_TIMES, stateOf });
    await expect(start).rejects.toThrow(`a suspended process: process ${process.pid + 1}`);
  });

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
