/** Checks that the metrics reference, the alert rules, the dashboard and the guides agree with what a node serves. */
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { describeMetrics, METRICS_PAGE, renderMetricsPage } from '../../scripts/docs/metrics.ts';

const RULES = 'deploy/prometheus/raftkv.rules.yml';
const GUIDE = 'docs/guides/monitoring.md';

const readText = (path: string) => readFileSync(resolve(import.meta.dirname, '../..', path), 'utf8');
const capturesIn = (path: string, pattern: RegExp) => Array.from(readText(path).matchAll(pattern), ([, name]) => name);
const metricNames = async () => (await describeMetrics()).map(({ name }) => name);

describe('the metrics reference', () => {
  it('is up to date', async () => {
    expect(readText(METRICS_PAGE), 'run `npx tsx scripts/docs/metrics.ts`').toBe(await renderMetricsPage());
  });

  it('lists every metric once', async () => {
    expect(capturesIn(METRICS_PAGE, /^\| `(\w+)` \|/gm).sort()).toEqual((await metricNames()).sort());
  });
});

it.each([RULES, 'deploy/grafana/raftkv.json', GUIDE, 'docs/guides/troubleshooting.md'])(
  '%s uses only metrics that exist',
  async (path) => {
    const used = capturesIn(path, /(raftkv_\w+?)(?:_bucket|_sum|_count)?\b/g);
    expect(used).not.toEqual([]);
    expect(await metricNames()).toEqual(expect.arrayContaining(used));
  },
);

it('the monitoring guide explains every alert', () => {
  expect(capturesIn(GUIDE, /^\| `(Raftkv\w+)` \|/gm)).toEqual(capturesIn(RULES, /alert: (\w+)/g));
});
