import type { Key } from 'node:readline';
import type { Interface, ReadLineOptions } from 'node:readline/promises';
import { ReadStream } from 'node:tty';

/** Opens node:readline's line editor, and corrects it where it would report a line that the user did not enter. */

/** A paste is taken to have ended after this long without a key. */
export const PASTE_PAUSE_MS = 300;
const CTRL_C = '\x03';
/** Ordinary characters in a value, but Node.js 24 ends the line at them. */
const UNICODE_LINE_BREAK = /^[\u2028\u2029]$/;

/** @param onLine receives each line that is ended with Enter. The editor's own `line` event also reports others. */
export function openLineEditor(options: ReadLineOptions, onLine: (line: string) => void): Interface {
  const { input } = options;
  // Loaded on demand, because most commands never prompt.
  const editor = process.getBuiltinModule('node:readline/promises').createInterface({ ...options, terminal: true });
  // After Ctrl-Z and `fg`, node:readline pauses the input, and the process would exit with nothing left to wait for.
  editor.on('SIGCONT', () => editor.resume());
  // When the terminal closes, node:readline submits the unfinished line.
  const dropLine = () => setLine(editor, '');
  input.prependListener('end', dropLine).prependListener('keypress', recognizeInterrupt);
  // A closed terminal can also fail a read. Resetting its modes in `close` then fails too.
  editor.on('error', () => {}).once('error', () => queueMicrotask(() => editor.close()));
  editor.on('line', onLine).once('close', () => input.off('end', dropLine).off('keypress', recognizeInterrupt));
  insertTextAtCursor(editor, options);
  return editor;
}

/** Replaces the unfinished line, and shows nothing. The next `prompt(true)` draws it from the current row. */
export function setLine(editor: Interface, line: string, cursor = line.length): void {
  // `prevRows` is the number of rows that a redraw moves up and erases.
  Object.assign(editor, { line, cursor, prevRows: 0 });
}

/**
 * Passes what was typed before any prompt through `filter`, and leaves the result for an editor to read. The terminal
 * has edited that text itself, and holds back its unfinished line until now.
 */
export async function filterTypeahead(input: NodeJS.ReadableStream, filter: (typed: Buffer) => Buffer): Promise<void> {
  if (!(input instanceof ReadStream)) return;
  input.setRawMode(true).read(0);
  // The event loop may not poll for input before the first immediate.
  await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
  const typed: Buffer | null = input.read();
  if (typed !== null) input.unshift(filter(typed));
}

/** Drops the input that is waiting, and the rest of a paste that is still arriving. */
export function discardTypeahead(input: NodeJS.ReadableStream): Promise<void> {
  return new Promise((resolve) => {
    const postpone = () => timer.refresh();
    const timer = setTimeout(() => {
      input.off('data', postpone).pause();
      resolve();
    }, PASTE_PAUSE_MS);
    input.on('data', postpone).resume();
  });
}

/** The editor takes Ctrl-C for the rest of an escape sequence if it closely follows Esc. */
function recognizeInterrupt(_text: string | undefined, key: Key): void {
  if (key.sequence?.endsWith(CTRL_C)) Object.assign(key, { name: 'c', ctrl: true, meta: false, shift: false });
}

/** Node.js 20 appends pasted text to the end of the line, wherever the cursor is. */
function insertTextAtCursor(editor: Interface, { input, output }: ReadLineOptions): void {
  let { line, cursor } = editor;
  const insert = (text: string) =>
    Object.assign(editor, { line: line.slice(0, cursor) + text + line.slice(cursor), cursor: cursor + text.length });
  const beforeKey = (text: string | undefined, key: Key) => {
    ({ line, cursor } = editor);
    if (text === undefined || !UNICODE_LINE_BREAK.test(text)) return;
    // The editor ignores this key.
    key.name = 'escape';
    insert(text);
    output?.write(text);
  };
  const afterKey = (text: string | undefined) => {
    if (text !== undefined && cursor < line.length && editor.line === line + text) insert(text);
  };
  input.prependListener('keypress', beforeKey).on('keypress', afterKey);
  editor.once('close', () => input.off('keypress', beforeKey).off('keypress', afterKey));
}
