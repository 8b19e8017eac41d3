import { unifiedMergeView } from '@codemirror/merge';
import { EditorState } from '@codemirror/state';
import { commonExtensions } from './setup.ts';

/** After this long, the comparison settles for a coarser result, so that typing stays fluent. */
const COMPARISON_MS_MAX = 50;

/** A read-only document that marks what saving `mine` would remove from `stored`, and add to it. */
export function differenceOf(stored: string, mine: string): EditorState {
  const marks = unifiedMergeView({
    original: stored,
    mergeControls: false,
    gutter: false,
    collapseUnchanged: { margin: 1, minSize: 3 },
    diffConfig: { timeout: COMPARISON_MS_MAX },
  });
  return EditorState.create({
    doc: mine,
    extensions: [commonExtensions('Difference'), EditorState.readOnly.of(true), marks],
  });
}
