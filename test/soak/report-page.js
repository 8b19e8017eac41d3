// Draws the report's charts in the browser. They share one time axis, cursor and zoom.
const { uPlot } = globalThis;
const { times, faults, anomalyTimes, charts } = JSON.parse(document.getElementById('data').textContent);
const container = document.getElementById('charts');
const kinds = [...new Set(faults.map(({ kind }) => kind))].sort();
const AXIS_PIXELS = 150;
const ROW_PIXELS = 18;

const formatTime = (seconds) => `${Math.floor(seconds / 60)}:${String(Math.floor(seconds % 60)).padStart(2, '0')}`;

function fillSpan(plot, fromSeconds, toSeconds, color, top = plot.bbox.top, height = plot.bbox.height) {
  const { left, width } = plot.bbox;
  const [from, to] = [fromSeconds, toSeconds].map((seconds) => plot.valToPos(seconds, 'x', true));
  if (to < left || from > left + width) return;
  const start = Math.max(from, left);
  plot.ctx.fillStyle = color;
  plot.ctx.fillRect(start, top, Math.max(Math.min(to, left + width) - start, 2), height);
}

function drawBackground(plot) {
  for (const { fromSeconds, seconds } of faults) fillSpan(plot, fromSeconds, seconds, '#0000000e');
  for (const seconds of anomalyTimes) fillSpan(plot, seconds, seconds, '#c01818');
}

function drawFaultRows(plot) {
  for (const { kind, fromSeconds, seconds } of faults) {
    const [top, bottom] = [0.35, -0.35].map((offset) => plot.valToPos(kinds.indexOf(kind) + offset, 'y', true));
    fillSpan(plot, fromSeconds, seconds, '#444', top, bottom - top);
  }
}

function addChart(title, { height, scale, axis, lines, draw = [] }) {
  container.append(Object.assign(document.createElement('h3'), { textContent: title }));
  const end = Math.max(times.at(-1) ?? 1, ...anomalyTimes);
  const timeAxis = {
    incrs: [1, 5, 10, 30, 60, 300, 600, 1800, 3600, 7200],
    values: (_, ticks) => ticks.map(formatTime),
    grid: { show: false },
    size: 30,
  };
  const range = (_, from, to) => (from === times[0] && to === times.at(-1) ? [0, end] : [from, to]);
  const options = {
    width: container.clientWidth,
    height,
    padding: [8, 20, 0, 0],
    cursor: { y: false, sync: { key: 'soak' } },
    scales: { x: { time: false, range }, y: scale },
    axes: [timeAxis, { size: AXIS_PIXELS, grid: { width: 1 }, ...axis }],
    series: [
      { label: 'time', value: (_, seconds) => (seconds === null ? '' : formatTime(seconds)) },
      ...lines.map(({ values, color, ...rest }) => ({ stroke: color, points: { show: false }, ...rest })),
    ],
    hooks: { drawClear: [drawBackground], draw },
  };
  new uPlot(options, [times, ...lines.map(({ values }) => values)], container);
}

function describeFaultAt(_plot, _value, _series, index) {
  if (index === null) return '';
  const fault = faults.find(
    ({ fromSeconds, seconds }) => fromSeconds <= times[index] && seconds > (times[index - 1] ?? 0),
  );
  return fault === undefined ? 'none' : `${fault.kind}: ${fault.detail}`;
}

addChart('Faults', {
  height: 40 + ROW_PIXELS * Math.max(kinds.length, 1),
  scale: { range: [-0.5, Math.max(kinds.length, 1) - 0.5] },
  axis: { splits: () => [...kinds.keys()], values: () => kinds },
  lines: [{ label: 'fault', color: '#444', width: 0, values: times.map(() => 0), value: describeFaultAt }],
  draw: [drawFaultRows],
});
for (const { title, isLogarithmic, lines } of charts) {
  const scale = isLogarithmic ? { distr: 3 } : { range: (_plot, _min, max) => [0, 1.05 * (max || 1)] };
  const powersOfTen = {
    filter: (_, ticks) => ticks.map((tick) => (Math.log10(tick) % 1 === 0 ? tick : null)),
    grid: { show: false },
  };
  addChart(title, { height: 220, scale, axis: isLogarithmic ? powersOfTen : {}, lines });
}
