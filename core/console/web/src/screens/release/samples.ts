// The store keeps only the sums of each step, so the page derives rates from the sums that it has polled.
import type { ReleaseStep } from "../../api";

export const GROUPS = ["canary", "stable"] as const;
export type Group = (typeof GROUPS)[number];

/** Hosts report and the page polls once a second, but not in step. Over a single second, rates would jump. */
export const WINDOW_SECS = 5;
export const MAX_SAMPLES = 900;
/** After a longer time without a sample, as in a hidden tab, the lines begin anew. */
const MAX_GAP_SECS = 60;
/** An action makes the page poll again at once. */
const MIN_GAP_SECS = 0.9;

interface Counts {
  requests: number;
  failed: number;
  slow: number;
}

export interface Sample {
  unixSecs: number;
  /** The running step. */
  step: number;
  /** The sums over all steps, as polled. */
  sums: Record<Group, Counts>;
  /** What was added since the previous sample, and the time since then. Undefined where the lines begin. */
  added?: Record<Group, Counts> & { secs: number };
}

const counts = (of: (name: keyof Counts) => number): Counts => ({
  requests: of("requests"),
  failed: of("failed"),
  slow: of("slow"),
});
const both = (of: (group: Group, name: keyof Counts) => number): Record<Group, Counts> => ({
  canary: counts((name) => of("canary", name)),
  stable: counts((name) => of("stable", name)),
});

/** `isLast` says that the release has ended, so that no later sample would have these counts. */
export function withSample(samples: Sample[], steps: ReleaseStep[], unixSecs: number, isLast = false): Sample[] {
  const last = samples.at(-1);
  const secs = unixSecs - (last?.unixSecs ?? 0);
  // The times of a chart must increase, even if the computer's clock is set back.
  if (secs < 0) return withSample([], steps, unixSecs);
  if (secs < MIN_GAP_SECS && !(isLast && secs > 0)) return samples;
  const sums = both((group, name) => steps.reduce((sum, step) => sum + Number(step[group]?.[name] ?? 0), 0));
  // Sums shrink when a member forgets a host.
  const growth = last && both((group, name) => Math.max(0, sums[group][name] - last.sums[group][name]));
  const added = growth && secs <= MAX_GAP_SECS ? { ...growth, secs } : undefined;
  return [...samples.slice(1 - MAX_SAMPLES), { unixSecs, step: steps.length, sums, added }];
}

/** Null leaves a gap in a line. */
export type Rates = Record<keyof Counts, number | null>;

/** Returns the requests per second of a group, and the percentages of bad ones, in the window that ends at a sample. */
export function ratesAt(samples: Sample[], at: number, group: Group): Rates {
  let [secs, sum] = [0, counts(() => 0)];
  for (let index = at; secs < WINDOW_SECS; index--) {
    const [added, later] = [samples[index]?.added, sum];
    if (!added) break;
    secs += added.secs;
    sum = counts((name) => later[name] + added[group][name]);
  }
  return {
    requests: secs ? sum.requests / secs : null,
    failed: percentOf(sum.failed, sum.requests),
    slow: percentOf(sum.slow, sum.requests),
  };
}

/** A request counts as slow before it ends, so there may be more bad requests than ended ones. */
export function percentOf(bad: number, requests: number): number | null {
  return bad || requests ? (100 * bad) / Math.max(bad, requests) : null;
}
