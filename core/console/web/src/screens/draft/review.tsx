// Shows what a draft or an undo is going to do in each environment.
import { useRef } from "preact/hooks";
import { isRefusal } from "../../api/check";
import { count } from "../../lib/format";
import { useAction } from "../../state/load";
import { Button, EnvironmentBadge, ErrorNotice, Field, Insist, Loaded, Notice, Paged } from "../../ui";
import { titleOf } from "../applications/environments";
import { KeyCard } from "./key-card";
import { type Group, type Item, needsDecision } from "./plan";
import type { Edits, Review } from "./use-review";
import { VariableChange } from "./variable-change";
import "./draft.css";

export function ReviewFields({ review: { edits, load } }: { review: Review }) {
  // Each decision causes a new plan. The last one stays in view meanwhile, so that the keyboard keeps its place.
  const shown = useRef(load);
  if (load.data || load.error) shown.current = load;
  const undecided = shown.current.data?.flatMap(({ items }) => items.filter(needsDecision)).length;
  const refusals = shown.current.data?.flatMap(({ items }) => items.flatMap(({ warnings }) => warnings.filter(isRefusal))) ?? [];
  return (
    <>
      <Field label="Reason">
        <textarea
          rows={edits.reason.split("\n").length}
          placeholder="Optional, for reviewers and the history"
          value={edits.reason}
          onInput={(event) => edits.setReason(event.currentTarget.value)}
        />
      </Field>
      {!!undecided && <Notice tone="warn">{count(undecided, "change below needs", "changes below need")} your decision first.</Notice>}
      <Loaded load={shown.current}>{(groups) => groups.map((group) => <GroupChanges key={group.prefix} group={group} edits={edits} />)}</Loaded>
      <Insist reasons={refusals.map(({ cause }) => cause)} />
    </>
  );
}

const urgency = (item: Item) => (needsDecision(item) ? 2 : Number(item.warnings.length > 0));

function GroupChanges({ group: { prefix, isProtected, items, refusal }, edits }: { group: Group; edits: Edits }) {
  const sorted = [...items].sort((a, b) => urgency(b) - urgency(a));
  const variables = sorted.filter(({ isVariable }) => isVariable);
  return (
    <div class="stack draft-group">
      <p class="row">
        {prefix && <EnvironmentBadge name={titleOf(prefix)} isProtected={isProtected} />}
        <small>{isProtected ? "It is protected, so this becomes one proposal." : "Applications get all of this at once."}</small>
      </p>
      <ErrorNotice error={refusal} />
      {variables.length > 0 && (
        <ul class="card entries">
          {variables.map((item) => (
            <VariableChange key={item.entry.key} item={item} place={titleOf(prefix)} edits={edits} />
          ))}
        </ul>
      )}
      <Paged items={sorted.filter(({ isVariable }) => !isVariable)}>
        {(shown) => shown.map((item) => <KeyCard key={item.entry.key} item={item} edits={edits} />)}
      </Paged>
    </div>
  );
}

/** A change that needs no proposal can still get one, to be reviewed, scheduled or released in steps. */
export function ProposeAll({ review: { load, saved, proposed, isReady, submit } }: { review: Review }) {
  const { run, busy, error } = useAction(() => submit(true));
  // This button does not submit the dialog's form, but needs the same confirmation.
  const propose = () => document.querySelector<HTMLFormElement>("dialog[open] form")?.reportValidity() && run();
  // A publication would drop the lease.
  const hasLease = load.data?.some(({ items }) => items.some(({ current }) => current?.lease));
  return (
    <>
      <ErrorNotice error={error} />
      {saved > 0 && !hasLease && (
        <Button disabled={!isReady || busy} onClick={propose}>
          Propose {count(saved + proposed, "change")}
        </Button>
      )}
    </>
  );
}
