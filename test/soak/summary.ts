import { type Growth, judgeGrowth, type Point } from './growth.ts';
import type { Event, ProcessSample } from './journal.ts';

/** Derives the verdict of a run from its events. */

const MIB = 1024 * 1024;

export interface Resource {
  readonly field: keyof ProcessSample;
  readonly title: string;
  readonly unit: string;
  readonly divisor: number;
  /** The rise between two thirds of a run, in `unit`, that allocators and reconnections cause without any leak. */
  readonly tolerance: number;
  /** The period of its sawtooth, if that is long. A third of the run has to cover it, whatever the warm-up is. */
  readonly cycleMinutes?: number;
}

export const RESOURCES: readonly Resource[] = [
  { field: 'rssBytes', title: 'Resident memory', unit: 'MiB', divisor: MIB, tolerance: 8 },
  { field: 'heapBytes', title: 'Heap and buffers', unit: 'MiB', divisor: MIB, tolerance: 3 },
  { field: 'descriptors', title: 'Descriptors', unit: '', divisor: 1, tolerance: 5 },
  { field: 'diskBytes', title: 'Disk', unit: 'MiB', divisor: MIB, tolerance: 4, cycleMinutes: 15 },
];

export type Summary = ReturnType<typeof summarize>;

export function summarize(events: readonly Event[]) {
  const only = <Type extends Event['type']>(type: Type) =>
    events.filter((event): event is Extract<Event, { type: Type }> => event.type === type);
  const [[start], [end], samples, anomalies] = [only('start'), only('end'), only('sample'), only('anomaly')];
  if (start === undefined) throw new Error('the run has not started');
  const seconds = end === undefined ? (samples.at(-1)?.seconds ?? 0) : start.minutes * 60;
  const pointsOf = (name: string, field: keyof ProcessSample, divisor: number) =>
    samples.flatMap((sample): Point[] => {
      const value = sample.processes[name]?.[field];
      return value === undefined ? [] : [[sample.seconds, value / divisor]];
    });

  const growth: (Growth & { name: string; resource: Resource })[] = [];
  for (const name of start.neverRestarted) {
    for (const resource of RESOURCES) {
      const points = pointsOf(name, resource.field, resource.divisor);
      // The archive keeps every write for `keepDays`, so it has to grow.
      if (points.length === 0 || (name === 'archiver' && resource.field === 'diskBytes')) continue;
      const minutesMin = Math.max(start.warmUpMinutes, resource.cycleMinutes ?? 0);
      growth.push({ name, resource, ...judgeGrowth(points, seconds, minutesMin * 60, resource.tolerance) });
    }
  }
  const names = [...new Set(samples.flatMap(({ processes }) => Object.keys(processes)))].sort();
  const peakOf = (name: string) => pointsOf(name, 'peakBytes', MIB).reduce((peak, [, mib]) => Math.max(peak, mib), 0);
  const total = (status: 'ok' | 'failed' | 'unknown') => samples.reduce((sum, { calls }) => sum + calls[status], 0);
  const hasFailed = anomalies.length > 0 || growth.some(({ verdict }) => verdict === 'grows');
  return {
    ...{ start, seconds, samples, anomalies, growth, names, faults: only('fault'), notes: only('note') },
    verdict: hasFailed ? 'failed' : end === undefined ? 'incomplete' : 'passed',
    checked: (end ?? samples.at(-1))?.checked ?? {},
    calls: { ok: total('ok'), failed: total('failed'), unknown: total('unknown') },
    peakMib: new Map(names.map((name) => [name, Math.round(peakOf(name))])),
    archiveMib: pointsOf('archiver', 'diskBytes', MIB),
  };
}

export function describeArchive({ archiveMib, seconds }: Summary): string {
  const sizeAt = (share: number) => archiveMib.findLast(([at]) => at <= seconds * share)?.[1] ?? 0;
  const thirds = [1, 2, 3].map((third) => (sizeAt(third / 3) - sizeAt((third - 1) / 3)).toFixed(1));
  return `The archive keeps every write for keepDays, so it is not judged. It grew by ${thirds.join(', ')} MiB in the three thirds`;
}

export function describeSummary(summary: Summary): string {
  const { verdict, checked, anomalies, growth, peakMib, faults } = summary;
  const kinds = [...new Set(anomalies.map(({ kind }) => kind))];
  const growing = growth.filter((each) => each.verdict === 'grows');
  const isJudged = growth.some((each) => each.verdict !== 'too short to judge');
  const unjudged = growth.filter((each) => each.verdict === 'too short to judge');
  const titles = new Set(unjudged.map(({ resource }) => resource.title.toLowerCase()));
  const exception = isJudged && titles.size > 0 ? `; too short to judge ${[...titles].join(', ')}` : '';
  const rises = growing.map(({ name, resource, rise }) =>
    `${resource.title.toLowerCase()} of ${name} by ${rise.toFixed(1)} ${resource.unit}`.trim(),
  );
  const nodePeaks = [...peakMib].filter(([name]) => name.startsWith('node-'));
  return [
    ...Object.entries(checked).map(([what, count]) => `${String(count).padStart(9)} ${what}`),
    `Faults: ${faults.length}`,
    `Peak memory: ${nodePeaks.map(([name, mib]) => `${name} ${mib} MiB`).join(', ')}`,
    `Growth: ${rises.join(', ') || (isJudged ? 'none' : 'too short to judge')}${exception}`,
    describeArchive(summary),
    `Anomalies: ${kinds.join(', ') || 'none'}`,
    `Verdict: ${verdict}`,
  ].join('\n');
}
