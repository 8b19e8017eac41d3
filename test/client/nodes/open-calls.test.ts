import { expect, it } from 'vitest';
import { OpenCalls } from '../../../src/client/nodes/open-calls.ts';

it('has no capacity for a write that would evict the cached response of an open one', () => {
  const open = new OpenCalls();
  const writes = Array.from({ length: 256 }, () => ({ isRead: false, number: 0 }));
  for (const write of writes) {
    expect(open.hasCapacity).toBe(true);
    open.add(write);
  }
  const [oldest, ...others] = writes;
  for (const write of others) open.settle(write);
  expect(open.hasCapacity).toBe(false);
  if (oldest !== undefined) open.settle(oldest);
  expect(open.hasCapacity).toBe(true);
  expect(open.next(() => true)).toBe(257);
});
