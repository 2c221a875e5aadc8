import { type ChangeSet, call } from "../../api";
import { count } from "../../lib/format";
import type { OpenForm } from "../../state/form";
import { href, navigate } from "../../state/router";
import { Dialog, TextField, toast } from "../../ui";

export interface StepForm {
  step: "approve" | "reject" | "discard" | "publish" | "unschedule" | "emergency" | "erase";
  comment: string;
}

interface Step {
  action: string;
  done: string;
  effect: string;
  danger?: boolean;
  send: (id: bigint, comment: string) => Promise<unknown>;
}

const CLOSES = "This closes the change set for good. No key changes, and it can still be copied to a new draft.";
const STEPS: Record<StepForm["step"], Step> = {
  approve: {
    action: "Approve",
    done: "approved",
    effect: "Your approval covers exactly these changes. No key changes until they are published.",
    send: (id, comment) => call("changesets/review", { id, verdict: "APPROVE", comment }),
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
    effect: "Nothing happens at its set time, and it stays open.",
    send: (id, comment) => call("changesets/unschedule", { id, comment }),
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
    action: "Erase",
    done: "erased",
    danger: true,
    effect:
      "This removes the change set for good, for example because it contains a secret. Published values stay in the keys and their history.",
    send: (id) => call("changesets/erase", { id }).then(() => navigate(href("changes"))),
  },
};

/** A repeated step does nothing, so the user can submit again after an outage. */
export function StepDialog({ set: { id, keys }, form }: { set: ChangeSet; form: OpenForm<StepForm> }) {
  const { step, comment } = form.values;
  const { action, done, effect, danger, send } = STEPS[step];
  const emergency = step === "emergency";
  async function submit() {
    await send(id, comment.trim());
    toast(`Change set ${id} is ${done}.`);
  }
  return (
    <Dialog
      title={`${action} change set ${id}${emergency ? " in an emergency" : ""}?`}
      action={action}
      danger={danger}
      disabled={emergency && !comment.trim()}
      onSubmit={submit}
      onClose={form.close}
    >
      <p>
        The change set has <strong>{count(keys, "key")}</strong>. {effect}
      </p>
      {step !== "publish" && step !== "erase" && (
        <TextField
          label={emergency ? "Reason" : "Comment (optional)"}
          required={emergency}
          {...form.field("comment")}
        />
      )}
    </Dialog>
  );
}
