import { expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { installSignalHandlers, onFirstInterruption, watchForNpmExit } from '../../../src/cli/terminal/signals.ts';
import { createManualClock } from '../../support/manual-clock.ts';

it('watches npm if npm started this process, unless a script left it in the background', () => {
  const watched = [
    {},
    { npm_command: 'exec', npm_lifecycle_script: 'raftkv' },
    { npm_command: 'run-script', npm_lifecycle_script: 'raftkv spawn' },
    { npm_command: 'run-script', npm_lifecycle_script: 'raftkv spawn & ' },
    { npm_command: 'run', npm_lifecycle_script: 'raftkv spawn' },
    { npm_command: 'start', npm_lifecycle_script: 'node bin/raftkv.js spawn' },
    { npm_command: 'install' },
  ].map((environment) => {
    const { clock, pending } = createManualClock();
    watchForNpmExit(environment, clock, () => {});
    return pending();
  });
  expect(watched).toEqual([0, 1, 1, 0, 1, 1, 0]);
});

/** Returns a function that delivers SIGINT at the given times to the handlers installed from now on. */
function fakeSignals() {
  const on = vi.spyOn(process, 'on').mockReturnThis();
  const now = vi.spyOn(systemClock, 'monotonicMs');
  vi.stubEnv('npm_command', undefined);
  onTestFinished(() => void vi.restoreAllMocks().unstubAllEnvs());
  return (...timesMs: number[]) => {
    for (const timeMs of timesMs) {
      now.mockReturnValue(timeMs);
      for (const [signal, handler] of on.mock.calls) if (signal === 'SIGINT') handler(signal);
    }
  };
}

it('does not mistake the Ctrl-C that npm forwards to a server for a second one', () => {
  const interruptAt = fakeSignals();
  const stop = vi.fn();
  installSignalHandlers(stop, () => {});
  interruptAt(0, 50);
  expect(stop).toHaveBeenCalledOnce();
  interruptAt(2_000);
  expect(stop).toHaveBeenCalledTimes(2);
});

it('lets a bulk write finish after a Ctrl-C that npx forwards, and ends it on a second one', () => {
  const interruptAt = fakeSignals();
  const kill = vi.spyOn(process, 'kill').mockReturnValue(true);
  const exit = vi.spyOn(process, 'exit').mockReturnValue(undefined as never);
  const finish = vi.fn();
  onFirstInterruption(finish);
  interruptAt(0, 50);
  expect([finish.mock.calls, kill.mock.calls, exit.mock.calls]).toEqual([[['SIGINT']], [], []]);
  interruptAt(2_000);
  if (process.platform === 'win32') expect(exit).toHaveBeenCalledExactlyOnceWith(130);
  else expect(kill).toHaveBeenCalledExactlyOnceWith(process.pid, 'SIGINT');
});
