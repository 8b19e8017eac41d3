/** Draws rows of the tables in docs/reference/benchmarks.md as an SVG bar chart, so that the two cannot disagree. */

/** Each of these rows becomes a panel with a scale of its own. */
const ROWS = [
  'Writes, 64 clients',
  'Reads, 64 clients',
  'Writes, 1 client',
  'Transactions, 64 clients',
  'One lock, 64 clients',
  '`update` of one key, 8 clients',
];
/** The stores that replicate every write. */
const STORES = ['raftkv', 'etcd', 'ZooKeeper'];
const TITLE = 'Operations per second on three nodes: median and range';

const COLUMNS = 2;
const PX = { margin: 16, line: 22, label: 84, bar: 210, panelWidth: 370, panelHeight: 104 };

const STYLE = `svg { font: 13px system-ui, sans-serif; color: #1f2328; fill: currentColor }
.page { fill: #fff } .own { fill: #54aeff } .other { fill: #afb8c1 } path { stroke: currentColor }
@media (prefers-color-scheme: dark) {
  svg { color: #e6edf3 } .page { fill: #0d1117 } .own { fill: #1f6feb } .other { fill: #57606a }
}`;

interface Bar {
  readonly store: string;
  readonly median: number;
  readonly lowest: number;
  readonly highest: number;
}

function readBars(page: string, row: string): Bar[] {
  const table = page.split('\n\n').find((block) => block.includes(`\n| ${row} |`)) ?? '';
  const [header = [], ...body] = table.split('\n').map((line) => line.split('|').map((cell) => cell.trim()));
  const cells = body.find(([, label]) => label === row) ?? [];
  const bars = STORES.flatMap((store) => {
    const match = cells[header.indexOf(store)]?.replaceAll(',', '').match(/^([\d.]+) \(([\d.]+)–([\d.]+)\)/);
    return match ? [{ store, median: Number(match[1]), lowest: Number(match[2]), highest: Number(match[3]) }] : [];
  });
  if (bars.length === 0) throw new Error(`The chart needs a row "${row}", with cells such as "5 (4–6)".`);
  return bars;
}

function drawPanel(title: string, bars: readonly Bar[]): string[] {
  const rateMax = Math.max(...bars.map(({ highest }) => highest));
  const x = (rate: number) => Math.round((PX.bar * rate) / rateMax);
  return [
    `<text font-weight="bold">${title.replaceAll('`', '')}</text>`,
    ...bars.flatMap(({ store, median, lowest, highest }, i) => [
      `<g transform="translate(${PX.label} ${(i + 1) * PX.line})">`,
      `<text x="-${PX.label}">${store}</text>`,
      `<rect class="${store === 'raftkv' ? 'own' : 'other'}" y="-13" width="${x(median)}" height="16"/>`,
      `<path d="M${x(lowest)} -9v8m0 -4H${x(highest)}m0 -4v8"/>`,
      `<text x="${x(highest)}" dx="6">${median.toLocaleString('en-US')}</text></g>`,
    ]),
  ];
}

export function drawBenchmarkChart(page: string): string {
  const width = PX.margin + COLUMNS * PX.panelWidth;
  const height = PX.margin + PX.line + Math.ceil(ROWS.length / COLUMNS) * PX.panelHeight;
  const panels = ROWS.flatMap((row, i) => {
    const x = PX.margin + (i % COLUMNS) * PX.panelWidth;
    const y = PX.margin + 2 * PX.line + Math.floor(i / COLUMNS) * PX.panelHeight;
    return [`<g transform="translate(${x} ${y})">`, ...drawPanel(row, readBars(page, row)), '</g>'];
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}">`,
    `<title>${TITLE}</title>`,
    `<style>${STYLE}</style>`,
    '<rect class="page" width="100%" height="100%"/>',
    `<text x="${PX.margin}" y="${PX.line}">${TITLE}</text>`,
    ...panels,
    '</svg>\n',
  ].join('\n');
}
