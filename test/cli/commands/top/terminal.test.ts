import { PassThrough } from 'node:stream';
import type { ReadStream, WriteStream } from 'node:tty';
import { describe, expect, it } from 'vitest';
import { openTerminal } from '../../../../src/cli/commands/top/terminal.ts';

function openFake(hasColours = false) {
  const modes: boolean[] = [];
  const written: string[] = [];
  const keys: string[] = [];
  const input = Object.assign(new PassThrough(), {
    isRaw: false,
    setRawMode(isRaw: boolean) {
      modes.push(isRaw);
      return this;
    },
  });
  const output = Object.assign(new PassThrough(), { columns: 40, rows: 10, hasColors: () => hasColours });
  output.on('data', (text) => written.push(String(text)));
  let resized = 0;
  const terminal = openTerminal(
    input as unknown as ReadStream,
    output as unknown as WriteStream,
    (name) => keys.push(name),
    () => resized++,
  );
  return { terminal, input, output, modes, written, keys, resized: () => resized };
}

describe('the terminal', () => {
  it('is restored when closed', () => {
    const before = process.listenerCount('exit');
    const { terminal, modes, written, input, output } = openFake();
    terminal.close();
    terminal.close();
    terminal.draw([]);
    expect(modes).toEqual([true, false]);
    expect(written).toEqual(['\u001b[?1049h\u001b[?25l', '\u001b[?25h\u001b[?1049l']);
    expect([input.listenerCount('keypress'), output.listenerCount('resize')]).toEqual([0, 0]);
    expect(process.listenerCount('exit')).toBe(before);
  });

  it('leaves the full screen even if its mode can no longer be restored', () => {
    const { terminal, written, input } = openFake();
    input.setRawMode = () => {
      input.emit('error', new Error('EIO'));
      return input;
    };
    terminal.close();
    expect(written.at(-1)).toBe('\u001b[?25h\u001b[?1049l');
  });

  it('is redrawn without clearing, so that it does not flicker', () => {
    const { terminal, written } = openFake();
    terminal.draw([
      { text: 'a', tone: 'title' },
      { text: 'b', tone: 'plain' },
    ]);
    expect(written.at(-1)).toBe('\u001b[Ha\u001b[K\r\nb\u001b[K\u001b[J');
    terminal.close();
  });

  it('uses colors only if they are supported', () => {
    const { terminal, written } = openFake(true);
    terminal.draw([{ text: 'a', tone: 'problem' }]);
    expect(written.at(-1)).toBe('\u001b[H\u001b[31ma\u001b[0m\u001b[K\u001b[J');
    terminal.close();
  });

  it('reports key names and its size', async () => {
    const { terminal, input, output, keys, resized } = openFake();
    input.write('\u001b[Aq\u0003');
    await new Promise((resolve) => setImmediate(resolve));
    expect(keys).toEqual(['up', 'q', 'ctrl-c']);
    output.emit('resize');
    expect([resized(), terminal.size]).toEqual([1, { columns: 40, rows: 10 }]);
    terminal.close();
  });
});
