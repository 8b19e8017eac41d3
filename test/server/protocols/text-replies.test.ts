import { expect, it } from 'vitest';
import { TEXT_FAILURES } from '../../../src/server/protocols/text-replies.ts';

it('says of each failed write whether it may have taken effect', () => {
  const texts = Object.entries(TEXT_FAILURES.writes).map(([failure, reply]) => [failure, reply.toString().trim()]);
  expect(Object.fromEntries(texts)).toEqual({
    outOfService: expect.stringMatching(/^SERVER_ERROR .*outcome unknown/),
    timeout: expect.stringMatching(/^SERVER_ERROR .*outcome unknown/),
    stopping: expect.stringMatching(/^SERVER_ERROR .*outcome unknown/),
    overtaken: expect.stringMatching(/^SERVER_ERROR .*outcome unknown/),
    diskFull: expect.stringMatching(/^SERVER_ERROR .*nothing was changed/),
    lowLevel: 'SERVER_ERROR node is out of service',
  });
});
