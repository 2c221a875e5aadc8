// A canary changes what requests read, but no key. So its steps come from the change sets, and not from the history.
import { useMemo } from "preact/hooks";
import { type ChangeSet, type ChangeSetStep, call } from "../../api";
import { type Bytes, prefixRange } from "../../lib/bytes";
import { type Load, useLoad } from "../../state/load";
import { identity } from "../../state/session";
import { audienceOf } from "../release/plan";

const POLL_MS = 5000;

export interface ReleaseEvent {
  set: ChangeSet;
  step: ChangeSetStep;
  /** Who gets the new values from this step on, or got them until a rollback. */
  audience: string;
}

/** Follows the change sets with a key below a prefix. The store keeps at most 2,000. */
export function useChangeSets(prefix: Bytes): Load<ChangeSet[]> {
  const known = useMemo(() => ({ sets: [] as ChangeSet[] }), [prefix, identity.value]);
  async function read(signal: AbortSignal) {
    // Closed change sets take no further step, so a refresh ends at the oldest other one.
    const oldest = known.sets.filter(({ state }, at) => !at || state === "OPEN" || state === "RELEASING").pop()?.id ?? 0n;
    const sets: ChangeSet[] = [];
    let before_id = 0n;
    do {
      const request = { before_id, ...(prefix ? prefixRange(prefix) : {}) };
      const page = await call("changesets/list", request, { signal });
      sets.push(...page.change_sets);
      before_id = (page.more && page.change_sets.at(-1)?.id) || 0n;
    } while (before_id > oldest);
    known.sets = [...sets, ...known.sets.filter(({ id }) => id < before_id)];
    return known.sets;
  }
  return useLoad(read, [known], { pollMs: POLL_MS });
}

/** Returns the steps that changed who gets which values, newest first. The publication is in the history. */
export function releaseEvents(sets: ChangeSet[]): ReleaseEvent[] {
  const events = sets.flatMap((set) => {
    const targets = set.release?.steps.map(({ target }) => target) ?? [];
    const steps = set.steps.filter(({ kind }) => kind === "RELEASED" || kind === "ADVANCED" || kind === "WITHDRAWN");
    return steps.map((step, at) => ({ set, step, audience: audienceOf(targets[at] ?? targets.at(-1)) })).reverse();
  });
  return events.sort((a, b) => Number(b.step.time_unix_ms - a.step.time_unix_ms));
}
