// What all charts over time share.
import { useLayoutEffect, useRef } from "preact/hooks";
import Plot from "uplot";
import "uplot/dist/uPlot.min.css";
import { theme } from "../state/theme";

const HEIGHT = 190;

export const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** Pass a colour to a chart as a function, so that each drawing uses the current theme. */
export const token = (name: string): string =>
  getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

/** A dashed line with a label. */
export interface PlotMark {
  unixSecs: number;
  label: string;
}

function drawMarks(plot: Plot, marks: PlotMark[]): void {
  const { ctx, bbox } = plot;
  const pixel = Plot.pxRatio;
  ctx.save();
  ctx.strokeStyle = ctx.fillStyle = token("warn");
  ctx.lineWidth = pixel;
  ctx.font = `600 ${11 * pixel}px ${token("sans")}`;
  ctx.textAlign = "left";
  ctx.textBaseline = "bottom";
  ctx.setLineDash([4 * pixel, 3 * pixel]);
  ctx.beginPath();
  // Where labels would overlap, only the newest one is written.
  let freeUpTo = Infinity;
  for (const { unixSecs, label } of marks) {
    const x = Math.round(plot.valToPos(unixSecs, "x", true)) + pixel / 2;
    ctx.moveTo(x, bbox.top - 2 * pixel);
    ctx.lineTo(x, bbox.top + bbox.height);
    const { width } = ctx.measureText(label);
    const left = Math.min(x - width / 2, ctx.canvas.width - width);
    if (left + width > freeUpTo) continue;
    ctx.fillText(label, left, bbox.top - 4 * pixel);
    freeUpTo = left - 6 * pixel;
  }
  ctx.stroke();
  ctx.restore();
}

interface TimePlotProps {
  /** What the chart shows, for those who cannot see it. */
  summary: string;
  /** The times in Unix seconds, and then the values of each series. */
  data: Plot.AlignedData;
  /** Like `unit`, it is read only once. */
  series: Plot.Series[];
  unit?: string;
  minSpanSecs: number;
  /** The newest first. */
  marks: PlotMark[];
  /** Receives the time under the pointer, which all charts of a screen share. */
  onPoint: (unixSecs?: number) => void;
}

function options(props: () => TimePlotProps, width: number): Plot.Options {
  const axis = { stroke: () => token("muted"), font: `11px ${token("sans")}`, ticks: { show: false } };
  const { series, unit = "", minSpanSecs } = props();
  return {
    width,
    height: HEIGHT,
    padding: [20, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false }, sync: { key: "time" } },
    scales: {
      x: {
        // A mark appears at once, before the values of its time are known.
        range: () => {
          const { data, marks } = props();
          const [from = 0, to = 0] = [data[0][0], data[0][data[0].length - 1]];
          return [from, Math.max(to, from + minSpanSecs, marks[0]?.unixSecs ?? 0)];
        },
      },
      y: { range: (_, _lowest, highest) => [0, Math.max(1, 1.1 * highest)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 70,
        grid: { show: false },
        values: (_, ticks, _axis, _space, gap) =>
          ticks.map((tick) => clock.format(tick * 1000).slice(0, gap < 60 ? 8 : 5)),
      },
      {
        ...axis,
        size: unit ? 48 : 40,
        grid: { stroke: () => token("border"), width: 1 },
        values: (_, ticks) => ticks.map((tick) => compact.format(tick) + unit),
      },
    ],
    series: [{}, ...series.map((each) => ({ width: 2, points: { show: false }, ...each }))],
    hooks: {
      draw: [(plot) => drawMarks(plot, props().marks)],
      setCursor: [
        (plot) => {
          const { left = -1 } = plot.cursor;
          props().onPoint(left < 0 ? undefined : plot.posToVal(left, "x"));
        },
      ],
    },
  };
}

export function TimePlot(props: TimePlotProps) {
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<Plot | null>(null);
  const latest = useRef(props);
  latest.current = props;

  useLayoutEffect(() => {
    const parent = element.current;
    if (!parent) return;
    const created = new Plot(
      options(() => latest.current, parent.clientWidth),
      latest.current.data,
      parent,
    );
    plot.current = created;
    const observer = new ResizeObserver(() => created.setSize({ width: parent.clientWidth, height: HEIGHT }));
    observer.observe(parent);
    const unsubscribe = theme.subscribe(() => created.status && created.redraw(false));
    return () => {
      unsubscribe();
      observer.disconnect();
      created.destroy();
    };
  }, []);

  // Setting data also reports the pointer again, so the caller must keep the same data until they change.
  useLayoutEffect(() => plot.current?.setData(props.data), [props.data]);

  return <div ref={element} class="plot" role="img" aria-label={props.summary} />;
}
