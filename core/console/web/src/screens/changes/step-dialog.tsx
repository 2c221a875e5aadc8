import { type ChangeSet, call, type Period } from "../../api";
import { roleLabel } from "../../lib/format";
import type { OpenForm } from "../../state/form";
import { useAction } from "../../state/load";
import { href, navigate } from "../../state/router";
import { identity } from "../../state/session";
import { Button, Dialog, ErrorNotice, Notice, showWithZone, TextField, toast } from "../../ui";
import { grantRole } from "../access/ready-roles";
import { Differences } from "./difference";
import { Collisions } from "./scheduled";
import { demandsRelease, isOverdue, timesText } from "./summary";
import { Timelines } from "./timelines";

export interface StepForm {
  step: "approve" | "reject" | "discard" | "publish" | "unschedule" | "keep" | "emergency" | "erase";
  comment: string;
  /** As it was when the dialog opened, so that an approval never covers times that have changed since. */
  period?: Period;
  /** Likewise for the values over time. */
  digest: string;
}

interface Step {
  action: string;
  done: string;
  effect: string;
  danger?: boolean;
  send: (id: bigint, comment: string, period?: Period, digest?: string) => Promise<unknown>;
}

const CLOSES = "This closes the proposal permanently. No key changes, and it can still be copied to a new draft.";
const STEPS: Record<StepForm["step"], Step> = {
  approve: {
    action: "Approve",
    done: "approved",
    effect: "Your approval covers exactly these changes.",
    send: (id, comment, period, timelines_digest) =>
      call("changesets/review", { id, verdict: "APPROVE", comment, period, timelines_digest }),
  },
  reject: {
    action: "Reject",
    done: "rejected",
    effect: CLOSES,
    danger: true,
    send: (id, comment) => call("changesets/review", { id, verdict: "REJECT", comment }),
  },
  discard: {
    action: "Discard",
    done: "discarded",
    effect: CLOSES,
    danger: true,
    send: (id, comment) => call("changesets/discard", { id, comment }),
  },
  publish: {
    action: "Publish",
    done: "published",
    effect: "All changes take effect in one revision. Applications see them at their next request.",
    send: (id) => call("changesets/publish", { id }),
  },
  unschedule: {
    action: "Unschedule",
    done: "unscheduled",
    effect: "It will not start by itself, and it stays open.",
    send: (id, comment) => call("changesets/unschedule", { id, comment }),
  },
  keep: {
    action: "Keep",
    done: "now permanent",
    effect: "Its end is cancelled, so the changed values stay until somebody changes them again.",
    send: (id, comment) => call("changesets/unschedule", { id, comment, end: true }),
  },
  emergency: {
    action: "Publish",
    done: "published",
    danger: true,
    effect:
      "The changes take effect at once, without the approvals or the release that the rules require. Your name and reason are recorded, and sent to every notification rule that covers the keys.",
    send: (id, emergency_reason) => call("changesets/publish", { id, emergency_reason }),
  },
  erase: {
    action: "Delete",
    done: "deleted",
    danger: true,
    effect:
      "This removes the proposal permanently, for example because it contains a secret. Published values stay in the keys and their history.",
    send: (id) => call("changesets/erase", { id }).then(() => navigate(href("changes"))),
  },
};

/** Whether one more approval is all that keeps it from being published now. */
function lacksOneApproval(set: ChangeSet): boolean {
  const missing = set.requirements.map(({ rule, approved_by }) => (rule?.approvals ?? 0) - approved_by.length).filter((each) => each > 0);
  const isPlain = !set.schedule && !set.period && !set.timelines.length && !set.warnings.length && !demandsRelease(set);
  return set.may_publish && isPlain && !set.conflicts && !set.violations?.count && missing.length < 2 && missing.every((each) => each === 1);
}

interface StepProps {
  set: ChangeSet;
  form: OpenForm<StepForm>;
  /** The role that an administrator still needs to approve. */
  takesRole?: string;
}

/** A repeated step does nothing, so the user can submit again after an outage. */
export function StepDialog({ set, form, takesRole }: StepProps) {
  const { id, timelines, differences } = set;
  const { step, comment, period, digest } = form.values;
  const { action, done, effect, danger, send } = STEPS[step];
  const emergency = step === "emergency";
  const publishes = emergency || step === "publish";
  async function submit() {
    if (step === "approve" && takesRole) await grantRole(identity.value.user, takesRole);
    await send(id, comment.trim(), period, digest);
    toast(`Proposal ${id} is ${done}.`);
  }
  const approveAndPublish = useAction(async () => {
    await submit();
    await STEPS.publish.send(id, "");
    toast(`Proposal ${id} is published.`);
    form.close();
  });
  const both = step === "approve" && lacksOneApproval(set) && (
    <Button waiting={approveAndPublish.busy} onClick={approveAndPublish.run}>
      Approve and publish
    </Button>
  );
  return (
    <Dialog
      wide={step === "approve"}
      title={`${action} proposal ${id}${emergency ? " in an emergency" : ""}?`}
      action={action}
      danger={danger}
      disabled={emergency && !comment.trim()}
      extra={both}
      onSubmit={submit}
      onClose={form.close}
    >
      <p>{effect}</p>
      {step === "approve" && takesRole && <Notice>Only the role {roleLabel(takesRole)} can approve this, so approving also gives you that role.</Notice>}
      {step === "approve" && period && (
        <Notice>
          You also approve that it starts on {showWithZone(period.start_unix_ms)} and{" "}
          {period.end_unix_ms ? `ends on ${showWithZone(period.end_unix_ms)}` : "has no end"}.
        </Notice>
      )}
      {step === "approve" && isOverdue(set) && <Notice tone="warn">{timesText(set)}</Notice>}
      {step === "approve" && <Differences set={set} />}
      {step === "approve" && timelines.length > 0 && (
        <>
          <Notice>You also approve these values over time.</Notice>
          <Timelines timelines={timelines} proposal={differences} />
        </>
      )}
      {publishes && !!period?.end_unix_ms && <Notice>It still ends on {showWithZone(period.end_unix_ms)}.</Notice>}
      {publishes && <Collisions id={id} isUrgent={emergency} />}
      {step !== "publish" && step !== "erase" && (
        <TextField
          label={emergency ? "Reason" : "Comment (optional)"}
          required={emergency}
          {...form.field("comment")}
        />
      )}
      <ErrorNotice error={approveAndPublish.error} />
    </Dialog>
  );
}
