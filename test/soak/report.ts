import { readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { formatTime, type Sample } from './journal.ts';
import { describeArchive, RESOURCES, type Summary } from './summary.ts';

/** Writes the report: one HTML file with no external resources. `report-page.js` draws its charts. */

const COLORS: Readonly<Record<string, string>> = {
  'node-1': '#0b57a4',
  'node-2': '#56b4e9',
  'node-3': '#009e73',
  'node-4': '#7fc99a',
  'app-1': '#d55e00',
  'app-2': '#e69f00',
  'app-3': '#c9b458',
  archiver: '#8e44ad',
  memcached: '#cc79a7',
  http: '#8c564b',
  checker: '#999999',
};

const STYLE = `
body { font: 15px/1.45 system-ui, sans-serif; color: #1c1c1c; max-width: 1150px; margin: 2em auto; padding: 0 1em; }
h2 { margin: 1.5em 0 0.4em; } h3 { margin: 1em 0 0; font-size: 1em; }
table { border-collapse: collapse; } th, td { padding: 0.2em 1.5em 0.2em 0; text-align: left; vertical-align: top; }
.rows td { border-top: 1px solid #ddd; white-space: pre-wrap; overflow-wrap: anywhere; min-width: 4em; }
.passed { color: #0a7a35; } .failed, .grows { color: #c01818; font-weight: bold; } .incomplete { color: #946200; }
.u-legend { font-size: 13px; } .u-legend th { padding: 0.2em; } .u-legend td { padding: 0.2em 0.6em 0.2em 0; }
`;

const escapeHtml = (text: string) => text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);

function table(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return '<p>None.</p>';
  const cell = (text: string) => `<td${text.startsWith('grows') ? ' class="grows"' : ''}>${escapeHtml(text)}</td>`;
  const head = headings.map((heading) => `<th>${heading}</th>`).join('');
  return `<table class="rows"><tr>${head}</tr>${rows.map((row) => `<tr>${row.map(cell).join('')}</tr>`).join('\n')}</table>`;
}

function chartsOf({ samples, names, start }: Summary) {
  const line = (label: string, color: string, valueIn: (sample: Sample, index: number) => number | undefined) => {
    const values = samples
      .map((sample, i) => valueIn(sample, i))
      .map((value) => (value === undefined ? null : Number(value.toFixed(2))));
    return { label, color, values, width: start.neverRestarted.includes(label) ? 2 : 1 };
  };
  const rate = (status: keyof Sample['calls']) => (sample: Sample, i: number) =>
    sample.calls[status] / ((samples[i]?.seconds ?? 0) - (samples[i - 1]?.seconds ?? 0));
  const latency = (level: 'p50' | 'p99' | 'max') => (sample: Sample) => sample.latencyMs?.[level];
  return [
    {
      title: 'Latency (ms)',
      isLogarithmic: true,
      lines: [
        line('max', '#bbbbbb', latency('max')),
        line('p99', '#d55e00', latency('p99')),
        line('p50', '#0b57a4', latency('p50')),
      ],
    },
    {
      title: 'Calls per second',
      lines: [
        line('succeeded', '#009e73', rate('ok')),
        line('failed', '#e69f00', rate('failed')),
        line('unknown outcome', '#8e44ad', rate('unknown')),
      ],
    },
    ...RESOURCES.map(({ field, title, unit, divisor }) => ({
      title: unit === '' ? title : `${title} (${unit})`,
      lines: names
        .map((name) =>
          line(
            field === 'diskBytes' && name === 'archiver' ? 'archive' : name,
            COLORS[name] ?? 'black',
            ({ processes }) => {
              const value = processes[name]?.[field];
              return value === undefined ? undefined : value / divisor;
            },
          ),
        )
        .filter(({ values }) => values.some((value) => value !== null)),
    })),
  ];
}

function growthTable({ start, growth }: Summary): string {
  const headings = RESOURCES.map(
    ({ title, tolerance, unit }) => `${title}<br><small>tolerance: ${tolerance} ${unit}</small>`,
  );
  const rows = start.neverRestarted.map((name) => [
    name,
    ...RESOURCES.map((resource) => {
      const found = growth.find((each) => each.name === name && each.resource === resource);
      if (found === undefined) return '-';
      const { verdict, rise } = found;
      return verdict === 'too short to judge' ? verdict : `${verdict} (${rise > 0 ? '+' : ''}${rise.toFixed(1)})`;
    }),
  ]);
  return table(['Process', ...headings], rows);
}

function bodyOf(summary: Summary): string {
  const { start, verdict, calls, checked, anomalies, notes, faults, peakMib } = summary;
  const number = (count: number) => count.toLocaleString('en-US');
  const planted = start.plant === null ? '' : ` <strong>With the planted bug ${start.plant}.</strong>`;
  return `<h1>raftkv soak: <span class="${verdict}">${verdict}</span></h1>
<p>${escapeHtml(start.versions)}, for ${Number((summary.seconds / 60).toFixed(1))} minutes from ${start.date}, with seed ${start.seed}.${planted}<br>
${faults.length} faults. ${number(calls.ok)} calls succeeded, ${number(calls.failed)} failed, and ${number(calls.unknown)} had an unknown outcome.
Faults are expected to make calls slow or fail, but never wrong.</p>
<h2>Anomalies</h2>
${table(
  ['Time', 'Kind', 'Details'],
  anomalies.map(({ seconds, kind, detail }) => [formatTime(seconds), kind, detail]),
)}
<h2>Growth over the last third</h2>
<p>For the processes that are never restarted. The number is the rise since the middle third that the low, middle and high levels share.
${describeArchive(summary)}.</p>
${growthTable(summary)}
<h2>Timeline</h2>
<p>Gray bands are faults, and red lines anomalies. Drag to zoom, and double-click to zoom out. Click a legend entry to hide its line.</p>
<div id="charts"></div>
<h2>Checks</h2>
${table(
  ['Count', 'What'],
  Object.entries(checked).map(([what, count]) => [number(count), what]),
)}
<h2>Peak resident memory</h2>
${table([...peakMib.keys()], [[...peakMib.values()].map((mib) => `${mib} MiB`)])}
<h2>Notes</h2>
${table(
  ['Time', 'Note'],
  notes.map(({ seconds, detail }) => [formatTime(seconds), detail]),
)}
<h2>Faults</h2>
${table(
  ['From', 'To', 'Fault', 'Details'],
  faults.map((fault) => [formatTime(fault.fromSeconds), formatTime(fault.seconds), fault.kind, fault.detail]),
)}`;
}

export function writeReport(file: string, summary: Summary): void {
  const uplot = (name: string) => readFileSync(createRequire(import.meta.url).resolve(`uplot/dist/${name}`), 'utf8');
  const data = {
    times: summary.samples.map(({ seconds }) => seconds),
    faults: summary.faults,
    anomalyTimes: summary.anomalies.map(({ seconds }) => seconds),
    charts: chartsOf(summary),
  };
  writeFileSync(
    file,
    `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><link rel="icon" href="data:,">
<title>raftkv soak: ${summary.verdict}</title>
<style>${uplot('uPlot.min.css')}${STYLE}</style>
${bodyOf(summary)}
<script id="data" type="application/json">${JSON.stringify(data).replaceAll('<', '\\u003c')}</script>
<script>${uplot('uPlot.iife.min.js')}</script>
<script type="module">${readFileSync(join(import.meta.dirname, 'report-page.js'), 'utf8')}</script>
</html>
`,
  );
}
