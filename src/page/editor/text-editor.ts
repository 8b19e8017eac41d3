import { deleteCharBackwardStrict, history, historyKeymap, insertNewline, standardKeymap } from '@codemirror/commands';
import { ensureSyntaxTree } from '@codemirror/language';
import { Compartment, EditorState } from '@codemirror/state';
import { Decoration, EditorView, keymap } from '@codemirror/view';
import { type Editable, isSameEditable, toEditable } from '../store/editable.ts';
import { readDropped, textToInsert } from './drop.ts';
import { replaceText } from './place.ts';
import { onPageKeyDown, SEARCH } from './search.ts';
import { JSON_SYNTAX, mountView } from './setup.ts';

/** The default bindings of Enter and Backspace also change the spaces nearby, which may be data. */
const KEYS = keymap.of([
  { key: 'Enter', run: insertNewline, shift: insertNewline },
  { key: 'Backspace', run: deleteCharBackwardStrict, shift: deleteCharBackwardStrict },
  ...standardKeymap,
  ...historyKeymap,
]);

/** How long the search for a syntax error may block the page. */
const PARSE_MS_MAX = 200;
const ERROR_LINE = Decoration.line({ class: 'cm-errorLine' });

const options = new Compartment();
const errorMark = new Compartment();

export class TextEditor {
  readonly #view: EditorView;
  /** What the view holds. Null while its text is being replaced, which is no input. */
  #value: Editable | null = null;
  #height = 0;
  readonly #resizes = new ResizeObserver(() => this.#keepCursorInView());
  readonly #pageListeners = new AbortController();
  readonly #onInput: (value: Editable) => void;

  /**
   * @param onInput receives the typed text, in the notation of the value that was on screen
   * @param onDrop receives the reason why a dropped file was refused, or null if it was inserted
   */
  constructor(host: HTMLElement, onInput: (value: Editable) => void, onDrop: (refusal: string | null) => void) {
    this.#onInput = onInput;
    const listener = EditorView.updateListener.of(({ docChanged, state }) => {
      if (!docChanged || this.#value === null) return;
      this.#value = { ...this.#value, text: state.doc.toString() };
      onInput(this.#value);
    });
    this.#view = mountView(host, 'Value', [KEYS, SEARCH, listener, options.of([]), errorMark.of([])]);
    this.#resizes.observe(this.#view.scrollDOM);
    const { signal } = this.#pageListeners;
    addEventListener('keydown', (event) => onPageKeyDown(this.#view, event), { signal });
    // The browser would open a file that misses the editor, possibly in place of the page.
    const takeFiles = (event: DragEvent) => {
      if (!event.dataTransfer?.types.includes('Files')) return;
      event.preventDefault();
      event.stopPropagation();
      if (event.type === 'drop') void this.#insertFile(event).then(onDrop);
    };
    addEventListener('dragover', takeFiles, { signal, capture: true });
    addEventListener('drop', takeFiles, { signal, capture: true });
  }

  /** Returns the reason if the file is refused. */
  async #insertFile(event: DragEvent): Promise<string | null> {
    const view = this.#view;
    if (!event.composedPath().includes(view.scrollDOM)) return 'Drop it on the value.';
    const file = await readDropped(Array.from(event.dataTransfer?.files ?? []));
    // Another item may have been opened during the read.
    if (this.#pageListeners.signal.aborted || this.#value === null) return null;
    if (view.state.readOnly) return 'The value is read-only.';
    if ('why' in file) return file.why;
    const from = view.posAtCoords({ x: event.clientX, y: event.clientY }, false);
    const insert = textToInsert(this.#value, from, file.bytes);
    if (insert === null && this.#value.text !== '')
      return 'Saving it as part of this value would change its bytes. Clear the value, and drop the file again.';
    view.focus();
    // An empty value can take the file's notation.
    if (insert === null) this.#onInput(toEditable(file.bytes));
    else
      view.dispatch({
        changes: { from, insert },
        selection: { anchor: from, head: from + insert.length },
        userEvent: 'input.drop',
      });
    return null;
  }

  /**
   * A value that the user did not type resets the history. Otherwise, Ctrl+Z would revert another client's write, or
   * bring back text of another notation.
   */
  show(value: Editable): void {
    if (this.#value && isSameEditable(value, this.#value)) return;
    this.#value = null;
    replaceText(this.#view, value.text, history());
    this.#value = value;
  }

  /** A conflict's difference takes space from the editor, which would hide the line that is being typed. */
  #keepCursorInView(): void {
    const { hasFocus, state, scrollDOM } = this.#view;
    const { top, height } = scrollDOM.getBoundingClientRect();
    const cursor = hasFocus ? this.#view.coordsAtPos(state.selection.main.head) : null;
    const wasInView = cursor !== null && cursor.bottom > top && cursor.top < top + this.#height;
    this.#height = height;
    if (wasInView) this.#view.dispatch({ scrollIntoView: true });
  }

  focus(): void {
    this.#view.focus();
  }

  configure(isJson: boolean, isReadOnly: boolean): void {
    this.#view.dispatch({
      effects: options.reconfigure([isJson ? JSON_SYNTAX : [], EditorState.readOnly.of(isReadOnly)]),
    });
  }

  /** Marks the first syntax error, and returns its place. Not every browser's `JSON.parse` reports one. */
  markError(): { line: number; column: number } | null {
    const { state } = this.#view;
    const node = ensureSyntaxTree(state, state.doc.length, PARSE_MS_MAX)?.cursor();
    while (node && !node.type.isError && node.next());
    if (!node?.type.isError) return null;
    const line = state.doc.lineAt(node.from);
    const mark = EditorView.decorations.compute(['doc'], ({ doc }) =>
      Decoration.set(ERROR_LINE.range(doc.line(Math.min(line.number, doc.lines)).from)),
    );
    this.#view.dispatch({ effects: errorMark.reconfigure(mark) });
    return { line: line.number, column: node.from - line.from + 1 };
  }

  clearError(): void {
    this.#view.dispatch({ effects: errorMark.reconfigure([]) });
  }

  destroy(): void {
    this.#pageListeners.abort();
    this.#resizes.disconnect();
    this.#view.destroy();
  }
}
