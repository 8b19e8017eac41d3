import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Everything that a run observes goes to `events.jsonl`, from which the verdict and the report are derived. */

export interface ProcessSample {
  readonly rssBytes: number;
  /** The highest resident size since the process started, including moments between samples. */
  readonly peakBytes: number;
  readonly descriptors: number;
  /** The JavaScript heap and its buffers, including garbage. Absent if the process did not respond. */
  readonly heapBytes?: number;
  readonly diskBytes?: number;
}

export interface Sample {
  readonly type: 'sample';
  readonly processes: Readonly<Record<string, ProcessSample>>;
  /** The calls that returned since the previous sample. */
  readonly calls: { readonly ok: number; readonly failed: number; readonly unknown: number };
  readonly latencyMs: { readonly p50: number; readonly p99: number; readonly max: number } | null;
  /** Totals since the start, by what was checked. */
  readonly checked: Readonly<Record<string, number>>;
}

export interface Start {
  readonly type: 'start';
  readonly date: string;
  readonly minutes: number;
  readonly warmUpMinutes: number;
  readonly seed: number;
  readonly plant: string | null;
  readonly versions: string;
  readonly neverRestarted: readonly string[];
}

export type AnomalyKind =
  | 'not linearizable'
  | 'lost write'
  | 'duplicate write'
  | 'write without a majority'
  | 'wrong value'
  | 'broken transaction'
  | 'stale read'
  | 'broken lock'
  | 'limit not enforced'
  | 'unexpected error'
  | 'unexpected exit'
  | 'no progress'
  | 'restore differs'
  | 'step failed';

type Entry =
  | Start
  | Sample
  | { readonly type: 'fault'; readonly kind: string; readonly detail: string; readonly fromSeconds: number }
  | { readonly type: 'anomaly'; readonly kind: AnomalyKind; readonly detail: string }
  | { readonly type: 'note'; readonly detail: string }
  | { readonly type: 'end'; readonly checked: Sample['checked'] };

export type Event = Entry & { readonly seconds: number };

/** One bug can cause an anomaly in every round. More than this many of a kind would add nothing. */
const ANOMALIES_PER_KIND_MAX = 50;
const DETAIL_LENGTH_MAX = 4000;

export class Journal {
  readonly checked: Record<string, number> = {};
  readonly directory: string;
  readonly #anomalies = new Map<AnomalyKind, number>();
  #startMs = performance.now();

  constructor(directory: string) {
    this.directory = directory;
  }

  start(start: Omit<Start, 'type'>): void {
    this.#startMs = performance.now();
    this.add({ type: 'start', ...start });
  }

  seconds(): number {
    return (performance.now() - this.#startMs) / 1000;
  }

  add(entry: Entry): void {
    this.append('events.jsonl', [JSON.stringify({ seconds: Number(this.seconds().toFixed(3)), ...entry })]);
  }

  append(file: string, lines: readonly string[]): void {
    if (lines.length > 0) appendFileSync(join(this.directory, file), `${lines.join('\n')}\n`);
  }

  count(what: string, by = 1): void {
    this.checked[what] = (this.checked[what] ?? 0) + by;
  }

  /** Records something that a reader should know, but that breaks no promise. */
  note(detail: string): void {
    this.add({ type: 'note', detail: detail.slice(0, DETAIL_LENGTH_MAX) });
    this.print(`note: ${detail.slice(0, DETAIL_LENGTH_MAX)}`);
  }

  anomaly(kind: AnomalyKind, detail: string): void {
    const count = (this.#anomalies.get(kind) ?? 0) + 1;
    this.#anomalies.set(kind, count);
    if (count > ANOMALIES_PER_KIND_MAX) return;
    this.add({ type: 'anomaly', kind, detail: detail.slice(0, DETAIL_LENGTH_MAX) });
    this.print(`ANOMALY, ${kind}: ${detail.slice(0, DETAIL_LENGTH_MAX)}`);
  }

  anomalies(): number {
    return [...this.#anomalies.values()].reduce((sum, count) => sum + count, 0);
  }

  print(text: string): void {
    console.log(`${formatTime(this.seconds()).padStart(6)}  ${text}`);
  }
}

export function formatTime(seconds: number): string {
  return `${Math.floor(seconds / 60)}:${String(Math.floor(seconds % 60)).padStart(2, '0')}`;
}

export function readJsonLines<Line>(file: string): Line[] {
  const lines = readFileSync(file, 'utf8').split('\n');
  return lines.filter((line) => line !== '').map((line) => JSON.parse(line) as Line);
}
