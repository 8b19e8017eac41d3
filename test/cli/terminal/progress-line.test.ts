import { stripVTControlCharacters } from 'node:util';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { createProgressLine } from '../../../src/cli/terminal/progress-line.ts';

const TEXT = `reading /${'directory/'.repeat(10)}log: 1 MiB of 64 MiB`;

afterEach(() => vi.unstubAllEnvs());

function outputOn(term: string, columns: number): string {
  vi.stubEnv('TERM', term);
  const written: unknown[] = [];
  const line = createProgressLine({ isTTY: true, columns, write: (text) => written.push(text) > 0 });
  line.show('read', TEXT);
  line.end();
  return written.join('');
}

describe('a progress line', () => {
  it.each([41, 80, TEXT.length])('does not wrap at %i columns, and keeps its phase and numbers', (columns) => {
    const shown = stripVTControlCharacters(outputOn('xterm', columns)).trim();
    expect(shown.length).toBeLessThan(columns);
    expect(shown).toMatch(/^reading .*….* 1 MiB of 64 MiB$/);
  });

  it('is complete if the terminal reports no size', () => {
    expect(outputOn('xterm', 0)).toContain(TEXT);
  });

  it('is plain text on a dumb terminal', () => {
    expect(outputOn('dumb', 80)).toBe(`${TEXT}\n`);
  });
});
