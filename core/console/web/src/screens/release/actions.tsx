import { call } from "../../api";
import { count } from "../../lib/format";
import { type OpenForm, storedForm } from "../../state/form";
import type { Action } from "../../state/load";
import { Button, Dialog, Notice, TextField, toast } from "../../ui";
import { audienceOf } from "./plan";
import type { Released } from "./status";

/** The controls stay mounted after the end, so that an open dialog can say what has happened. */
export function Actions({ set, pause }: { set: Released; pause: Action<[resume: boolean]> }) {
  const { id, release } = set;
  const [advancing, advance] = storedForm<{ step: number }>(`advance:${id}`);
  const [withdrawing, withdraw] = storedForm<{ reason: string }>(`withdraw:${id}`);
  const step = release.steps.length;
  return (
    <>
      {set.state === "RELEASING" && (set.may_release || set.may_reject) && (
        <Button kind="danger" icon="undo" onClick={() => withdraw({ reason: "" })}>
          Undo the release
        </Button>
      )}
      {set.state === "RELEASING" && !set.may_release && set.may_reject && !release.paused && !release.plan?.manual && (
        <Button onClick={() => pause.run(false)}>Pause</Button>
      )}
      {set.state === "RELEASING" && set.may_release && (
        <>
          {(release.paused || !release.plan?.manual) && (
            <Button onClick={() => pause.run(release.paused)}>{release.paused ? "Resume" : "Pause"}</Button>
          )}
          <Button kind={release.verdict === "PASSED" ? "primary" : undefined} onClick={() => advance({ step })}>
            {step === release.plan?.steps.length ? "Publish" : "Advance"}
          </Button>
        </>
      )}
      {advancing && <AdvanceDialog set={set} form={advancing} />}
      {withdrawing && <WithdrawDialog set={set} form={withdrawing} />}
    </>
  );
}

/** The call names the step that the user saw. It therefore never skips one, whoever else advances meanwhile. */
function AdvanceDialog({ set: { id, state, release }, form }: { set: Released; form: OpenForm<{ step: number }> }) {
  const { step } = form.values;
  const next = release.plan?.steps[step];
  const hasEnded = state !== "RELEASING" || release.steps.length !== step;
  async function submit() {
    await call("releases/advance", { id, step });
    toast(next ? `Step ${step} has ended.` : `Proposal ${id} is published.`);
  }
  return (
    <Dialog
      title={next ? `End step ${step}?` : `End step ${step}, and publish?`}
      action={next ? "Advance" : "Publish"}
      disabled={hasEnded}
      onSubmit={submit}
      onClose={form.close}
    >
      <p>
        {next
          ? `Step ${step + 1} rolls the change out to ${audienceOf(next)}.${release.paused ? " The release resumes." : ""}`
          : "All changes take effect in one revision, for every reader. After that, you undo it on its proposal."}
      </p>
      {hasEnded ? (
        <Notice>{state === "RELEASING" ? `Step ${step}` : "The release"} has ended in the meantime.</Notice>
      ) : (
        release.verdict !== "PASSED" && <Notice tone="warn">This step has not passed canary analysis.</Notice>
      )}
    </Dialog>
  );
}

function WithdrawDialog({ set: { id, state, keys }, form }: { set: Released; form: OpenForm<{ reason: string }> }) {
  const hasEnded = state !== "RELEASING";
  async function submit() {
    await call("releases/withdraw", { id, reason: form.values.reason.trim() });
    toast(`Release ${id} is undone.`);
  }
  return (
    <Dialog
      danger
      title={`Undo release ${id}?`}
      action="Undo"
      disabled={hasEnded}
      onSubmit={submit}
      onClose={form.close}
    >
      <p>
        All requests go back to the published values of <strong>{count(keys, "key")}</strong>. This closes the
        proposal permanently, but you can still copy it to a new draft.
      </p>
      <TextField label="Reason (optional)" {...form.field("reason")} />
      {hasEnded && <Notice>The release was {state === "WITHDRAWN" ? "undone" : "published"} in the meantime.</Notice>}
    </Dialog>
  );
}
