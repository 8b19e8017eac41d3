import '../polyfills/language.ts';
import uPlot from 'uplot';
import { durationText } from '../../base/format.ts';
import type { Chart, Series } from './charts.ts';
import { remPixels, themeColor } from './elements.ts';

/**
 * Draws one chart with uPlot. The x axis is in seconds relative to now, so the axis stays fixed while the lines scroll.
 */

/** These sizes are in rem. */
const AXIS_HEIGHT = 1.75;
const VALUE_AXIS_WIDTH = 3.75;
const FONT_SIZE = 0.8125;
const TIME_STEPS_SECONDS = [15, 60, 120];

export interface PlotOptions {
  readonly chart: Chart;
  /** Whether to label the time axis. Only the bottom chart does. */
  readonly hasTimeLabels: boolean;
  /** The times of incidents, in seconds relative to now. Each is drawn as a vertical line. */
  readonly incidentTimes: () => readonly number[];
  /** The start of the visible range, in seconds relative to now. */
  readonly fromSeconds: () => number;
  /** Called with the index of the point under the cursor, or null when the cursor leaves the chart. */
  onHover(index: number | null): void;
}

const CURSOR_SYNC = uPlot.sync('times');

export function createPlot(container: HTMLElement, options: PlotOptions): uPlot {
  const { chart, hasTimeLabels } = options;
  const size = () => ({ width: container.clientWidth, height: container.clientHeight });
  const plot = new uPlot(
    {
      ...size(),
      padding: [remPixels() / 2, 0, remPixels() / 4, 0],
      legend: { show: false },
      cursor: {
        y: false,
        drag: { setScale: false, x: false, y: false },
        sync: { key: CURSOR_SYNC.key },
        points: { size: 7 },
      },
      scales: {
        x: { time: false, range: () => [options.fromSeconds(), 0] },
        y: chart.isLogarithmic
          ? { distr: 3, range: (_plot, min, max) => logarithmicRange(min, max, chart.axisMaxAtLeast) }
          : { range: (_plot, _min, max) => [0, Math.max(chart.axisMaxAtLeast, (max ?? 0) * 1.1)] },
      },
      axes: [timeAxis(hasTimeLabels), valueAxis(chart)],
      series: [{}, ...chart.series.map(toUPlotSeries)],
      bands: chart.series.flatMap((series, i) =>
        series.isThin ? [{ series: [i + 1, i], fill: faintFill(series) }] : [],
      ),
      hooks: {
        drawClear: [(self) => drawIncidents(self, options.incidentTimes())],
        setCursor: [(self) => options.onHover(self.cursor.idx ?? null)],
      },
    },
    undefined,
    container,
  );
  new ResizeObserver(() => plot.setSize(size())).observe(container);
  return plot;
}

function toUPlotSeries(series: Series): uPlot.Series {
  const fill = series.isFilled ? { fill: faintFill(series) } : {};
  const paths = series.isStepped ? uPlot.paths.stepped?.({ align: 1 }) : undefined;
  return {
    ...fill,
    ...(paths === undefined ? {} : { paths }),
    stroke: () => themeColor(series.color),
    width: series.isThin ? 0.75 : 1.75,
    points: { show: false },
  };
}

const faintFill = (series: Series) => () => `color-mix(in srgb, ${themeColor(series.color)} 14%, transparent)`;

/** Returns an axis range whose ends are powers of ten. */
function logarithmicRange(min: number | null, max: number | null, atLeast: number): [number, number] {
  const lowerBound = 10 ** Math.floor(Math.log10(Math.max(0.01, min ?? 0.1)));
  return [Math.min(0.1, lowerBound), 10 ** Math.ceil(Math.log10(Math.max(atLeast, max ?? atLeast)))];
}

const axisFont = (): string => `${FONT_SIZE * remPixels()}px ${getComputedStyle(document.body).fontFamily}`;
const gridStyle = { stroke: () => themeColor('rule'), width: 1 };

function timeAxis(hasTimeLabels: boolean): uPlot.Axis {
  return {
    ...{ grid: gridStyle, ticks: { show: false }, stroke: () => themeColor('soft'), font: axisFont() },
    size: hasTimeLabels ? AXIS_HEIGHT * remPixels() : 0,
    gap: 0.4 * remPixels(),
    splits: (_plot, _axis, min) => timeTicksSince(min),
    values: (plot, splits) =>
      hasTimeLabels ? splits.map((seconds) => timeText(seconds, plot.scales['x']?.min ?? 0)) : [],
  };
}

/** Formats a tick on the time axis. Returns an empty string near the left edge, where the label would be clipped. */
function timeText(seconds: number, fromSeconds: number): string {
  if (seconds === 0) return 'now';
  return seconds - fromSeconds < -fromSeconds / 20 ? '' : durationText(-seconds);
}

/** Returns at most six evenly spaced tick positions, ending at now. */
function timeTicksSince(fromSeconds: number): number[] {
  const step = TIME_STEPS_SECONDS.find((seconds) => -fromSeconds <= 5 * seconds) ?? -fromSeconds;
  const count = Math.floor(-fromSeconds / step);
  return Array.from({ length: count + 1 }, (_, i) => (i - count) * step);
}

function valueAxis({ format, formatTick = format, tickSteps, isLogarithmic }: Chart): uPlot.Axis {
  return {
    ...{ side: 1, grid: gridStyle, ticks: { show: false }, stroke: () => themeColor('soft'), font: axisFont() },
    size: VALUE_AXIS_WIDTH * remPixels(),
    gap: 0.5 * remPixels(),
    space: 1.75 * remPixels(),
    ...(isLogarithmic ? { splits: (_plot, _axis, min, max) => powersOfTen(min, max), filter: keepAllTicks } : {}),
    ...(tickSteps === undefined ? {} : { incrs: tickSteps }),
    values: (_plot, splits) => splits.map(formatTick),
  };
}

/** A uPlot tick filter that keeps every label. By default, uPlot omits some on a logarithmic axis. */
const keepAllTicks = (_plot: uPlot, splits: number[]) => splits;

function powersOfTen(min: number, max: number): number[] {
  const first = Math.round(Math.log10(min));
  return Array.from({ length: Math.round(Math.log10(max)) - first + 1 }, (_, i) => 10 ** (first + i));
}

function drawIncidents(plot: uPlot, incidentTimes: readonly number[]): void {
  const { ctx, bbox } = plot;
  ctx.save();
  ctx.strokeStyle = themeColor('soft');
  ctx.lineWidth = devicePixelRatio;
  ctx.setLineDash([2 * devicePixelRatio, 3 * devicePixelRatio]);
  for (const seconds of incidentTimes) {
    const x = Math.round(plot.valToPos(seconds, 'x', true));
    if (x < bbox.left) continue;
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
  }
  ctx.restore();
}
