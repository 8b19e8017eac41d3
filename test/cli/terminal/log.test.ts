import { describe, expect, it } from 'vitest';
import { createFileSink, createLogger, createOutput, createPretty } from '../../../src/cli/terminal/log.ts';

describe('log lines', () => {
  it('are dropped if they cannot be written, and counted once writing resumes', () => {
    const written: string[] = [];
    let isFull = false;
    const target = (text: string) => !isFull && written.push(text) > 0;
    const output = createOutput((line) => `> ${line}`, target);
    output.write('one\n');
    isFull = true;
    for (const line of ['two\n', 'three\n']) output.write(line);
    isFull = false;
    output.write('four\n');
    output.write('five\n');
    expect(written).toEqual(['> one\n', expect.stringMatching(/^> {.*"dropped":2,.*}\n$/), '> four\n', '> five\n']);
  });

  it('start on a new line after a full disk truncated the previous one', () => {
    let file = '';
    let room = 6;
    const target = createFileSink((text) => {
      const taken = text.slice(0, room);
      room -= taken.length;
      if (taken === '') throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
      file += taken;
      return taken.length;
    });
    expect(['one\n', 'two\n', 'three\n'].map(target)).toEqual([true, false, false]);
    room = 100;
    expect(target('four\n')).toBe(true);
    expect(file).toBe('one\ntw\nfour\n');
  });

  it('contain colors but no other control characters when pretty-printed', async () => {
    const hostile = 'a\u001b[2J\u009b2J\u202eb\u007f';
    const line = JSON.stringify({ level: 'info', time: '2026-01-31T12:00:00.000Z', text: hostile, msg: hostile });
    const escaped = 'a\\u001b[2J\\u009b2J\\u202eb\\u007f';
    expect((await createPretty(false))(line)).toMatch(/^\[[\d:.]+\] INFO: \S+ \{"text":"\S+"\}\n$/);
    expect((await createPretty(false))(line).split(escaped)).toHaveLength(3);
    const coloured = (await createPretty(true))(line).split('\u001b');
    expect(coloured.length).toBeGreaterThan(2);
    for (const part of coloured.slice(1)) expect(part).toMatch(/^\[\d+m/);
  });
});

it('escapes terminal controls in log lines, which still parse to the same fields', () => {
  const user = 'a\u009b\u202e\u2028\n';
  const lines: string[] = [];
  createLogger('info', {}, { write: (line) => lines.push(line) }).info({ audit: 'backup', user }, user);
  expect(lines.join()).toMatch(/^[ -~]+\n$/);
  expect(JSON.parse(lines.join())).toMatchObject({ user, msg: user });
});
