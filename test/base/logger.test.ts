import { expect, it } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import { createRateLimitedLog, silentLogger } from '../../src/base/logger.ts';
import { printable } from '../../src/base/printable.ts';
import { createManualClock } from '../support/manual-clock.ts';

it('a repeated warning is logged immediately, then at most once per interval with a suppressed count', () => {
  const manual = createManualClock();
  const lines: object[] = [];
  const logger = { ...silentLogger, warn: (fields: object, message: string) => lines.push({ ...fields, message }) };
  const rateLimitedLog = createRateLimitedLog(manual.clock, logger, 1000);
  const error = new RaftkvError('FRAME_INVALID', 'bad bytes', 'do this');
  const line = { code: 'FRAME_INVALID', remedy: 'do this', message: 'bad bytes' };

  for (let i = 0; i < 5; i++) rateLimitedLog.warn('frames', error, { peer: 2 });
  rateLimitedLog.warn('others', new Error('plain'), {});
  expect(lines).toEqual([
    { ...line, peer: 2, suppressed: 0 },
    { message: 'plain', suppressed: 0 },
  ]);
  manual.advance(1000);
  rateLimitedLog.warn('frames', error, { peer: 3 });
  expect(lines.at(-1)).toEqual({ ...line, peer: 3, suppressed: 4 });
});

it('untrusted text becomes one line without control characters, and is unchanged as JSON', () => {
  const hostile = '\u001b]0;owned\u0007 a\r\nb \u009b31m \u202egnp\u2028\u{e0001}\ud800';
  const shown = printable(hostile);
  expect(shown).toBe('\\u001b]0;owned\\u0007 a\\u000d\\u000ab \\u009b31m \\u202egnp\\u2028\\udb40\\udc01\\ud800');
  expect(JSON.parse(printable(JSON.stringify(hostile)))).toBe(hostile);
  expect(printable('Zürich\t½ 東京 🙂')).toBe('Zürich\t½ 東京 🙂');
});
