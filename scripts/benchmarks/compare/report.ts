/** Formats the results as the Markdown of docs/reference/benchmarks.md, "Results". */
import { availableParallelism, cpus, totalmem, type } from 'node:os';
import type { System } from './systems.ts';

export interface Row {
  readonly label: string;
  /** For each system, the operations per second of every round; empty if it does not support the workload. */
  readonly rates: readonly (readonly number[])[];
}

export interface Settings {
  readonly rounds: number;
  readonly seconds: number;
  readonly valueBytes: number;
}

function median(numbers: readonly number[]): number | null {
  const sorted = numbers.toSorted((a, b) => a - b);
  const lower = sorted[Math.floor((sorted.length - 1) / 2)];
  const upper = sorted[Math.floor(sorted.length / 2)];
  return lower === undefined || upper === undefined ? null : (lower + upper) / 2;
}

/** More digits would only show noise. */
const RATE_FORMAT = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 3 });

function formatRates(rates: readonly number[]): string {
  const rate = median(rates);
  return rate === null ? '–' : RATE_FORMAT.format(rate);
}

function describeMachine(): string {
  const memoryGiB = Math.round(totalmem() / 2 ** 30);
  return `${availableParallelism()} cores (${cpus()[0]?.model.trim()}), ${memoryGiB} GiB of memory, ${type()}`;
}

export function formatReport(systems: readonly System[], rows: readonly Row[], settings: Settings): string {
  const { rounds, seconds, valueBytes } = settings;
  const table = [
    ['Operations per second', ...systems.map(({ name }) => name)],
    ['---', ...systems.map(() => '---:')],
    ...rows.map(({ label, rates }) => [label, ...rates.map(formatRates)]),
  ];
  return [
    ...table.map((cells) => `| ${cells.join(' | ')} |`),
    '',
    `- Method: median of ${rounds} rounds of ${seconds} seconds, with ${valueBytes}-byte values.`,
    `- Hardware: ${describeMachine()}.`,
    `- Versions: ${systems.map(({ name, version }) => `${name} ${version}`).join(', ')}.`,
  ].join('\n');
}
