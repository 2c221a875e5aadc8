import { signal } from "@preact/signals";

const now = signal(Date.now());
setInterval(() => {
  now.value = Date.now();
}, 15_000);

const dates = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

const zoned = new Intl.DateTimeFormat("en-GB", {
  weekday: "short",
  day: "numeric",
  month: "short",
  year: "numeric",
  hour: "2-digit",
  minute: "2-digit",
  timeZoneName: "short",
});

/** Names the weekday and the reader's time zone, for a time on which somebody plans. */
export const showWithZone = (unixMs: bigint | number): string => zoned.format(Number(unixMs));

function ago(unixMs: number): string | undefined {
  const minutes = Math.floor((now.value - unixMs) / 60_000);
  if (minutes < -2 || minutes >= 24 * 60) return undefined;
  if (minutes < 1) return "just now";
  return minutes < 60 ? `${minutes} min ago` : `${Math.floor(minutes / 60)} h ago`;
}

/** Shows a time of the last day as "5 min ago", unless it is to be exact. */
export function Time({ unixMs, exact }: { unixMs: bigint | number; exact?: boolean }) {
  const date = new Date(Number(unixMs));
  if (!date.getTime()) return <span class="muted">unknown</span>;
  return (
    <time dateTime={date.toISOString()} title={date.toString()}>
      {(!exact && ago(date.getTime())) || dates.format(date)}
    </time>
  );
}
