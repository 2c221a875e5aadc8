import { type ChangeSet, call, type Difference } from "../../api";
import { unsealing } from "../../api/documents";
import type { OpenForm } from "../../state/form";
import { useLoad } from "../../state/load";
import { href, navigate } from "../../state/router";
import { Checkbox, Dialog, Insist, Loaded, Notice, TextField, toast } from "../../ui";
import { Differences } from "./difference";
import { harmOf, Warnings } from "./scheduled";
import { Timelines } from "./timelines";

interface RevertDialogProps {
  set: ChangeSet;
  form: OpenForm<{ comment: string; propose: boolean }>;
}

export function RevertDialog({ set: { id, awaits_end, revision }, form }: RevertDialogProps) {
  const { values, field } = form;
  async function preview(signal: AbortSignal) {
    const set = (await call("changesets/revert", { id, dry_run: true }, { signal })).change_set;
    const versions = set?.differences.map(({ base, proposed }) => ({ before: base, after: proposed })) ?? [];
    return set && { ...set, isUnsealing: (await unsealing(versions, signal)).length > 0 };
  }
  const load = useLoad(preview, [id], { live: false });
  const isProtected = !!load.data?.requirements.length;
  const isUnsealing = load.data?.isUnsealing;
  async function submit() {
    const { change_set } = await call("changesets/revert", { id, ...values });
    toast(change_set?.state === "OPEN" ? `Proposal ${change_set.id} is open.` : `Proposal ${id} is undone.`);
    navigate(href("changes", { id: change_set?.id }));
  }
  return (
    <Dialog
      wide
      title={awaits_end ? `End proposal ${id} now?` : `Undo proposal ${id}?`}
      action={isProtected || values.propose ? "Propose" : awaits_end ? "End now" : "Undo"}
      disabled={!load.data || isUnsealing}
      onSubmit={submit}
      onClose={form.close}
    >
      <p>
        The fields that it changed get their earlier values back, and later edits stay.
        {isProtected && " The keys are protected, so this becomes a new proposal for review."}
      </p>
      {isUnsealing && (
        <Notice tone="bad">
          This would replace an encrypted value with plain text. <a href={href("activity", { revision })}>Undo it in Activity</a> instead,
          where a variable stays encrypted. For another key, use its history in a console with a keyring.
        </Notice>
      )}
      <TextField label="Reason (optional)" {...field("comment")} />
      {load.data && !isProtected && (
        <Checkbox label="Propose it for review first" checked={values.propose} onChange={field("propose").onChange} />
      )}
      <Loaded load={load}>{(revert) => revert && <Preview revert={revert} />}</Loaded>
      {!isProtected && !values.propose && <Insist reasons={load.data?.differences.some(turnsFlagOn) ? load.data.warnings : harmOf(load.data)} />}
    </Dialog>
  );
}

/** The two stored forms of a flag that is off. */
const FLAG_IS_OFF = /"defaultVariant"\s*:\s*"cfgstore-off"|"state"\s*:\s*"DISABLED"/;

function turnsFlagOn({ base, proposed }: Difference): boolean {
  return FLAG_IS_OFF.test(base ?? "") && proposed !== undefined && !FLAG_IS_OFF.test(proposed);
}

function Preview({ revert }: { revert: ChangeSet }) {
  return (
    <>
      <Warnings warnings={revert.warnings} />
      <Differences isRevert set={revert} />
      <Timelines timelines={revert.timelines} />
    </>
  );
}
