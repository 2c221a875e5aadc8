import { useMemo, useState } from "preact/hooks";
import Plot from "uplot";
import { formatNumber } from "../../lib/format";
import { Card, clock, TimePlot, token } from "../../ui";
import type { Mark } from "./marks";

export const STEP_SECS = 5;
const MIN_SPAN_SECS = 60;

interface ChartProps {
  title: string;
  colour: "accent" | "bad";
  /** The count of each step. The first one begins at `fromUnixSecs`. */
  counts: number[];
  fromUnixSecs: number;
  marks: Mark[];
}

export function Chart(props: ChartProps) {
  const { title, colour, counts, fromUnixSecs, marks } = props;
  const [pointed, setPointed] = useState(Infinity);
  const data = useMemo((): Plot.AlignedData => {
    // The last step needs a further point for its end.
    const rates = [...counts, ...counts.slice(-1)].map((count) => count / STEP_SECS);
    return [rates.map((_, step) => fromUnixSecs + step * STEP_SECS), rates];
  }, [counts, fromUnixSecs, marks]);
  const series = {
    stroke: () => token(colour),
    fill: () => token(`${colour}-soft`),
    paths: Plot.paths.stepped?.({ align: 1 }),
  };

  const rate = (step: number) => formatNumber((counts[step] ?? 0) / STEP_SECS);
  const time = (step: number) => clock.format((fromUnixSecs + step * STEP_SECS) * 1000);
  const [shown, peak] = [Math.min(pointed, counts.length - 1), counts.indexOf(Math.max(...counts))];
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
      <TimePlot
        summary={`${title} since ${time(0)}. Peak: ${rate(peak)} at ${time(peak)}. Marked changes: ${marks.length}.`}
        data={data}
        series={[series]}
        minSpanSecs={MIN_SPAN_SECS}
        marks={marks.map(({ unixSecs, revision }) => ({ unixSecs, label: String(revision) }))}
        onPoint={(unixSecs = Infinity) => setPointed(Math.floor((unixSecs - fromUnixSecs) / STEP_SECS))}
      />
    </Card>
  );
}
