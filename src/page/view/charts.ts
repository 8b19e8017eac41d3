import {
  bytesText,
  countText,
  millisecondsText,
  rateText,
  shortCountText,
  UNKNOWN_PLACEHOLDER,
} from '../../base/format.ts';
import type { HistoryPoint } from '../model/history.ts';

/** Defines the charts on the live page's timeline: their titles, series, colors and value formats. */

export interface Series {
  readonly name: string;
  /** The name of a color variable in base.css. */
  readonly color: 'reads' | 'writes' | 'soft';
  readonly value: (point: HistoryPoint) => number | null;
  readonly isThin?: boolean;
  /** Whether the area below the line is shaded. */
  readonly isFilled?: boolean;
  /** Holds each value until the next point. A slope would show a flush as a decline that starts before the flush. */
  readonly isStepped?: boolean;
}

export interface Chart {
  readonly title: string;
  readonly series: readonly Series[];
  readonly format: (value: number | null) => string;
  /** Formats the y axis labels, if `format` would make them too wide. */
  readonly formatTick?: (value: number) => string;
  /** The allowed distances between y axis labels, if not round decimal numbers. */
  readonly tickSteps?: number[];
  /** Use a logarithmic axis, for values that span orders of magnitude. Linear axes start at 0. */
  readonly isLogarithmic?: boolean;
  /** The y axis extends at least to this value, so that small values do not look large. */
  readonly axisMaxAtLeast: number;
}

const orUnknown = (format: (value: number) => string) => (value: number | null) =>
  value === null ? UNKNOWN_PLACEHOLDER : format(value);

const POWERS_OF_TWO = Array.from({ length: 50 }, (_, i) => 2 ** i);

export const CHARTS: readonly Chart[] = [
  {
    title: 'Requests per second',
    format: rateText,
    formatTick: shortCountText,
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
    title: 'Item count',
    format: orUnknown(countText),
    formatTick: shortCountText,
    axisMaxAtLeast: 10,
    series: [{ name: 'items', color: 'soft', value: ({ items }) => items, isFilled: true, isStepped: true }],
  },
  {
    title: 'Store size',
    format: orUnknown(bytesText),
    tickSteps: POWERS_OF_TWO,
    axisMaxAtLeast: 1024,
    series: [{ name: 'used', color: 'soft', value: ({ storeBytes }) => storeBytes, isFilled: true, isStepped: true }],
  },
  {
    title: 'Replication lag',
    formatTick: shortCountText,
    format: orUnknown(countText),
    axisMaxAtLeast: 100,
    series: [{ name: 'entries, slowest node', color: 'soft', value: ({ lagEntries }) => lagEntries, isFilled: true }],
  },
];
