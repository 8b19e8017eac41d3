import { deleteCharBackwardStrict, history, historyKeymap, insertNewline, standardKeymap } from '@codemirror/commands';
import { ensureSyntaxTree } from '@codemirror/language';
import { search, searchKeymap } from '@codemirror/search';
import { Compartment, EditorState } from '@codemirror/state';
import { Decoration, EditorView, keymap } from '@codemirror/view';
import { commonExtensions, JSON_SYNTAX, mountView } from './setup.ts';

/** The default bindings of Enter and Backspace also change the spaces nearby, which may be data. */
const KEYS = keymap.of([
  { key: 'Enter', run: insertNewline, shift: insertNewline },
  { key: 'Backspace', run: deleteCharBackwardStrict, shift: deleteCharBackwardStrict },
  ...standardKeymap,
  ...historyKeymap,
  // The browser's own search sees only the lines that are on screen.
  ...searchKeymap,
]);

/** How long the search for a syntax error may block the page. */
const PARSE_MS_MAX = 200;
const ERROR_LINE = Decoration.line({ class: 'cm-errorLine' });

const options = new Compartment();
const errorMark = new Compartment();

export class TextEditor {
  readonly #view: EditorView;
  readonly #onInput: (text: string) => void;
  #text: string | null = null;
  /** A conflict's difference takes space from the editor, which would hide the line that is being typed. */
  readonly #resizes = new ResizeObserver(() => {
    if (this.#view.hasFocus) this.#view.dispatch({ scrollIntoView: true });
  });

  constructor(host: HTMLElement, onInput: (text: string) => void) {
    this.#view = mountView(host);
    this.#onInput = onInput;
    this.#resizes.observe(host);
  }

  /** Text that the user did not type resets the history. Otherwise, Ctrl+Z would revert another client's write. */
  show(text: string): void {
    if (text === this.#text) return;
    this.#text = text;
    const { state } = this.#view;
    const listener = EditorView.updateListener.of((update) => {
      if (!update.docChanged) return;
      this.#text = update.state.doc.toString();
      this.#onInput(this.#text);
    });
    const extensions = [
      commonExtensions('Value'),
      KEYS,
      history(),
      search({ literal: true }),
      listener,
      options.of(options.get(state) ?? []),
      errorMark.of([]),
    ];
    const selection = { anchor: Math.min(state.selection.main.head, text.length) };
    this.#view.setState(EditorState.create({ doc: text, selection, extensions }));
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
    this.#resizes.disconnect();
    this.#view.destroy();
  }
}
