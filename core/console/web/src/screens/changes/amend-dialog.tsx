import { type ChangeSet, call } from "../../api";
import type { OpenForm } from "../../state/form";
import { useLoad } from "../../state/load";
import { href, navigate } from "../../state/router";
import { Dialog, ErrorNotice, Select, showWithZone, TextField, toast } from "../../ui";
import { titleOf } from "./summary";

export type AmendForm = { from: string; until: string; comment: string };

/** It always proposes, so that the author sees the values over time before anything changes. */
export function AmendDialog({ set: { id, period, differences }, form }: { set: ChangeSet; form: OpenForm<AmendForm> }) {
  const { values, field } = form;
  const open = useLoad((signal) => call("changesets/list", { states: ["OPEN"] }, { signal }), [], { live: false });
  // A listing has only the common prefix of each change set's keys.
  const mayShareKey = ({ prefix, keys }: ChangeSet) => differences.some(({ key }) => (keys > 1n ? key.startsWith(prefix) : key === prefix));
  const own = open.data?.change_sets.filter((set) => set.may_discard && !set.conflicts && !set.period && mayShareKey(set)) ?? [];
  const options = own.map((set): [string, string] => [String(set.id), `Proposal ${set.id}: ${titleOf(set)}`]);
  const end = new Date(values.until).getTime() || 0;
  async function submit() {
    const request = { id, values_from: BigInt(values.from), end_unix_ms: BigInt(end), comment: values.comment };
    const { change_set } = await call("changesets/amend", { ...request, propose: true });
    toast(`Proposal ${change_set?.id} is open.`);
    navigate(href("changes", { id: change_set?.id }));
  }
  return (
    <Dialog
      title={`Amend or extend proposal ${id}?`}
      action="Propose"
      disabled={!end && !values.from}
      onSubmit={submit}
      onClose={form.close}
    >
      <p>A new proposal replaces this one when it is published. Its end restores the values from before both.</p>
      <TextField
        type="datetime-local"
        label="New end (optional)"
        hint={`It ends on ${showWithZone(end || (period?.end_unix_ms ?? 0))}.`}
        {...field("until")}
      />
      <Select
        label="New values"
        hint="To correct a value, first propose the correction as usual, and then choose it here."
        options={[["", "Keep the values"], ...options]}
        {...field("from")}
      />
      <ErrorNotice error={open.error} />
      <TextField label="Reason (optional)" {...field("comment")} />
    </Dialog>
  );
}
