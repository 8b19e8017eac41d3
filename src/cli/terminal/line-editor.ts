import type { Key } from 'node:readline';
import type { Interface, ReadLineOptions } from 'node:readline/promises';

/** Opens node:readline's line editor, and corrects it where it would report a line that the user did not enter. */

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
  input.prependListener('end', dropLine);
  // A closed terminal can also fail a read. Resetting its modes in `close` then fails too.
  editor.on('error', () => {}).once('error', () => queueMicrotask(() => editor.close()));
  editor.on('line', onLine).once('close', () => input.off('end', dropLine));
  insertTextAtCursor(editor, options);
  return editor;
}

/** Replaces the unfinished line, and shows nothing. The next `prompt(true)` draws it from the current row. */
export function setLine(editor: Interface, line: string, cursor = line.length): void {
  // `prevRows` is the number of rows that a redraw moves up and erases.
  Object.assign(editor, { line, cursor, prevRows: 0 });
}

/** Resolves once the event loop has polled for input, which it may not do before the first immediate. */
export function untilTypeaheadIsRead(): Promise<undefined> {
  return new Promise((resolve) => setImmediate(() => setImmediate(resolve, undefined)));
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
