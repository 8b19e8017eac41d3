import { uncollapseUnchanged, unifiedMergeView } from '@codemirror/merge';
import { EditorState, type Extension } from '@codemirror/state';
import { EditorView } from '@codemirror/view';
import type { Comparison } from './comparison.ts';
import { replaceText } from './place.ts';
import { mountView } from './setup.ts';

/**
 * A read-only document that marks what saving the user's text would remove from the stored one, and add to it.
 *
 * No method throws. After an error in one effect, Preact skips those of the editor too, even under an error boundary.
 */
export class DifferenceView {
  readonly #host: HTMLElement;
  #view: EditorView | null = null;
  /** The start of each run of unchanged lines that the user has expanded. */
  #expanded: number[] = [];
  #onFailure: (() => void) | null = null;

  constructor(host: HTMLElement) {
    this.#host = host;
    window.addEventListener('error', this.#onUncaughtError);
  }

  /** @param onFailure is called after any error, now or later. The view may then be wrong, so remove it. */
  show({ stored, mine, changes }: Comparison, onFailure: () => void): void {
    this.#onFailure = onFailure;
    try {
      this.#view ??= this.#mount();
      const marks = unifiedMergeView({
        original: stored,
        mergeControls: false,
        gutter: false,
        collapseUnchanged: { margin: 1, minSize: 3 },
        // CodeMirror modifies the array.
        diffConfig: { override: () => [...changes] },
      });
      const follow = replaceText(this.#view, mine, withWholeDeletions(marks));
      this.#view.dispatch({ effects: this.#expanded.splice(0).map((start) => uncollapseUnchanged.of(follow(start))) });
    } catch (error) {
      this.#fail(error);
    }
  }

  destroy(): void {
    this.#onFailure = null;
    window.removeEventListener('error', this.#onUncaughtError);
    try {
      this.#view?.destroy();
    } catch (error) {
      this.#fail(error);
    }
  }

  #mount(): EditorView {
    const listener = EditorView.updateListener.of(({ transactions }) => {
      for (const effect of transactions.flatMap(({ effects }) => effects))
        if (effect.is(uncollapseUnchanged)) this.#expanded.push(effect.value);
    });
    // CodeMirror would continue without a plugin that has thrown, such as the one that marks inserted text.
    const sink = EditorView.exceptionSink.of((error) => this.#fail(error));
    return mountView(this.#host, 'Difference', [EditorState.readOnly.of(true), listener, sink]);
  }

  #fail(error: unknown): void {
    console.error(error);
    this.#onFailure?.();
  }

  /**
   * CodeMirror also draws in its own callbacks, as when scrolling, and only the window sees those errors. An event
   * without an error comes from a `ResizeObserver` loop or a script of another origin, and is harmless.
   */
  readonly #onUncaughtError = ({ error }: ErrorEvent): void => {
    if (error) this.#onFailure?.();
  };
}

/**
 * @codemirror/merge 6.13.0 folds the middle of a deleted block of over 2,000 lines, but cuts it at positions in the
 * document instead of the block, and so garbles lines. It ignores its option `deletedChunkMaxLines`, so this sets the
 * value in its internal configuration. `compare` already limits the deleted lines.
 */
function withWholeDeletions(marks: Extension): Extension {
  for (const { value } of marks as readonly { value?: { deletedChunkMaxLines?: number } }[])
    if (value?.deletedChunkMaxLines) value.deletedChunkMaxLines = Number.POSITIVE_INFINITY;
  return marks;
}
