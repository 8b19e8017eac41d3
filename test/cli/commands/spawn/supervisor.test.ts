import { expect, it, vi } from 'vitest';
import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { Supervisor } from '../../../../src/cli/commands/spawn/supervisor.ts';

it('retries later if the system cannot create a process', async () => {
  const after = vi.fn((_delayMs: number, _callback: () => void) => () => {});
  const fork = vi.fn(() => {
    throw new Error('spawn ENOMEM');
  });
  const supervisor = new Supervisor({
    nodeId: 1,
    clock: { ...systemClock, after },
    logger: silentLogger,
    fork,
    onChange() {},
  });
  supervisor.start();
  expect(supervisor.state).toBe('down');
  after.mock.lastCall?.[1]();
  expect(fork).toHaveBeenCalledTimes(2);
  expect(await supervisor.stop()).toBe(true);
});
