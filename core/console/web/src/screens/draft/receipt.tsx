// Says what the last save has done in each environment, and whether the hosts have it.
import { useState } from "preact/hooks";
import { call } from "../../api";
import { count } from "../../lib/format";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { Button } from "../../ui";
import { UndoDialog } from "../activity/undo";
import { titleOf } from "../applications/environments";
import { ArrivalOfKeys } from "../arrival";
import { POLLED } from "../changes/summary";
import type { Outcome } from "./send";
import { forgetOutcomes, outcomes } from "./use-review";

const ENDINGS: Record<string, string> = { PUBLISHED: "Published", DISCARDED: "Discarded" };

/** A colleague may publish or discard a proposal while its author still looks at this. */
function Line({ prefix, keys, revision, proposal: id, killed, isUndo }: Outcome) {
  const read = async (signal: AbortSignal) => (id ? (await call("changesets/get", { id }, { signal, masked: true })).change_set : undefined);
  const set = useLoad(read, [id], POLLED).data;
  const written = set?.state === "PUBLISHED" ? set.revision : revision;
  const directVerb = isUndo ? "Undid" : "Saved";
  const verb = id ? (ENDINGS[set?.state ?? ""] ?? "Proposed") : directVerb;
  return (
    <div class="row">
      <strong>{killed ?? `${verb} ${count(keys.length, "change")}${prefix ? ` in ${titleOf(prefix)}` : ""}`}</strong>
      {!!id && <a href={href("changes", { id })}>Open proposal {String(id)}</a>}
      {(!id || !!written) && <ArrivalOfKeys keys={keys} revision={written} />}
    </div>
  );
}

export function Receipt() {
  const [undone, setUndone] = useState<bigint[]>();
  const revisions = outcomes.value.flatMap(({ revision, killed }) => (revision && !killed ? revision : []));
  if (!outcomes.value.length) return null;
  return (
    <section class="bottom-bar receipt" aria-label="Last change">
      <div class="bottom-bar-text" role="status">
        {outcomes.value.map((outcome) => (
          <Line key={`${outcome.revision} ${outcome.proposal}`} {...outcome} />
        ))}
      </div>
      <div class="row">
        {revisions.length > 0 && (
          <Button icon="undo" onClick={() => setUndone(revisions)}>
            Undo
          </Button>
        )}
        <Button kind="quiet" icon="close" label="Dismiss" onClick={forgetOutcomes} />
      </div>
      {undone && <UndoDialog revisions={undone} proposals={outcomes.value.flatMap(({ proposal }) => proposal ?? [])} onClose={() => setUndone(undefined)} />}
    </section>
  );
}
