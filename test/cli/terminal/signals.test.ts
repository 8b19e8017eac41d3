import { expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { beforeInterruption, isForegroundOfScript, onFirstInterruption } from '../../../src/cli/terminal/signals.ts';

it.each([
  'raftkv',
  '"raftkv"',
  'raftkv spawn',
  'node bin/raftkv.js spawn',
  'npm run build && raftkv spawn > db.log 2>&1 && echo done',
  'vite & raftkv spawn',
  "raftkv spawn > 'a&b.log' 2>&1",
  'raftkv spawn > "raftkv&b.log"',
  'raftkv spawn > a\\&b.log',
  'concurrently "raftkv spawn" vite',
])('stops with npm when the script is: %s', (script) => {
  expect(isForegroundOfScript(script, 'spawn')).toBe(true);
});

it.each([
  '',
  'raftkv spawn & ',
  'raftkv spawn&',
  'raftkv spawn > db.log 2>&1 & raftkv status --wait',
  '(raftkv spawn &) && vitest',
  "sh -c 'raftkv spawn' & echo 'started'",
  "sh -c 'raftkv spawn &'",
  'sh scripts/start-raftkv.sh',
  'raftkv init && ./start.sh',
  'node start.js',
])('outlives npm when the script is: %s', (script) => {
  expect(isForegroundOfScript(script, 'spawn')).toBe(false);
});

/** Records how the process would end. `interruptAt` delivers SIGINT at the given times. */
function fakeProcess() {
  const events: string[] = [];
  const others = process.listeners('SIGINT');
  const now = vi.spyOn(systemClock, 'monotonicMs');
  vi.spyOn(process, 'kill').mockReturnValue(true);
  vi.spyOn(process, 'exit').mockImplementation((code) => events.push(`exit ${code}`) as never);
  const interruptAt = (...timesMs: number[]) => {
    for (const timeMs of timesMs) {
      now.mockReturnValue(timeMs);
      for (const listener of process.listeners('SIGINT')) if (!others.includes(listener)) listener('SIGINT');
    }
  };
  return { events, interruptAt };
}

it('finishes gracefully after a Ctrl-C that npx forwards, and cleans up and exits only on a second one', () => {
  const { events, interruptAt } = fakeProcess();
  onTestFinished(beforeInterruption(() => events.push('cleanup')));
  onTestFinished(onFirstInterruption(() => events.push('finish')));
  interruptAt(0, 50);
  expect(events).toEqual(['finish']);
  interruptAt(2_000);
  expect(events).toEqual(['finish', 'cleanup', 'exit 130']);
});

it('runs every cleanup, and exits even if it survives its own signal', () => {
  const { events, interruptAt } = fakeProcess();
  for (const name of ['first', 'second']) onTestFinished(beforeInterruption(() => events.push(name)));
  interruptAt(0);
  expect(events).toEqual(['first', 'second', 'exit 130']);
});
