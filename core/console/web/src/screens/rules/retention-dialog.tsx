import { useState } from "preact/hooks";
import { call, type Retention } from "../../api";
import { parseKey, ruleCovers } from "../../lib/bytes";
import type { OpenForm } from "../../state/form";
import { Checkbox, Dialog, Notice, TextField, toast } from "../../ui";
import { refuseOverwrite } from "./rule-list";

interface Limits {
  count: string;
  age: string;
}

export interface RetentionForm extends Limits {
  isNew: boolean;
  original?: Limits;
  prefix: string;
}

const UNIT_SECS: Record<string, bigint> = { d: 86_400n, h: 3600n, m: 60n, s: 1n };
const AGE = /^(\d{1,12})([dhms])$/;

export function showAge(secs: bigint): string {
  const unit = Object.entries(UNIT_SECS).find(([, size]) => secs % size === 0n);
  return secs && unit ? `${secs / unit[1]}${unit[0]}` : "";
}

function parseAge(text: string): bigint {
  const [, number = 0, unit = ""] = AGE.exec(text) ?? [];
  return BigInt(number) * (UNIT_SECS[unit] ?? 0n);
}

export const limitsOf = (rule: Retention): Limits => ({ count: String(rule.count), age: showAge(rule.max_age_secs) });

export function RetentionDialog({ form, rules }: { form: OpenForm<RetentionForm>; rules: Retention[] }) {
  const { values } = form;
  const [prefix, count, max_age_secs] = [parseKey(values.prefix), parseInt(values.count, 10), parseAge(values.age)];
  // The rules are sorted, so the last match is the longest.
  const old = rules.findLast((rule) => ruleCovers(rule, prefix));
  const discards = !old || count < old.count || (max_age_secs || Infinity) < (old.max_age_secs || Infinity);
  // A consent holds only for the values to which it was given.
  const [accepted, setAccepted] = useState<RetentionForm>();
  async function save() {
    const current = (await call("history/listretention", {})).retention.find((rule) => rule.prefix === prefix);
    refuseOverwrite(values.original, current && limitsOf(current));
    await call("history/setretention", { retention: { prefix, count, max_age_secs } });
    toast("The rule is saved.");
  }
  return (
    <Dialog
      title={values.isNew ? "Add a retention rule" : "Edit the retention rule"}
      action="Save"
      danger={discards}
      disabled={discards && accepted !== values}
      onSubmit={save}
      onClose={form.close}
    >
      <TextField
        mono
        required
        label="Prefix"
        placeholder={values.isNew ? "" : "All other keys"}
        disabled={!values.isNew}
        {...form.field("prefix")}
      />
      <TextField
        required
        label="Changes to keep"
        hint="For each key. 0 turns the history off."
        pattern="\d{1,10}"
        {...form.field("count")}
      />
      <TextField
        label="Maximum age"
        hint="Such as 90d, 12h or 30m. Leave it empty for no limit."
        pattern={AGE.source}
        {...form.field("age")}
      />
      {discards && (
        <>
          <Notice tone="warn">
            {count === 0
              ? "This discards the whole history of these keys at once. Undo and notifications stop working for them too."
              : "This keeps less than the current rule, and discards the older changes at once."}
          </Notice>
          <Checkbox
            label="Discard this history permanently"
            checked={accepted === values}
            onChange={(checked) => setAccepted(checked ? values : undefined)}
          />
        </>
      )}
    </Dialog>
  );
}
