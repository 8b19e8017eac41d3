import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { readLimits } from '../../../../src/cli/admin/bulk-write.ts';
import { loadNodeAccess } from '../../../../src/cli/admin/client-access.ts';
import { loadLocalConfig } from '../../../../src/cli/admin/client-config.ts';
import type { NodeReport } from '../../../../src/cli/admin/node-status.ts';
import { measureSkew } from '../../../../src/cli/history/clocks.ts';
import { MOVABLE_CLOCK_FLAGS } from '../../../cluster/bounded-work.ts';
import { startCluster, until } from '../../../support/cluster.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { tempFile } from '../../served-cluster.ts';

const HOUR_MS = 3_600_000;

/** The node is a process, so that its clock and the commands' clock can differ. */
async function startNode() {
  const cluster = await startCluster({ nodes: 1, nodeFlags: () => MOVABLE_CLOCK_FLAGS });
  onTestFinished(() => cluster.stop());
  const client = await cluster.connect(1);
  const config = join(cluster.folder, 'cluster.json');
  const run = (...args: string[]) => runCommandInProcess([...args, '--config', config]);
  const moveClock = async (isAhead: boolean) => {
    process.kill(cluster.pid(1), 'SIGWINCH');
    await until('the clock to move', async () => {
      const { nowMs } = await readLimits(await loadNodeAccess(loadLocalConfig(config)));
      return nowMs > Date.now() + HOUR_MS === isAhead || undefined;
    });
  };
  return { cluster, client, run, moveClock };
}

it('after a clock was set back, no command silently takes a past time at face value', async () => {
  const { cluster, client, run, moveClock } = await startNode();
  await client.set('first', '1');
  await moveClock(true);
  await client.set('order:good', '1');
  await moveClock(false);
  await sleep(20);
  const afterGood = new Date().toISOString();
  await client.set('order:bad', '1');

  const file = join(cluster.folder, 'past');
  for (const args of [
    ['undo', '--since', '10s', '--apply'],
    ['undo', '--since', afterGood, '--apply'],
    ['undo', '--prefix', 'order:', '--until', 'now', '--apply'],
    ['export', '--at', 'now', file],
    ['snapshot', 'save', '--at', '1ms', file],
  ])
    expect(await run(...args), args.join(' ')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('CLOCK_WRONG'),
    });
  expect([await client.get('order:good'), await client.get('order:bad'), existsSync(file)]).toEqual(['1', '1', false]);

  const warning = /cluster time is \d+ days ahead of the clocks/;
  for (const args of [
    ['changes', '--since', '1h'],
    ['undo', '--since', '1h'],
    ['export', '--at', afterGood],
    ['export', '--at', 'latest'],
  ])
    expect(await run(...args)).toMatchObject({ code: 0, stderr: expect.stringMatching(warning) });
  expect(await run('status', '--strict')).toMatchObject({ code: 1, stdout: expect.stringMatching(warning) });
  expect(await run('status')).toMatchObject({ code: 0 });

  const { time } = JSON.parse((await run('changes', 'order:bad', '--json')).stdout);
  const { revertCommand } = JSON.parse((await run('undo', '--since', time, '--apply', '--json')).stdout);
  expect([await client.get('order:good'), await client.get('order:bad')]).toEqual(['1', null]);
  expect(await runCommandInProcess(revertCommand.split(' ').slice(1))).toMatchObject({ code: 0 });
  const { rerunCommand } = JSON.parse((await run('undo', '--since', '1h', '--json')).stdout);
  expect(await runCommandInProcess(rerunCommand.split(' ').slice(1))).toMatchObject({ code: 0 });
  expect(await client.get('first')).toBeNull();
});

it("one node's wrong clock does not move a duration", () => {
  const reports = [2, 0, 0].map((hours, i) => ({
    node: { id: i + 1 },
    response: { replica: { voters: [1, 2, 3], clusterTimeMs: Date.now() } },
    serverTimeMs: Date.now() - hours * HOUR_MS,
  })) as unknown as NodeReport[];
  expect(measureSkew(reports, Date.now() - 60_000)).toEqual({ offsetMs: 0, aheadMs: 0 });
});

describe.each([2, -2])('on a machine whose clock is %i hours off', (hours) => {
  function skewOwnClock(): void {
    const { now } = Date;
    const spy = vi.spyOn(Date, 'now').mockImplementation(() => now() + hours * HOUR_MS);
    onTestFinished(() => spy.mockRestore());
  }

  it("durations count back from the nodes' clocks", async () => {
    const { client, run } = await startNode();
    await client.set('recent', '1');
    skewOwnClock();
    const recent = await run('changes', '--since', '1h');
    expect(recent).toMatchObject({
      stdout: expect.stringContaining('recent'),
      stderr: expect.stringContaining("nodes' clocks"),
    });
    expect((await run('export', '--at', '1h')).stderr).toContain('had no writes by');
    // The nodes report their clocks in whole seconds.
    await vi.waitFor(async () => expect((await run('export', '--at', 'now')).stdout).toContain('recent'), 30_000);
    expect(await run('undo', '--since', '1h', '--apply')).toMatchObject({ code: 0 });
    expect(await client.get('recent')).toBeNull();
    expect(await run('status', '--strict')).toMatchObject({ code: 0 });
  });

  it('an import keeps the items that have not expired', async () => {
    const { client, run } = await startNode();
    const file = tempFile(JSON.stringify({ key: 'live', value: '1', expiresAt: new Date(Date.now() + HOUR_MS) }));
    skewOwnClock();
    await run('import', file);
    expect(await client.get('live')).toBe('1');
  });
});
