// The values of keys over time, as the server has computed them.
import type { Difference, Timeline, TimelineStep } from "../../api";
import { describeChange, mayBeFlag } from "../../api/flags";
import { type Bytes, toText } from "../../lib/bytes";
import { isSealed, visible } from "../../lib/values";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { Badge, KeyLink, Notice, Paged, showWithZone, useVariableText } from "../../ui";
import { useDeclared } from "../applications/environments";
import { FieldChanges } from "../key/form/changes";
import { labelOf } from "./key-title";

const OUTCOMES: Record<TimelineStep["outcome"], string> = {
  APPLIES: "",
  CONFLICT: "fails with a conflict",
  HELD_BACK: "held back until this value is approved",
  NEEDS_APPROVAL: "once it is approved",
  WAITS: "waits for a running release",
  KEEPS_EDIT: "an edited field stays",
  STAYS_OFF: "the flag stays off",
};

export function Timelines({ timelines = [], proposal }: { timelines?: Timeline[]; proposal?: Difference[] }) {
  const values = (each: Timeline) => (
    <Values key={each.key} timeline={each} proposed={proposal?.find(({ key }) => key === each.key)} />
  );
  return <Paged items={timelines}>{(shown) => shown.map(values)}</Paged>;
}

function Values({ timeline, proposed }: { timeline: Timeline; proposed?: Difference }) {
  const { key, now, steps, edits_temporary, is_cut } = timeline;
  const isSecret = isSealed(now) || steps.some(({ value }) => isSealed(value));
  const describe = async (signal: AbortSignal) =>
    mayBeFlag(key, [undefined, now]) ? describeChange(key, [undefined, now], signal) : null;
  const audience = useLoad(describe, [key, now], { live: false }).data?.after;
  const variable = useVariableText(key, now);
  const declared = useDeclared();
  const present = audience && !isSecret ? visible(audience) : <code>{isSecret ? "encrypted" : excerpt(now, variable)}</code>;
  return (
    <div class="stack">
      <p>
        <KeyLink name={key} text={labelOf(key, declared)} /> is now {present}. Each step is compared with that value.
      </p>
      {!!edits_temporary && (
        <Notice tone="warn">
          This changes a field that proposal {String(edits_temporary)} has set only for a while. To correct the
          temporary value, choose “Amend or extend” on <a href={href("changes", { id: edits_temporary })}>its page</a>.
        </Notice>
      )}
      {proposed && !proposed.conflict && proposed.base !== now && (
        <figure class="conflict-side" aria-label="Edited after the proposal">
          <figcaption>Edited after the proposal</figcaption>
          <FieldChanges name={key} before={proposed.base} after={now} />
        </figure>
      )}
      {steps.map((step) => (
        <figure key={caption(step)} class="conflict-side" aria-label={caption(step)}>
          <figcaption>
            {caption(step)} {OUTCOMES[step.outcome] && <Badge tone="warn">{OUTCOMES[step.outcome]}</Badge>}
          </figcaption>
          {step.outcome === "CONFLICT" ? (
            <p class="card-body muted">This step changes nothing.</p>
          ) : (
            <FieldChanges name={key} before={now} after={step.value} />
          )}
        </figure>
      ))}
      {is_cut && <Notice>Later steps are left out, and an approval does not cover them.</Notice>}
    </div>
  );
}

function caption({ kind, change_set, at_unix_ms }: TimelineStep): string {
  if (kind === "WRITE") return "After this change";
  return `Proposal ${change_set} ${kind === "END" ? "ends" : "starts"} on ${showWithZone(at_unix_ms)}`;
}

function excerpt(value: Bytes | undefined, variable?: string): string {
  const text = value === undefined ? "absent" : visible(variable ?? toText(value) ?? "binary");
  return text.length > 200 ? `${text.slice(0, 200)}…` : text;
}
