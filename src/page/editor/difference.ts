import { uncollapseUnchanged, unifiedMergeView } from '@codemirror/merge';
import { EditorState } from '@codemirror/state';
import { EditorView } from '@codemirror/view';
import type { Comparison } from './comparison.ts';
import { replaceText } from './place.ts';
import { mountView } from './setup.ts';

/** A read-only document that marks what saving the user's text would remove from the stored one, and add to it. */
export class DifferenceView {
  readonly #view: EditorView;
  /** The start of each run of unchanged lines that the user has expanded. */
  #expanded: number[] = [];

  constructor(host: HTMLElement) {
    const listener = EditorView.updateListener.of(({ transactions }) => {
      for (const effect of transactions.flatMap(({ effects }) => effects))
        if (effect.is(uncollapseUnchanged)) this.#expanded.push(effect.value);
    });
    this.#view = mountView(host, 'Difference', [EditorState.readOnly.of(true), listener]);
  }

  show({ stored, mine, changes }: Comparison): void {
    const marks = unifiedMergeView({
      original: stored,
      mergeControls: false,
      gutter: false,
      collapseUnchanged: { margin: 1, minSize: 3 },
      // CodeMirror modifies the array.
      diffConfig: { override: () => [...changes] },
    });
    const follow = replaceText(this.#view, mine, marks);
    this.#view.dispatch({ effects: this.#expanded.splice(0).map((start) => uncollapseUnchanged.of(follow(start))) });
  }

  destroy(): void {
    this.#view.destroy();
  }
}
