import type { Histogram } from 'node:perf_hooks';
import { countText } from '../../../base/format.ts';
import { formatTable } from '../../terminal/output.ts';
import { emptyStats, type Measurement, type OperationStats, type Progress } from './run.ts';

/** Formats the output of `raftkv bench`: the progress line, and the result as text or JSON. */

/** Above this event loop utilization, the load generator rather than the servers may have been the bottleneck. */
const GENERATOR_BUSY_FRACTION_MAX = 0.9;
const BAR_WIDTH = 40;
/** Bucket boundaries of the printed histogram, repeated for each power of ten. */
const BUCKET_STEPS = [1, 1.6, 2.5, 4, 6.3];
/** The printed histogram covers only this percentile range, because outliers would add many empty rows. */
const DRAWN_PERCENTILES = [0.1, 99.9] as const;

/** Builds the result object that `--json` prints. */
export function summarize(measurement: Measurement) {
  const { seconds, operations, errors, generator } = measurement;
  const entries = [...operations].map(([name, measured]) => [name, summarizeOperation(measured, seconds)] as const);
  return {
    seconds,
    operations: Object.fromEntries(entries),
    total: summarizeOperation(sumOperations(measurement), seconds),
    errors: Object.fromEntries(errors),
    generator,
    warnings: collectWarnings(measurement),
  };
}

function summarizeOperation({ latencies, misses, errors }: OperationStats, seconds: number) {
  const percentile = (percent: number) => latencies.percentile(percent) / 1000;
  return {
    count: latencies.count,
    opsPerSecond: latencies.count / seconds,
    misses,
    errors,
    latencyMs: {
      mean: (latencies.mean || 0) / 1000,
      p50: percentile(50),
      p90: percentile(90),
      p99: percentile(99),
      'p99.9': percentile(99.9),
      max: latencies.max / 1000,
    },
  };
}

function sumOperations({ operations }: Measurement): OperationStats {
  const sum = emptyStats();
  for (const { latencies, misses, errors } of operations.values()) {
    sum.latencies.add(latencies);
    sum.misses += misses;
    sum.errors += errors;
  }
  return sum;
}

function collectWarnings({ generator, unsent, isCleanedUp }: Measurement): string[] {
  const warnings = [];
  if (generator.busyShare > GENERATOR_BUSY_FRACTION_MAX) {
    const percent = Math.round(generator.busyShare * 100);
    warnings.push(
      `The load generator was busy for ${percent}% of the time, so it may be the bottleneck. ` +
        'Run several instances in parallel and add up their throughput, or use --pipeline.',
    );
  }
  if (unsent > 0)
    warnings.push(
      `${countText(unsent)} requests were due but not sent, because every connection was waiting for replies: the rate is too high.`,
    );
  if (!isCleanedUp)
    warnings.push('Some items could not be removed. They will expire one hour after the scheduled end of the run.');
  return warnings;
}

/** Formats the result as a table and a histogram, followed by any errors and warnings. */
export function describeResult(measurement: Measurement): string {
  const { operations, total, errors, warnings } = summarize(measurement);
  const rows = Object.entries(operations);
  if (rows.length > 1) rows.push(['all', total]);
  const head = ['', 'ops/s', 'p50', 'p90', 'p99', 'p99.9', 'max', 'misses', 'errors'];
  const cells = rows.map(([name, { opsPerSecond, latencyMs, misses, errors: failed }]) => [
    name,
    countText(opsPerSecond),
    ...[latencyMs.p50, latencyMs.p90, latencyMs.p99, latencyMs['p99.9'], latencyMs.max].map(formatMs),
    countText(misses),
    countText(failed),
  ]);
  const parts = [formatTable([head, ...cells], 1), drawHistogram(sumOperations(measurement).latencies)];
  const failures = Object.entries(errors).map(([line, count]) => `${countText(count)} × ${line}`);
  if (failures.length > 0) parts.push(`Errors:\n${failures.join('\n')}`);
  return [...parts, ...warnings].filter((part) => part !== '').join('\n\n');
}

/** Formats a latency with about three significant digits: `0.123 ms`, `12.3 ms`, `1234 ms`. */
function formatMs(ms: number): string {
  const decimals = ms < 1 ? 3 : ms < 10 ? 2 : ms < 100 ? 1 : 0;
  return `${ms.toFixed(decimals)} ms`;
}

/** Draws one row per latency bucket. Each bucket's upper bound is about 1.6 times the previous one. */
function drawHistogram(latencies: Histogram): string {
  if (latencies.count === 0) return '';
  const [lowest, highest] = DRAWN_PERCENTILES.map((percentile) => latencies.percentile(percentile) / 1000);
  if (lowest === undefined || highest === undefined) return '';
  const bounds = [-3, -2, -1, 0, 1, 2, 3, 4, 5, 6].flatMap((power) =>
    BUCKET_STEPS.map((step) => Number(`${step}e${power}`)),
  );
  const first = bounds.findLastIndex((bound) => bound < lowest);
  const last = bounds.findIndex((bound) => bound >= highest);
  const shares = bounds.map((bound) => fractionAtOrBelow(latencies, bound * 1000));
  const rows = bounds.slice(first + 1, last + 1).map((bound, i) => {
    const share = (shares[first + 1 + i] ?? 0) - (shares[first + i] ?? 0);
    return { bound, share };
  });
  const largest = Math.max(...rows.map(({ share }) => share));
  const cells = rows.map(({ bound, share }) => [
    `≤ ${bound} ms`,
    `${(share * 100).toFixed(1)} %`.padStart(7),
    '█'.repeat(Math.round((share / largest) * BAR_WIDTH)),
  ]);
  return formatTable(cells);
}

/**
 * Returns the fraction of latencies that are at most `value`. A histogram only maps percentiles to values, so this
 * inverts it with a binary search.
 */
function fractionAtOrBelow(latencies: Histogram, value: number): number {
  if (latencies.max <= value) return 1;
  let [low, high] = [0, 100];
  while (high - low > 0.01) {
    const middle = (low + high) / 2;
    if (latencies.percentile(middle) <= value) low = middle;
    else high = middle;
  }
  return low / 100;
}

export function describeProgress({ stage, completedFraction, replyCount, elapsedMs }: Progress): string {
  const filled = Math.round(Math.min(1, completedFraction) * BAR_WIDTH);
  const bar = `${'█'.repeat(filled)}${'░'.repeat(BAR_WIDTH - filled)}`;
  const rate = elapsedMs === 0 ? 0 : (replyCount * 1000) / elapsedMs;
  return `${stage.padEnd(18)} ${bar} ${countText(rate)} ops/s`;
}
