/** Formats the results as the Markdown of docs/reference/benchmarks.md. */
import { availableParallelism, cpus, totalmem, type } from 'node:os';
import type { System } from './systems.ts';

export interface Settings {
  readonly rounds: number;
  readonly seconds: number;
  readonly valueBytes: number;
}

function median(numbers: readonly number[]): number {
  const sorted = numbers.toSorted((a, b) => a - b);
  const lower = sorted[Math.floor((sorted.length - 1) / 2)];
  const upper = sorted[Math.floor(sorted.length / 2)];
  return lower === undefined || upper === undefined ? Number.NaN : (lower + upper) / 2;
}

/** More digits would only show noise. */
const NUMBER_FORMAT = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 3 });

export function formatMedian(numbers: readonly number[]): string {
  return NUMBER_FORMAT.format(median(numbers));
}

/** Formats the median and the range of the rounds. There are none if a system does not support the workload. */
export function formatRates(rates: readonly number[]): string {
  if (rates.length === 0) return '–';
  const range = [Math.min(...rates), Math.max(...rates)].map(NUMBER_FORMAT.format);
  return `${formatMedian(rates)} (${range.join('–')})`;
}

export function describeMachine(): string {
  const memoryGiB = Math.round(totalmem() / 2 ** 30);
  return `${availableParallelism()} cores (${cpus()[0]?.model.trim()}), ${memoryGiB} GiB of memory, ${type()}`;
}

/** Each row has a label, and then a cell for each system. */
export function formatReport(
  title: string,
  systems: readonly Pick<System, 'name' | 'version'>[],
  rows: readonly (readonly string[])[],
  settings: Settings,
): string {
  const { rounds, seconds, valueBytes } = settings;
  const table = [[title, ...systems.map(({ name }) => name)], ['---', ...systems.map(() => '---:')], ...rows];
  return [
    ...table.map((cells) => `| ${cells.join(' | ')} |`),
    '',
    `- Method: median and range of ${rounds} rounds of ${seconds} s, with ${valueBytes}-byte values.`,
    `- Hardware: ${describeMachine()}.`,
    `- Versions: ${systems.map(({ name, version }) => `${name} ${version}`).join(', ')}.`,
  ].join('\n');
}
