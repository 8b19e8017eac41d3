import type { ClusterView } from '../../server/feed/types.ts';
import { highestCommitIndex } from '../model/node-cells.ts';
import { countText } from '../model/text.ts';
import { requireElement, setText } from './elements.ts';

/**
 * The two numbers of Raft: how far the log is committed, which moves
 * all the time, and the term, which should stand still.
 */
export function showKeyMetrics(view: ClusterView): void {
  setText(requireElement('term'), countText(view.term));
  setText(requireElement('committed'), countText(highestCommitIndex(view)));
}
