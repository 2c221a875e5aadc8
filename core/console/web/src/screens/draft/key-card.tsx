// A flag or a setting in the review of a draft.
import { call } from "../../api";
import { toStored } from "../../api/keyring";
import { showKey } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import { useAction, useLoad } from "../../state/load";
import { Badge, Button, ErrorNotice } from "../../ui";
import { DifferenceCard } from "../changes/difference";
import { merge, resolution } from "../key/conflict";
import { type Item, sealEntry } from "./plan";
import type { Edits } from "./use-review";

export function KeyCard({ item, edits }: { item: Item; edits: Edits }) {
  const { entry, current, isAllowed, isOutdated } = item;
  const { key, value, base, baseRevision } = entry;
  // Such a value holds the target's own parts as they were at the comparison.
  const isPromoted = !!entry.conditions;
  const check = async (signal: AbortSignal) =>
    isAllowed && value !== undefined ? call("schemas/check", { key, value }, { signal }) : undefined;
  const verdict = useLoad(check, [value, isAllowed], { live: false });
  const actions = (
    <>
      {isOutdated && (isPromoted ? <small>Leave it out, and compare again.</small> : <Resolve item={item} edits={edits} />)}
      {!isAllowed && <Badge tone="bad">You may not change this key</Badge>}
      <Button small kind="quiet" icon="close" label={`Leave out ${showKey(key)}`} onClick={() => edits.remove([entry])} />
    </>
  );
  return (
    <DifferenceCard
      difference={{ key, base, base_revision: baseRevision, proposed: value, conflict: isOutdated, current: current?.value }}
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
    const next = data?.merged ? await toStored(key, data.merged.value, isSealed(value)) : value;
    edits.replace(await sealEntry({ ...entry, value: next, base: current?.value, baseRevision }));
  });
  if (!data) return <ErrorNotice error={error} />;
  const { outcome, label } = resolution(data.merged);
  return (
    <>
      <ErrorNotice error={resolve.error} />
      <small>{outcome}</small>
      <Button small onClick={resolve.run}>
        {label}
      </Button>
    </>
  );
}
