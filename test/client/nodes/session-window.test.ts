import { expect, it } from 'vitest';
import { SessionWindow } from '../../../src/client/nodes/session-window.ts';

it('has no capacity for a write that would evict the cached response of a pending one', () => {
  const window = new SessionWindow();
  const writes = Array.from({ length: 256 }, () => ({ isRead: false, number: 0 }));
  for (const write of writes) {
    expect(window.hasCapacity).toBe(true);
    window.add(write);
  }
  const [oldest, ...others] = writes;
  for (const write of others) window.markSettled(write);
  expect(window.hasCapacity).toBe(false);
  if (oldest !== undefined) window.markSettled(oldest);
  expect(window.hasCapacity).toBe(true);
  expect(window.findResumeSequence(() => true)).toBe(257);
});
