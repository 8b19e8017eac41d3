import { emitKeypressEvents, type Key } from 'node:readline';
import type { ReadStream, WriteStream } from 'node:tty';
import type { Line, Size } from './screen.ts';

/** Full-screen terminal input and output for `raftkv top`. */

/** ECMA-48 control sequences. xterm's alternate screen preserves the terminal's previous contents. */
const ENTER_SCREEN = '\u001b[?1049h\u001b[?25l';
const LEAVE_SCREEN = '\u001b[?25h\u001b[?1049l';
const CURSOR_HOME = '\u001b[H';
const CLEAR_LINE = '\u001b[K';
const CLEAR_BELOW = '\u001b[J';
const RESET_STYLE = '\u001b[0m';
const STYLES: Readonly<Record<Line['tone'], string>> = {
  plain: '',
  title: '\u001b[1m',
  head: '\u001b[2m',
  leader: '\u001b[32m',
  warning: '\u001b[33m',
  problem: '\u001b[31m',
};
/** Used if the terminal does not report its size. */
const DEFAULT_SIZE: Size = { columns: 80, rows: 24 };

/**
 * Switches the terminal to full-screen raw mode. It is restored on `close` or when the process exits.
 * @param onKey receives the key's name, such as `up` or `q`, or else the character typed
 */
export function openTerminal(
  input: ReadStream,
  output: WriteStream,
  onKey: (name: string) => void,
  onResize: () => void,
) {
  const wasRaw = input.isRaw;
  const hasColors = output.hasColors();
  const onKeypress = (text: string | undefined, key: Key) =>
    onKey(key.ctrl ? `ctrl-${key.name}` : (key.name ?? text ?? ''));
  let isOpen = true;
  const close = () => {
    if (!isOpen) return;
    isOpen = false;
    process.off('exit', close);
    input.off('keypress', onKeypress);
    output.off('resize', onResize);
    // This fails if the terminal has closed, or if the shell has taken it back because npx was killed.
    input.once('error', () => {}).setRawMode(wasRaw);
    input.pause();
    output.write(LEAVE_SCREEN);
  };
  process.on('exit', close);
  emitKeypressEvents(input);
  input.on('keypress', onKeypress);
  output.on('resize', onResize);
  input.setRawMode(true);
  input.resume();
  output.write(ENTER_SCREEN);
  return {
    get size(): Size {
      return { columns: output.columns || DEFAULT_SIZE.columns, rows: output.rows || DEFAULT_SIZE.rows };
    },
    draw(lines: readonly Line[]) {
      const styled = lines.map(({ text, tone }) => {
        const style = hasColors ? STYLES[tone] : '';
        return `${style}${text}${style === '' ? '' : RESET_STYLE}${CLEAR_LINE}`;
      });
      if (isOpen) output.write(`${CURSOR_HOME}${styled.join('\r\n')}${CLEAR_BELOW}`);
    },
    close,
  };
}
