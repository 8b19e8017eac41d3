import { describe, expect, it, onTestFinished } from 'vitest';
import { LineFile } from '../../../src/cli/files/line-file.ts';

function newFile(): LineFile {
  const file = new LineFile();
  onTestFinished(() => file.close());
  return file;
}

describe('LineFile', () => {
  it('returns lines in order across several blocks', () => {
    const file = newFile();
    const lines = Array.from({ length: 20_000 }, (_, i) => `${i} ${'é'.repeat(i % 50)}`);
    for (const line of lines) file.add(line);
    expect(file.lineCount).toBe(lines.length);
    expect([...file.read()]).toEqual(lines);
  });

  it('starts over after it is cleared', () => {
    const file = newFile();
    for (let i = 0; i < 10_000; i++) file.add(`old ${i}`);
    file.clear();
    expect([file.lineCount, ...file.read()]).toEqual([0]);
    file.add('new');
    expect([file.lineCount, ...file.read()]).toEqual([1, 'new']);
  });
});
