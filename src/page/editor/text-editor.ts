import { deleteCharBackwardStrict, history, historyKeymap, insertNewline, standardKeymap } from '@codemirror/commands';
import { ensureSyntaxTree } from '@codemirror/language';
import { Compartment, EditorState } from '@codemirror/state';
import { Decoration, EditorView, keymap } from '@codemirror/view';
import { type Editable, isSameEditable } from '../store/editable.ts';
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
  readonly #onPageKeyDown = (event: KeyboardEvent) => onPageKeyDown(this.#view, event);

  /** @param onInput receives the typed text, in the notation of the value that was on screen */
  constructor(host: HTMLElement, onInput: (value: Editable) => void) {
    const listener = EditorView.updateListener.of(({ docChanged, state }) => {
      if (!docChanged || this.#value === null) return;
      this.#value = { ...this.#value, text: state.doc.toString() };
      onInput(this.#value);
    });
    this.#view = mountView(host, 'Value', [KEYS, SEARCH, listener, options.of([]), errorMark.of([])]);
    this.#resizes.observe(this.#view.scrollDOM);
    addEventListener('keydown', this.#onPageKeyDown);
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
    removeEventListener('keydown', this.#onPageKeyDown);
    this.#resizes.disconnect();
    this.#view.destroy();
  }
}
