import type { HistoryPoint } from '../model/history.ts';
import { countText, millisecondsText, rateText } from '../model/text.ts';

/**
 * The plots of the last ten minutes, one above the other, with one
 * axis of time: what they show, and in which words and colours.
 */

export interface Series {
  readonly name: string;
  /** Of base.css. */
  readonly color: 'reads' | 'writes' | 'soft';
  readonly value: (point: HistoryPoint) => number | null;
  readonly isThin?: boolean;
  /** The area below it is tinted. */
  readonly isFilled?: boolean;
}

export interface Chart {
  readonly title: string;
  readonly series: readonly Series[];
  readonly format: (value: number | null) => string;
  /** For values that differ by orders of magnitude. Others begin at 0. */
  readonly isLogarithmic?: boolean;
  /** The axis reaches at least to here, so that small values do not look large. */
  readonly axisMaxAtLeast: number;
}

const entriesText = (entries: number | null): string => (entries === null ? rateText(null) : countText(entries));

export const CHARTS: readonly Chart[] = [
  {
    title: 'Requests per second',
    format: rateText,
    axisMaxAtLeast: 10,
    series: [
      { name: 'reads', color: 'reads', value: ({ readsPerSecond }) => readsPerSecond, isFilled: true },
      { name: 'writes', color: 'writes', value: ({ writesPerSecond }) => writesPerSecond, isFilled: true },
    ],
  },
  {
    title: 'Latency',
    format: millisecondsText,
    axisMaxAtLeast: 10,
    isLogarithmic: true,
    series: [
      { name: 'reads p50', color: 'reads', value: ({ readMs }) => readMs.median },
      { name: 'reads p99', color: 'reads', value: ({ readMs }) => readMs.p99, isThin: true },
      { name: 'writes p50', color: 'writes', value: ({ writeMs }) => writeMs.median },
      { name: 'writes p99', color: 'writes', value: ({ writeMs }) => writeMs.p99, isThin: true },
    ],
  },
  {
    title: 'Replication lag',
    format: entriesText,
    axisMaxAtLeast: 100,
    series: [{ name: 'entries, slowest node', color: 'soft', value: ({ lagEntries }) => lagEntries, isFilled: true }],
  },
];
