import { type ChangeSet, call } from "../../api";
import type { OpenForm } from "../../state/form";
import { Checkbox, Dialog, Notice, showWithZone, TextField, toast } from "../../ui";
import { NEW_PLAN, type PlanForm, planOf } from "../release/plan";
import { PlanFields } from "../release/start-dialog";
import { Collisions } from "./scheduled";
import { demandsRelease, hasApproval, isMet } from "./summary";

const APPROVALS_BECOME_VOID = "Reviewers approve these times too, so the earlier approvals will no longer count.";

export type ScheduleForm = PlanForm & { at: string; until: string; whole: boolean; release: boolean };

/** Only the author and root may give a change set a period, and they are also those who may discard it. */
export const mayMerge = (set: ChangeSet): boolean => set.may_discard && !demandsRelease(set);

/** Returns the text of a `datetime-local` field, which is in the browser's zone. */
function toField(unixMs = 0n): string {
  const date = new Date(Number(unixMs));
  return unixMs ? new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 16) : "";
}

export const scheduleForm = (set: ChangeSet): ScheduleForm => ({
  ...NEW_PLAN,
  at: toField(set.period?.start_unix_ms),
  until: toField(set.period?.end_unix_ms),
  whole: false,
  release: demandsRelease(set),
});

export function ScheduleDialog({ set, form }: { set: ChangeSet; form: OpenForm<ScheduleForm> }) {
  const { id, period } = set;
  const { values, field } = form;
  // The fields have no zone. Their hints show what a change of the clocks makes of them.
  const [start = 0, end = 0] = [values.at, values.until].map((text) => new Date(text).getTime() || 0);
  const endsTooEarly = end > 0 && end <= start;
  const needsPeriod = !!period || !!end || !set.requirements.every(isMet);
  const releases = values.release && !needsPeriod;
  const setsPeriod = needsPeriod || (values.whole && !releases);
  const next = { start_unix_ms: BigInt(start), end_unix_ms: BigInt(end) };
  const isNew = period?.start_unix_ms !== next.start_unix_ms || period.end_unix_ms !== next.end_unix_ms;
  const running = set.timelines.flatMap(({ steps }) => steps).some((it) => it.kind === "END" && it.change_set !== id);
  const voidsApprovals = setsPeriod && (isNew || values.whole) && hasApproval(set);
  async function submit() {
    const release = releases ? planOf(values) : undefined;
    if (setsPeriod) await call("changesets/setperiod", { id, period: next, from_permanent: values.whole });
    else await call("changesets/schedule", { id, schedule: { at_unix_ms: next.start_unix_ms, release } });
    toast(`Proposal ${id} is scheduled.`);
  }
  return (
    <Dialog
      title={`Schedule proposal ${id}?`}
      action="Schedule"
      disabled={!start || endsTooEarly}
      onSubmit={submit}
      onClose={form.close}
    >
      <p>
        At the start, it is checked again and published in your name. If a check fails
        {end ? "" : ", or an outage delays it by more than 15 minutes"}, nothing changes.
      </p>
      <TextField
        required
        type="datetime-local"
        label="Start"
        hint={start ? showWithZone(start) : "In your time zone."}
        {...field("at")}
      />
      {mayMerge(set) && !releases && (
        <TextField
          type="datetime-local"
          label="End (optional)"
          hint={`${end ? `On ${showWithZone(end)}` : "At the end"}, the changed fields get their earlier values back.`}
          {...field("until")}
        />
      )}
      {!set.may_discard && !releases && <p class="muted">Only its author or an administrator can also set an end.</p>}
      {end > 0 && !start && <Notice tone="warn">Choose a start too.</Notice>}
      {endsTooEarly && <Notice tone="bad">The end must be after the start.</Notice>}
      {mayMerge(set) && !releases && running && (
        <Checkbox
          label="Also set the fields that have their proposed values only because of a temporary change"
          checked={values.whole}
          onChange={field("whole").onChange}
        />
      )}
      {!needsPeriod && (
        <Checkbox label="Start a release in steps instead" checked={releases} onChange={field("release").onChange} />
      )}
      {releases && <PlanFields form={form} />}
      {voidsApprovals && <Notice tone="warn">{APPROVALS_BECOME_VOID}</Notice>}
      {!set.requirements.every(isMet) && <Notice>It needs approval before the start, and then runs by itself.</Notice>}
      {start > 0 && <Collisions id={id} unixMs={start} merges={!releases} harm={voidsApprovals ? [APPROVALS_BECOME_VOID] : []} />}
    </Dialog>
  );
}
