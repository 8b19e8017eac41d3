import { Compartment, EditorSelection, type Extension, Text } from '@codemirror/state';
import type { EditorView } from '@codemirror/view';
import { changeOf, trackPositions } from './positions.ts';

/** Replaces the text of a view, and keeps the reader's place: the scroll position and the selection. */

const perText = new Compartment();

/** Every view that `replaceText` is used on needs this extension. */
export const REPLACEABLE: Extension = perText.of([]);

/**
 * Unlike a new state, a change keeps the measured heights of the lines, and an open search.
 * @param extensions start afresh with the new text, in place of those of the previous call
 * @returns a function that maps a position in the old text to the new one
 */
export function replaceText(view: EditorView, text: string, extensions: Extension): (position: number) => number {
  const { doc, selection } = view.state;
  const follow = trackPositions(doc, Text.of(text.split('\n')));
  const scroll = view.scrollSnapshot();
  const isScrolled = view.scrollDOM.scrollTop > 0;
  // The view scrolls with its top line, so no change may span the start of that line.
  const top = doc.lineAt(scroll.value.range.head).from;
  const [old, nextTop] = [doc.toString(), follow(top)];
  const changes = view.state.changes([
    changeOf(old.slice(0, top), text.slice(0, nextTop), 0),
    changeOf(old.slice(top), text.slice(nextTop), top),
  ]);
  view.dispatch({
    changes,
    selection: EditorSelection.single(follow(selection.main.anchor), follow(selection.main.head)),
    effects: perText.reconfigure([]),
  });
  // Restoring takes until the next frame, and would cancel the first scrolling in a value that has just been opened.
  const restore = isScrolled ? scroll.map(changes) : undefined;
  view.dispatch({ effects: [perText.reconfigure(extensions), ...(restore ? [restore] : [])] });
  return follow;
}
