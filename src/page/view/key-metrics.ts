import type { ClusterView } from '../../server/feed/types.ts';
import { keyMetricText } from '../model/node-cells.ts';
import { requireElement, setText } from './elements.ts';

/**
 * Shows the two key Raft metrics: the commit index, which should keep rising, and the term, which should stay constant.
 */
export function showKeyMetrics(view: ClusterView): void {
  setText(requireElement('term'), keyMetricText(view, 'term'));
  setText(requireElement('committed'), keyMetricText(view, 'commitIndex'));
}
