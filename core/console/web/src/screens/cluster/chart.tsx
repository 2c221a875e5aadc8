import { useLayoutEffect, useRef, useState } from "preact/hooks";
import Plot from "uplot";
import "uplot/dist/uPlot.min.css";
import { formatNumber } from "../../lib/format";
import { theme } from "../../state/theme";
import { Card } from "../../ui";
import type { Mark } from "./marks";

export const STEP_SECS = 5;
const HEIGHT = 190;
const MIN_SPAN_SECS = 60;

const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const token = (name: string) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

interface ChartProps {
  title: string;
  colour: "accent" | "bad";
  /** The count of each step. The first one begins at `fromUnixSecs`. */
  counts: number[];
  fromUnixSecs: number;
  marks: Mark[];
}

function drawMarks(plot: Plot, marks: Mark[]): void {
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
  for (const { unixSecs, revision } of marks) {
    const x = Math.round(plot.valToPos(unixSecs, "x", true)) + pixel / 2;
    ctx.moveTo(x, bbox.top - 2 * pixel);
    ctx.lineTo(x, bbox.top + bbox.height);
    const { width } = ctx.measureText(String(revision));
    const left = Math.min(x - width / 2, ctx.canvas.width - width);
    if (left + width > freeUpTo) continue;
    ctx.fillText(String(revision), left, bbox.top - 4 * pixel);
    freeUpTo = left - 6 * pixel;
  }
  ctx.stroke();
  ctx.restore();
}

/** Colours are functions, so that each drawing uses the current theme. */
function options(props: () => ChartProps, onPoint: (step?: number) => void): Plot.Options {
  const axis = { stroke: () => token("muted"), font: `11px ${token("sans")}`, ticks: { show: false } };
  return {
    width: 0,
    height: HEIGHT,
    padding: [20, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false }, sync: { key: "traffic" } },
    scales: {
      // A change is marked at once, before the requests of its step are known.
      x: { range: (_, from, to) => [from, Math.max(to, from + MIN_SPAN_SECS, props().marks[0]?.unixSecs ?? 0)] },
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
        size: 40,
        grid: { stroke: () => token("border"), width: 1 },
        values: (_, ticks) => ticks.map(compact.format),
      },
    ],
    series: [
      {},
      {
        stroke: () => token(props().colour),
        fill: () => token(`${props().colour}-soft`),
        width: 2,
        points: { show: false },
        paths: Plot.paths.stepped?.({ align: 1 }),
      },
    ],
    hooks: {
      draw: [(plot) => drawMarks(plot, props().marks)],
      setCursor: [
        (plot) => {
          const { left = -1 } = plot.cursor;
          onPoint(left < 0 ? undefined : Math.floor((plot.posToVal(left, "x") - props().fromUnixSecs) / STEP_SECS));
        },
      ],
    },
  };
}

export function Chart(props: ChartProps) {
  const { title, counts, fromUnixSecs, marks } = props;
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<Plot | null>(null);
  const latest = useRef(props);
  latest.current = props;
  const [pointed = Infinity, setPointed] = useState<number | undefined>(undefined);

  useLayoutEffect(() => {
    const parent = element.current;
    if (!parent) return;
    const created = new Plot(
      { ...options(() => latest.current, setPointed), width: parent.clientWidth },
      [[], []],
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

  useLayoutEffect(() => {
    // The last step needs a further point for its end.
    const rates = [...props.counts, ...props.counts.slice(-1)].map((count) => count / STEP_SECS);
    plot.current?.setData([rates.map((_, step) => props.fromUnixSecs + step * STEP_SECS), rates]);
  }, [props]);

  const rate = (step: number) => formatNumber((counts[step] ?? 0) / STEP_SECS);
  const time = (step: number) => clock.format((fromUnixSecs + step * STEP_SECS) * 1000);
  const [shown, peak] = [Math.min(pointed, counts.length - 1), counts.indexOf(Math.max(...counts))];
  const summary = `${title} since ${time(0)}. Peak: ${rate(peak)} at ${time(peak)}. Marked changes: ${marks.length}.`;
  return (
    <Card
      title={title}
      actions={
        <>
          <strong>{rate(shown)}</strong>
          <small>at {time(shown)}</small>
        </>
      }
    >
      <div ref={element} class="cluster-chart" role="img" aria-label={summary} />
    </Card>
  );
}
