import { useState } from "preact/hooks";
import type { ChangeSet } from "../../api";
import { count } from "../../lib/format";
import { draft, draftReason, replaceDraft } from "../../state/draft";
import { storedForm } from "../../state/form";
import { useAction, useLoad } from "../../state/load";
import { navigate } from "../../state/router";
import { identity, mayWrite } from "../../state/session";
import { Button, Dialog, ErrorNotice, Menu } from "../../ui";
import { applicationHref, listDeclared, placeOf } from "../applications/environments";
import { asTyped } from "../draft/typed";
import { covering, loadProtection } from "../keys/protection";
import { NEW_PLAN, type PlanForm } from "../release/plan";
import { StartDialog } from "../release/start-dialog";
import { AmendDialog, type AmendForm } from "./amend-dialog";
import { RevertDialog } from "./revert-dialog";
import { mayMerge, ScheduleDialog, type ScheduleForm, scheduleForm } from "./schedule-dialog";
import { StepDialog, type StepForm } from "./step-dialog";
import { demandsRelease, isMet, isUnseen, roleToTake } from "./summary";

export function Actions({ set }: { set: ChangeSet }) {
  const [form, open] = storedForm<StepForm>(`step:${set.id}`);
  const [plan, openPlan] = storedForm<PlanForm>(`plan:${set.id}`);
  const [time, openTime] = storedForm<ScheduleForm>(`time:${set.id}`);
  const [revert, openRevert] = storedForm<{ comment: string; propose: boolean }>(`revert:${set.id}`);
  const [amendment, openAmendment] = storedForm<AmendForm>(`amend:${set.id}`);
  const ask = (step: StepForm["step"]) => () =>
    open({ step, comment: "", period: set.period, digest: set.timelines_digest });
  const mayWriteAll = set.differences.every(({ key }) => mayWrite(key));
  const sound = !set.conflicts && !set.violations?.count;
  const approved = set.requirements.every(isMet) && !isUnseen(set);
  const ready = sound && approved;
  const needsRelease = demandsRelease(set);
  // Approvals hold only from the start on.
  const mustWait =
    !set.amends &&
    Date.now() < (set.period?.start_unix_ms ?? 0) &&
    set.requirements.some(({ rule }) => rule?.approvals);
  const isClosed = set.state !== "OPEN" && set.state !== "RELEASING";
  const hasEnded = set.steps.some(({ kind }) => kind === "ENDED" || kind === "CONFLICT");
  const mayCopy = set.state !== "PUBLISHED" && set.state !== "RELEASING";
  const { root, user } = identity.value;
  const [isReplacing, setReplacing] = useState(false);
  const copy = useAction(() => copyToDraft(set));
  // Where approvals are required, only root may cancel an end. A published change set does not list its rules.
  const rules = useLoad(loadProtection, [], { live: false }).data?.filter(({ approvals }) => approvals);
  const mayKeep = root || (rules && set.differences.every(({ key }) => !covering(rules, key).length));
  const mayReject = set.may_reject && set.state === "OPEN";
  const isAuthor = set.steps[0]?.user === user;
  const takesRole = roleToTake(set);
  return (
    <>
      <Menu
        items={[
          mayCopy && mayWriteAll && { label: "Copy to a new draft", run: () => (draft.value.length ? setReplacing(true) : copy.run()) },
          set.awaits_end && mayWriteAll && mayKeep && { label: "Make permanent", run: ask("keep") },
          root && sound && set.state === "OPEN" && (!approved || needsRelease || mustWait) && { label: "Publish in an emergency", run: ask("emergency") },
          root && isClosed && !set.awaits_end && { label: "Delete", run: ask("erase") },
        ]}
      />
      {/* Both close it, so nobody needs both. */}
      {set.may_discard && (isAuthor || !mayReject) ? <Button onClick={ask("discard")}>Discard</Button> : mayReject && <Button onClick={ask("reject")}>Reject</Button>}
      {set.schedule && (set.may_publish || set.may_reject) && <Button onClick={ask("unschedule")}>Unschedule</Button>}
      {!set.schedule && !set.amends && set.may_publish && (mayMerge(set) || (ready && !set.period)) && (
        <Button onClick={() => openTime(scheduleForm(set))}>Schedule</Button>
      )}
      {(set.may_approve || takesRole) && (
        <Button kind={sound && !approved ? "primary" : undefined} icon="check" onClick={ask("approve")}>
          Approve
        </Button>
      )}
      {ready && set.may_release && set.state === "OPEN" && !set.period && (
        <Button kind={needsRelease ? "primary" : undefined} onClick={() => openPlan(NEW_PLAN)}>
          Release in steps
        </Button>
      )}
      {ready && set.may_publish && !needsRelease && !mustWait && (
        <Button kind={set.schedule ? undefined : "primary"} onClick={ask("publish")}>
          Publish
        </Button>
      )}
      {set.awaits_end && mayWriteAll && (
        <Button onClick={() => openAmendment({ from: "", until: "", comment: "" })}>Amend or extend</Button>
      )}
      {set.state === "PUBLISHED" && !hasEnded && mayWriteAll && (
        <Button icon="undo" onClick={() => openRevert({ comment: "", propose: false })}>
          {set.awaits_end ? "End now" : "Undo"}
        </Button>
      )}
      <ErrorNotice error={copy.error} />
      {isReplacing && (
        <Dialog danger title="Replace your draft?" action="Replace" onSubmit={() => copyToDraft(set)} onClose={() => setReplacing(false)}>
          <p>Your draft has {count(draft.value.length, "change")}, which will be lost.</p>
        </Dialog>
      )}
      {form && <StepDialog set={set} form={form} takesRole={takesRole} />}
      {time && <ScheduleDialog set={set} form={time} />}
      {revert && <RevertDialog set={set} form={revert} />}
      {amendment && <AmendDialog set={set} form={amendment} />}
      {plan && <StartDialog set={set} form={plan} />}
    </>
  );
}

async function copyToDraft({ differences, description }: ChangeSet): Promise<void> {
  // The old bases stay, so that the draft shows each conflict and overwrites nobody's change unseen.
  const entries = differences.map(({ key, proposed, base, base_revision }) => ({ key, value: proposed, base, baseRevision: base_revision }));
  replaceDraft(await asTyped(entries, "PLAIN"));
  draftReason.value = description;
  // The table is the place to correct a value.
  if (entries[0]) navigate(applicationHref(placeOf(entries[0].key, await listDeclared()).application));
}
