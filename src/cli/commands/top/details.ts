import { countText, millisecondsText, rateText, UNKNOWN_PLACEHOLDER } from '../../../base/format.ts';
import type { Quantiles } from '../../../page/model/history.ts';
import { buildNodeCells, COLUMNS, roleText } from '../../../page/model/node-cells.ts';
import type { ClusterView, NodeSample, NodeView } from '../../../server/feed/types.ts';
import { wrapLines } from '../../terminal/output.ts';
import type { NodeMetrics, Operation } from './metrics.ts';

/** Renders the details of the selected node, below the table of `raftkv top`. */

const LABEL_WIDTH = 11;
/** The number of recent elections shown, chosen to fit on one or two lines. */
const ELECTIONS_SHOWN = 3;

const OPERATION_LABELS: Readonly<Record<Operation, string>> = {
  get: 'get',
  set: 'set',
  delete: 'delete',
  arithmetic: 'incr and decr',
  touch: 'touch',
  flush: 'flush',
};

export interface Row {
  readonly node: NodeView;
  readonly metrics: NodeMetrics;
  readonly view: ClusterView;
}

/** Renders the same node details as the live page, plus request rates and latencies. */
export function renderNodeDetails({ node, metrics, view }: Row, columnsMax: number): string[] {
  const { id, addresses, sample } = node;
  const parts: [label: string, words: readonly string[]][] = [
    [`Node ${id}`, [roleText(node, view)]],
    ['addresses', [`clients ${addresses.client}`, `peers ${addresses.peer}`, `admin ${addresses.admin}`]],
  ];
  if (sample !== null) {
    parts.push(['requests', operationsText(metrics)]);
    parts.push(['durations', [`gets ${quantilesText(metrics.reads)}`, `writes ${quantilesText(metrics.writes)}`]]);
    buildNodeCells(node, view).forEach(({ text, detail }, i) => {
      parts.push([COLUMNS[i]?.name.toLowerCase() ?? '', [detail === '' ? text : `${text} (${detail})`]]);
    });
    if (sample.elections.length > 0)
      parts.push(['leaders', sample.elections.slice(-ELECTIONS_SHOWN).toReversed().map(electionText)]);
  }
  return parts.flatMap(([label, words]) => {
    const lines = wrapLines(words, ', ', columnsMax - LABEL_WIDTH);
    return lines.map((line, i) => `${(i === 0 ? label : '').padEnd(LABEL_WIDTH)}${line}`);
  });
}

function operationsText({ operationsPerSecond }: NodeMetrics): string[] {
  if (operationsPerSecond === null) return [UNKNOWN_PLACEHOLDER];
  const kinds = Object.entries(OPERATION_LABELS) as [Operation, string][];
  return kinds.map(([kind, name]) => `${name} ${rateText(operationsPerSecond[kind])}/s`);
}

const quantilesText = ({ median, p99 }: Quantiles) => `p50 ${millisecondsText(median)} p99 ${millisecondsText(p99)}`;

function electionText({ atMs, leader, term }: NodeSample['elections'][number]): string {
  const time = new Date(atMs).toISOString().slice(11, 19);
  return leader === null ? `none from ${time} UTC` : `node ${leader} from ${time} UTC in term ${countText(term)}`;
}
