import { EventEmitter } from 'node:events';
import { expect, it, vi } from 'vitest';
import { systemClock } from '../../../../src/base/clock.ts';
import { RaftkvError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { Supervisor } from '../../../../src/cli/commands/spawn/supervisor.ts';
import { UnsafeConfigError } from '../../../../src/config/problems.ts';
import { fatalMessage } from '../../../../src/node/messages.ts';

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

it.each([
  [
    'leaves a node down that refuses to expose or overlook data',
    new UnsafeConfigError('unsafe', ''),
    { restarts: 0, cannotStart: true },
  ],
  [
    'restarts a node whose configuration is being edited',
    new RaftkvError('CONFIG_INVALID', 'invalid'),
    { restarts: 1, cannotStart: false },
  ],
])('%s', async (_, error, expected) => {
  const after = vi.fn(() => () => {});
  const child = Object.assign(new EventEmitter(), { pid: 1, stdout: null, stderr: null });
  const options = { nodeId: 1, clock: { ...systemClock, after }, logger: silentLogger, onChange() {} };
  const supervisor = new Supervisor({ ...options, fork: () => child as never });
  supervisor.start();
  child.emit('message', fatalMessage(error));
  child.emit('exit', 1, null);
  await expect.poll(() => supervisor.pid).toBeUndefined();
  expect({ restarts: after.mock.calls.length, cannotStart: supervisor.cannotStart }).toEqual(expected);
});
