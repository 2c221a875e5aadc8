import { type ChangeSet, call } from "../../api";
import type { OpenForm } from "../../state/form";
import { navigate } from "../../state/router";
import { Checkbox, Dialog, TextField } from "../../ui";
import { Collisions } from "../changes/scheduled";
import { type PlanForm, planOf } from "./plan";
import { releaseHref } from "./status";

/** Starting the same plan again does nothing, so the user can submit again after an outage. */
export function StartDialog({ set: { id, keys, timelines }, form }: { set: ChangeSet; form: OpenForm<PlanForm> }) {
  async function start() {
    const plan = planOf(form.values);
    await call("releases/start", { id, plan });
    navigate(releaseHref(id));
  }
  return (
    <Dialog title={`Start a canary release of proposal ${id}?`} action="Start" onSubmit={start} onClose={form.close}>
      <p>
        The change goes to a growing percentage of requests, and is undone automatically if they fail or slow down. It
        is published after the last step. Until then, nobody can change {keys > 1 ? "its keys" : "its key"}.
        {timelines.length > 0 && " A scheduled start of the same key has to wait for the end of the release."}
      </p>
      <PlanFields form={form} />
      <Collisions id={id} />
    </Dialog>
  );
}

export function PlanFields({ form: { values, field } }: { form: Pick<OpenForm<PlanForm>, "values" | "field"> }) {
  return (
    <>
      <TextField
        mono
        required
        label="Steps"
        hint="Each step is a percentage of requests (10%), users (users:10%) or hosts (hosts:10%), or a host label (label:ring=0)."
        {...field("steps")}
      />
      <TextField required label="Time for each step" hint="Such as 30s, 5m or 2h." {...field("wait")} />
      <Checkbox label="Advance manually" checked={values.manual} onChange={field("manual").onChange} />
      <Checkbox
        label="Compare responses, and undo the release if their status codes or sizes clearly differ"
        checked={values.compareResponses}
        onChange={field("compareResponses").onChange}
      />
      {!values.compareResponses && (
        <TextField
          label="Expected difference"
          hint="Why the responses are meant to differ, as with --expect-difference. A protection rule may require it."
          {...field("expectedDifference")}
        />
      )}
      <details class="release-more">
        <summary>More limits</summary>
        <div class="stack">
          <TextField
            label="Requests for each step"
            hint="A step waits until this many requests have used the change."
            {...field("minRequests")}
          />
          <TextField label="Slow after" hint="A request that takes longer counts as slow." {...field("slow")} />
          <TextField
            label="Maximum error rate"
            hint="The release is undone if the canary or the baseline exceeds this rate within a minute, with at least 20 failures."
            {...field("maxErrors")}
          />
        </div>
      </details>
    </>
  );
}
