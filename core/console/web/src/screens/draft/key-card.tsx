// A flag or a setting in the review of a draft.
import { call } from "../../api";
import { showKey } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import { withValue } from "../../state/draft";
import { useAction, useLoad } from "../../state/load";
import { Badge, Button, ErrorNotice } from "../../ui";
import { DifferenceCard } from "../changes/difference";
import { merge, resolution } from "./merge";
import { type Item, sealedValue } from "./plan";
import type { Edits } from "./use-review";

export function KeyCard({ item, edits }: { item: Item; edits: Edits }) {
  const { entry, current, stored, problem, isAllowed, isOutdated } = item;
  const { key, baseRevision } = entry;
  const base = isOutdated ? entry.base : current?.value;
  // Such a value holds the target's own parts as they were at the comparison.
  const isPromoted = !!entry.conditions;
  const check = async (signal: AbortSignal) =>
    isAllowed && !problem && stored !== undefined ? call("schemas/check", { key, value: stored }, { signal }) : undefined;
  const verdict = useLoad(check, [stored, isAllowed, problem], { live: false });
  const actions = (
    <>
      <ErrorNotice error={problem} />
      {isOutdated && !problem && (isPromoted ? <small>Leave it out, and promote it again.</small> : <Resolve item={item} edits={edits} />)}
      {!isAllowed && <Badge tone="bad">You may not change this key</Badge>}
      <Button small kind="quiet" icon="close" label={`Leave out ${showKey(key)}`} onClick={() => edits.remove([entry])} />
    </>
  );
  return (
    <DifferenceCard
      difference={{ key, base, base_revision: baseRevision, proposed: stored, conflict: isOutdated, current: current?.value }}
      violations={verdict.data?.violations?.violations}
      warnings={item.warnings}
      actions={actions}
    />
  );
}

/** Bases the entry on the stored value. There is no button until it is known whether the two can be merged. */
function Resolve({ item: { entry, current }, edits }: { item: Item; edits: Edits }) {
  const { key, value, base } = entry;
  const baseRevision = current?.mod_revision ?? 0n;
  const attempt = async (signal: AbortSignal) => ({ merged: await merge(key, [base, value, current?.value], signal) });
  const { data, error } = useLoad(attempt, [entry, baseRevision], { live: false });
  const resolve = useAction(async () => {
    const rebased = { ...withValue(entry, data?.merged?.value ?? value), base: current?.value, baseRevision };
    edits.replace({ ...rebased, value: await sealedValue({ ...rebased, secret: entry.secret || isSealed(value) }), secret: undefined });
  });
  if (!data) return <ErrorNotice error={error} />;
  const { outcome, label } = resolution(data.merged);
  return (
    <>
      <ErrorNotice error={resolve.error} />
      <small>{current ? outcome : "It was deleted or has expired. Your version would create it again, without a TTL."}</small>
      <Button small onClick={resolve.run}>
        {label}
      </Button>
    </>
  );
}
