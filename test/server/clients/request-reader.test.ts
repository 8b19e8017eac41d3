import { expect, it } from 'vitest';
import type { Clock } from '../../../src/base/clock.ts';
import { RequestParser } from '../../../src/memcached/parser.ts';
import { NOTHING } from '../../../src/requests/request.ts';
import { RequestReader } from '../../../src/server/clients/request-reader.ts';
import { TEXT_FAILURES } from '../../../src/server/requests/failures.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../../src/server/sharing/limits.ts';
import { PortMemory } from '../../../src/server/sharing/memory.ts';

it('a reader of requests knows a long one by its beginning, and says so once', () => {
  const parser = new RequestParser(DEFAULT_CLIENT_LIMITS);
  const isLong = (beginning: string) => {
    const memory = new PortMemory(1e9, {} as Clock, [], () => {});
    const reader = new RequestReader(
      { parser, login: null, writeAnswer: () => true, failures: TEXT_FAILURES, tooMany: NOTHING, requestsPerLook: 1 },
      1,
      memory,
    );
    const [first, second] = [beginning, 'x'].map((text) => {
      reader.input.append(Buffer.from(text));
      return reader.next(reader.input.buffer ?? Buffer.alloc(0));
    });
    expect(second).toBe('incomplete');
    return first === 'long';
  };
  expect(isLong('set a 0 0 1000000\r\nx')).toBe(true);
  expect(isLong('set a 0 0 100000\r\nx')).toBe(false);
  expect(isLong(`get ${'key '.repeat(5000)}`)).toBe(true);
});
