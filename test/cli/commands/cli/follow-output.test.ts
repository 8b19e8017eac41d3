import { expect, it, onTestFinished, vi } from 'vitest';
import { RaftkvError } from '../../../../src/base/errors.ts';
import { reportOutages } from '../../../../src/cli/commands/cli/follow-output.ts';
import type { Subscription } from '../../../../src/client/api.ts';

it('reports each new cause of an outage once, and its end', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const written = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  const subscription = { lastError: null as RaftkvError | null };
  const timer = reportOutages(subscription as Subscription);
  for (const error of [new RaftkvError('NOT_DONE', 'down'), new RaftkvError('ACCESS_REFUSED', 'refused'), null]) {
    subscription.lastError = error;
    vi.advanceTimersByTime(60_000);
  }
  clearInterval(timer);
  expect(written.mock.calls.map(([text]) => text)).toEqual([
    'raftkv: reconnecting: down (NOT_DONE)\n',
    'raftkv: reconnecting: refused (ACCESS_REFUSED)\n',
    'raftkv: reconnected\n',
  ]);
});

it('reports a denial within a second, but not a failover', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const written = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  const subscription = { status: 'reconnecting', lastError: new RaftkvError('NOT_DONE', 'down') };
  const timer = reportOutages(subscription as Subscription);
  vi.advanceTimersByTime(3000);
  Object.assign(subscription, { status: 'denied', lastError: new RaftkvError('ACCESS_REFUSED', 'denied') });
  vi.advanceTimersByTime(1000);
  clearInterval(timer);
  expect(written.mock.calls).toEqual([['raftkv: reconnecting: denied (ACCESS_REFUSED)\n']]);
});
