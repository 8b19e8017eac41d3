import { expect, it } from 'vitest';
import type { Clock } from '../../../src/base/clock.ts';
import { RequestReader } from '../../../src/server/clients/request-reader.ts';
import { createBinaryProtocol } from '../../../src/server/protocols/binary.ts';
import { createTextProtocol } from '../../../src/server/protocols/text.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../../src/server/sharing/limits.ts';
import { PortMemory } from '../../../src/server/sharing/memory.ts';

it('recognizes a large request from its first bytes, and reports it once', () => {
  const options = { limits: DEFAULT_CLIENT_LIMITS, users: null, stats: () => [] };
  const protocol = createTextProtocol(options, createBinaryProtocol(options));
  const isLarge = (beginning: string) => {
    const memory = new PortMemory(1e9, {} as Clock, [], () => {});
    const reader = new RequestReader(protocol, 1, memory, { requestAdmission: () => null, onLoginFailed() {} });
    const [first, second] = [beginning, 'x'].map((text) => {
      reader.append(Buffer.from(text));
      return reader.next(reader.input.buffer ?? Buffer.alloc(0));
    });
    expect(second).toBe('incomplete');
    return first === 'large';
  };
  expect(isLarge('set a 0 0 1000000\r\nx')).toBe(true);
  expect(isLarge('set a 0 0 100000\r\nx')).toBe(false);
  expect(isLarge(`get ${'key '.repeat(5000)}`)).toBe(true);
});
